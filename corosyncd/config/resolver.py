"""The host's name resolution under the rules of ``ip_version``, which a name server that is down does not hold up for long.

Like upstream's totemip_parse, it makes one query per name. A separate IPv6 query would pass over an IPv4 entry in /etc/hosts
and take the answer of the next source. Source: getaddrinfo(3), resolv.conf(5); docs/protocol/configuration.md §5.
"""

from __future__ import annotations

import os
import socket
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future, wait
from ipaddress import ip_address
from queue import SimpleQueue
from typing import Any, Final, Protocol

PATIENCE_SECONDS: Final = 40.0
"""Without any answer. Each of three silent name servers takes 10 s, after which /etc/hosts may still have the name."""
SEARCH_PATIENCE_SECONDS: Final = 10.0
"""The same for the queries that only help to find the local node."""
LATER_PATIENCE_SECONDS: Final = 1.0
"""Once a question was given up: enough for the host's own files."""
MAXIMUM_THREADS: Final = 32
RETRY_SECONDS: Final = 2.0
"""Between a daemon's attempts to resolve what it waits for."""

_FAMILIES: Final = {"ipv4": socket.AF_INET, "ipv6": socket.AF_INET6, "ipv4-6": socket.AF_UNSPEC, "ipv6-4": socket.AF_UNSPEC}


def lookup(name: str, ip_version: str) -> str | None:
    """As ``Resolver.lookup``, without threads or a time limit. None also where no name server answers."""
    try:
        return _preferred(_query(name, _FAMILIES[ip_version]), ip_version)
    except TimeoutError:
        return None


class Resolver(Protocol):
    """Name resolution under one ``ip_version``."""

    def prepare(self, names: Iterable[str]) -> None:
        """Ask for all these names at the same time, so that many of them take no longer than one."""

    def lookup(self, name: str) -> str | None:
        """The first numeric address of the preferred family, else of the other one; None where there is none.

        Raises TimeoutError where no name server answers.
        """

    def addresses(self, name: str) -> list[str]:
        """Every address of a name, whatever ``ip_version`` is, as far as a name server answers."""

    def reverse(self, address: str) -> str | None:
        """The name of an address; None where it has none, or no name server answers."""


class SystemResolver:
    """Asks the host's resolver (files, DNS, whatever nsswitch.conf says). Blocks: for short-lived processes only."""

    def __init__(self, ip_version: str) -> None:
        """``ip_version`` is totem.ip_version: ipv4, ipv6, ipv4-6 or ipv6-4."""
        self._ip_version = ip_version
        self._family = _FAMILIES[ip_version]
        self._answers: dict[tuple[object, ...], Future[list[str]]] = {}
        self._questions: SimpleQueue[tuple[Future[list[str]], Callable[..., list[str]], tuple[Any, ...]]] = SimpleQueue()
        self._threads = 0
        self._last_answer = 0.0
        self._patience = PATIENCE_SECONDS

    def prepare(self, names: Iterable[str]) -> None:
        for name in names:
            self._ask(_query, name, self._family)

    def lookup(self, name: str) -> str | None:
        return _preferred(self._answer(PATIENCE_SECONDS, _query, name, self._family), self._ip_version)

    def addresses(self, name: str) -> list[str]:
        try:
            return self._answer(SEARCH_PATIENCE_SECONDS, _query, name, socket.AF_UNSPEC)
        except TimeoutError:
            return []

    def reverse(self, address: str) -> str | None:
        try:
            return next(iter(self._answer(SEARCH_PATIENCE_SECONDS, _reverse, address)), None)
        except TimeoutError:
            return None

    def _answer(self, patience: float, question: Callable[..., list[str]], *arguments: Any) -> list[str]:
        future = self._ask(question, *arguments)
        patience = min(patience, self._patience)
        # Another answer prolongs the patience.
        while not future.done() and (remaining := self._last_answer + patience - time.monotonic()) > 0:
            wait([future], remaining)
        if not future.done():
            self._patience = LATER_PATIENCE_SECONDS
            raise TimeoutError
        return future.result()

    def _ask(self, question: Callable[..., list[str]], *arguments: Any) -> Future[list[str]]:
        key = (question, *arguments)
        if key not in self._answers:
            future = self._answers[key] = Future()
            if is_numeric(arguments[0]) and question is _query:
                future.set_result(question(*arguments))  # No server is asked.
                return future
            self._last_answer = time.monotonic()
            self._questions.put((future, question, arguments))
            if self._threads < MAXIMUM_THREADS:
                self._threads += 1
                threading.Thread(target=self._work, daemon=True).start()
        return self._answers[key]

    def _work(self) -> None:
        """A thread: it ends with the process, whatever it waits for."""
        while True:
            future, question, arguments = self._questions.get()
            try:
                future.set_result(question(*arguments))
            except TimeoutError as error:
                future.set_exception(error)
            self._last_answer = time.monotonic()


def _query(name: str, family: socket.AddressFamily) -> list[str]:
    """Raises TimeoutError where the C library has given up on the name servers."""
    try:
        host = name if name.isascii() else os.fsencode(name)  # Python would convert it to IDNA, which upstream does not.
        return [_numeric(*answer[4]) for answer in socket.getaddrinfo(host, None, family=family, type=socket.SOCK_DGRAM)]
    except (OSError, UnicodeError) as error:
        if isinstance(error, socket.gaierror) and error.errno == socket.EAI_AGAIN:
            raise TimeoutError from error
        return []


def _preferred(addresses: list[str], ip_version: str) -> str | None:
    """The first address of the preferred family, or else the first of the other."""
    return min(addresses, key=lambda address: (":" in address) != ip_version.startswith("ipv6"), default=None)


def _reverse(address: str) -> list[str]:
    try:
        return [socket.getnameinfo((address, 0), socket.NI_NAMEREQD)[0]]
    except OSError:
        return []


def is_numeric(name: str) -> bool:
    """Whether this is an address, perhaps with an interface (``fe80::1%eth0``), and not a name."""
    try:
        ip_address(name.partition("%")[0])
    except ValueError:
        return False
    return True


def _numeric(address: str | int, _port: int | bytes, _flow: int = 0, scope: int = 0) -> str:
    """A socket address as text, a link-local one with its interface: ``fe80::1%eth0``."""
    return f"{address}%{socket.if_indextoname(scope)}" if scope else str(address)
