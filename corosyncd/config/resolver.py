"""Name resolution according to ``ip_version``, with time limits for unresponsive name servers.

Like Corosync's totemip_parse, it makes one query per name. A separate IPv6 query would skip an IPv4 entry in /etc/hosts and use
the next source's result instead.

Source: getaddrinfo(3), resolv.conf(5); docs/protocol/configuration.md §5.
"""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future, wait
from queue import SimpleQueue
from typing import Any, Final, Protocol

from corosyncd.config.addresses import is_numeric

TIMEOUT_SECONDS: Final = 40.0
"""How long to wait without any response.

Three dead name servers take 10 s each, after which /etc/hosts may still have the name.
"""
SEARCH_TIMEOUT_SECONDS: Final = 10.0
"""The time limit for queries that only help to identify the local node."""
REDUCED_TIMEOUT_SECONDS: Final = 1.0
"""The time limit for further queries once any query has timed out. It is enough for local files such as /etc/hosts."""
MAXIMUM_THREADS: Final = 32
RETRY_SECONDS: Final = 2.0
"""The interval between the daemon's attempts to resolve outstanding names."""

_FAMILIES: Final = {"ipv4": socket.AF_INET, "ipv6": socket.AF_INET6, "ipv4-6": socket.AF_UNSPEC, "ipv6-4": socket.AF_UNSPEC}


def lookup(name: str, ip_version: str) -> str | None:
    """Like ``Resolver.lookup``, but without threads or a time limit. Also returns None if no name server responds."""
    try:
        return _preferred(_query(name, _FAMILIES[ip_version]), ip_version)
    except TimeoutError:
        return None


class Resolver(Protocol):
    """Resolves names for a given ``ip_version``."""

    def prepare(self, names: Iterable[str]) -> None:
        """Start resolving these names concurrently, so that later lookups do not wait in sequence."""

    def lookup(self, name: str) -> str | None:
        """Return the first address of the preferred family, else of the other permitted family, else None.

        Raises TimeoutError if no name server responds.
        """

    def addresses(self, name: str) -> list[str]:
        """Return all addresses of a name, regardless of ``ip_version``. The list is empty if no name server responds."""

    def reverse(self, address: str) -> str | None:
        """Return the name of an address, or None if it has none or no name server responds."""


class SystemResolver:
    """Uses the system resolver, as configured in nsswitch.conf. It blocks, so use it only in short-lived processes."""

    def __init__(self, ip_version: str) -> None:
        """``ip_version`` is totem.ip_version: ipv4, ipv6, ipv4-6 or ipv6-4."""
        self._ip_version = ip_version
        self._family = _FAMILIES[ip_version]
        self._answers: dict[tuple[object, ...], Future[list[str]]] = {}
        self._queries: SimpleQueue[tuple[Future[list[str]], Callable[..., list[str]], tuple[Any, ...]]] = SimpleQueue()
        self._threads = 0
        self._last_answer = 0.0
        self._timeout = TIMEOUT_SECONDS

    def prepare(self, names: Iterable[str]) -> None:
        for name in names:
            self._submit(_query, name, self._family)

    def lookup(self, name: str) -> str | None:
        return _preferred(self._result(TIMEOUT_SECONDS, _query, name, self._family), self._ip_version)

    def addresses(self, name: str) -> list[str]:
        try:
            return self._result(SEARCH_TIMEOUT_SECONDS, _query, name, socket.AF_UNSPEC)
        except TimeoutError:
            return []

    def reverse(self, address: str) -> str | None:
        try:
            return next(iter(self._result(SEARCH_TIMEOUT_SECONDS, _reverse, address)), None)
        except TimeoutError:
            return None

    def _result(self, timeout: float, query: Callable[..., list[str]], *arguments: Any) -> list[str]:
        future = self._submit(query, *arguments)
        timeout = min(timeout, self._timeout)
        # A response to any other query restarts the timeout.
        while not future.done() and (remaining := self._last_answer + timeout - time.monotonic()) > 0:
            wait([future], remaining)
        if not future.done():
            self._timeout = REDUCED_TIMEOUT_SECONDS
            raise TimeoutError
        return future.result()

    def _submit(self, query: Callable[..., list[str]], *arguments: Any) -> Future[list[str]]:
        key = (query, *arguments)
        if key not in self._answers:
            future = self._answers[key] = Future()
            if is_numeric(arguments[0]) and query is _query:
                future.set_result(query(*arguments))  # A numeric address needs no name server.
                return future
            self._last_answer = time.monotonic()
            self._queries.put((future, query, arguments))
            if self._threads < MAXIMUM_THREADS:
                self._threads += 1
                threading.Thread(target=self._work, daemon=True).start()
        return self._answers[key]

    def _work(self) -> None:
        """Serve queries forever. This runs in a daemon thread, so a stuck query cannot keep the process alive."""
        while True:
            future, query, arguments = self._queries.get()
            try:
                future.set_result(query(*arguments))
            except TimeoutError as error:
                future.set_exception(error)
            self._last_answer = time.monotonic()


def _query(name: str, family: socket.AddressFamily) -> list[str]:
    """Return a name's numeric addresses. Raises TimeoutError if the C library gives up on the name servers."""
    try:
        # Pass the file's bytes to bypass Python's IDNA encoding, which Corosync lacks.
        host = name if name.isascii() else name.encode(errors="surrogateescape")
        return [_numeric(*answer[4]) for answer in socket.getaddrinfo(host, None, family=family, type=socket.SOCK_DGRAM)]
    except (OSError, UnicodeError) as error:
        if isinstance(error, socket.gaierror) and error.errno == socket.EAI_AGAIN:
            raise TimeoutError from error
        return []


def _preferred(addresses: list[str], ip_version: str) -> str | None:
    """Return the first address of the preferred family, or else the first of the other."""
    return min(addresses, key=lambda address: (":" in address) != ip_version.startswith("ipv6"), default=None)


def _reverse(address: str) -> list[str]:
    try:
        return [socket.getnameinfo((address, 0), socket.NI_NAMEREQD)[0]]
    except OSError:
        return []


def _numeric(address: str | int, _port: int | bytes, _flow: int = 0, scope: int = 0) -> str:
    """Format a socket address, appending the interface if it is link-local (``fe80::1%eth0``)."""
    return f"{address}%{socket.if_indextoname(scope)}" if scope else str(address)
