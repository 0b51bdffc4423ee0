"""Loads the configuration in the running executive. The ring waits meanwhile, so every slow step has a time limit.

The limits are fractions of the token timeout. None lets the node be silent for the consensus timeout, which would evict it.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from importlib import import_module
from math import inf
from types import FrameType
from typing import Final

from corosyncd.config import knet
from corosyncd.config.document import Document
from corosyncd.config.helper import failed
from corosyncd.config.load import THIS_HOST, load
from corosyncd.config.lookups import Lookups
from corosyncd.config.problems import Outcome
from corosyncd.icmap.values import text_of
from corosyncd.knet.key import erase

CPU_FRACTION: Final = 0.25
"""The limit on CPU time, which stops the parsing of a huge file. A busy host does not use it up."""
ELAPSED_FRACTION: Final = 0.75
"""The limit on elapsed time, which stops a read that blocks."""
LOOKUP_FRACTION: Final = 0.25
"""The limit for all lookups of new host, user and group names together."""
REDUCED_LOOKUP_FRACTION: Final = 0.02
"""That limit for one token timeout after it was exceeded. Every node may request a reload, and the waits would add up."""
LATE_IMPORTS: Final = ("corosyncd.config.yaml_file", "difflib", "encodings.idna", "encodings.utf_8_sig", "hashlib")
"""What ``load`` imports only when it needs it. By the time of a reload, an upgrade may have replaced the files."""


class _TooSlow(BaseException):
    """A time limit has passed. It is no Exception, so that no handler in the parsers takes it for a mistake in the file."""


def import_parsers() -> None:
    """Import everything that a reload may need to parse a file."""
    for name in LATE_IMPORTS:
        import_module(name)


class Rereader:
    """Reads a running node's configuration."""

    def __init__(self, path: str, strict: bool, node_id: int) -> None:
        """An empty ``path`` selects the default file, which each read looks up again."""
        self._path = path
        self._strict = strict
        self._node_id = node_id
        self._unanswered_at = -inf

    def read(self, running: Outcome, token_timeout: float) -> Outcome:
        """Load the file. A node keeps the address that its name has in ``running``, since a reload cannot change it anyway."""
        now = time.monotonic()
        fraction = REDUCED_LOOKUP_FRACTION if now < self._unanswered_at + token_timeout else LOOKUP_FRACTION
        known = _names(running)
        lookups = Lookups(fraction * token_timeout, {name: address for name, (_, address) in known.items()})
        try:
            with _time_limits(CPU_FRACTION * token_timeout, ELAPSED_FRACTION * token_timeout):
                outcome = self._load(running, lookups)
                # A name that now belongs to another node id may stand for a new host.
                if lookups.forget(name for name, found in _names(outcome).items() if found != known.get(name, found)):
                    erase(outcome.knet_key)
                    outcome = self._load(running, lookups)
                return outcome
        except _TooSlow as error:
            return failed(running.settings["file"], str(error))
        finally:
            if lookups.unanswered:
                self._unanswered_at = time.monotonic()

    def _load(self, running: Outcome, lookups: Lookups) -> Outcome:
        host = replace(
            THIS_HOST,
            resolver=lookups.resolver,
            user_id=lookups.user_id,
            group_id=lookups.group_id,
            check_libraries=partial(_check_libraries, running, lookups),
        )
        return load(self._path, strict=self._strict, hint=str(self._node_id), host=host)


def _check_libraries(running: Outcome, lookups: Lookups, document: Document) -> None:
    """Try a new cipher, hash or compression model in a child first. A library that crashes would take down every node."""
    wanted = (*knet.encryption(document), document.text("totem.knet_compression_model", "none"))
    if (used := running.settings["knet"]) and wanted == (used["cipher"], used["hash"], used["compression"]):
        return

    def survives() -> bool:
        knet.check_libraries(document)
        return True

    with suppress(TimeoutError):
        if not lookups.ask(survives):
            document.error("totem", "the library for the new cipher, hash or compression model crashes; choose another")
            return
    knet.check_libraries(document)


def _names(outcome: Outcome) -> dict[str, tuple[int, str]]:
    """Return the node id and numeric address for each address as the file has it."""
    written = dict(outcome.keys)
    return {
        text_of(written.get(f"nodelist.node.{node.position}.ring{link}_addr")): (node.node_id, address)
        for node in outcome.nodes
        for link, address in node.links.items()
    }


@contextmanager
def _time_limits(cpu: float, elapsed: float) -> Iterator[None]:
    """Interrupt the block with _TooSlow after either number of seconds."""
    messages: dict[int, str] = {
        signal.SIGPROF: f"the file takes more than {cpu:.2f} s of CPU time to check; shorten it, or raise totem.token first",
        signal.SIGALRM: f"the files could not be read within {elapsed:.2f} s; check their storage and the host's load",
    }

    def interrupt(number: int, _frame: FrameType | None) -> None:
        if message := messages.get(number):
            messages.clear()
            raise _TooSlow(message)

    # The handlers stay installed, since a signal may still be pending when the block ends.
    for number in messages:
        signal.signal(number, interrupt)
    try:
        signal.setitimer(signal.ITIMER_PROF, cpu)
        signal.setitimer(signal.ITIMER_REAL, elapsed)
        yield
    finally:
        messages.clear()
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.setitimer(signal.ITIMER_REAL, 0)
