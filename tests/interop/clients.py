"""Helpers for the library tests: connecting to lab nodes and waiting for events."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from typing import Any, TypeVar

from coroipc.errors import TryAgain
from coroipc.library import BlockingLibrary
from corosynclab import DEADLINE, Lab, wait_until
from libcpg import ConfigurationChange, Cpg, Reason

NODES = (1, 2, 3)
SHORT = 0.3
"""Seconds to wait when checking that an event does not arrive."""
OURSELVES = os.getpid()

L = TypeVar("L", bound=BlockingLibrary[Any])
E = TypeVar("E")


class Clients:
    """Opens connections to nodes, and closes them when the test ends."""

    def __init__(self, lab: Lab, stack: contextlib.ExitStack) -> None:
        self.lab = lab
        self._stack = stack

    def open(self, kind: Callable[..., L], *arguments: Any, node: int = 1, **named: Any) -> L:
        """Connect to a node, waiting until its daemon accepts clients."""
        library = self.lab[node].connect(kind, *arguments, **named)
        self._stack.callback(library.close)
        return library


def event_of(library: BlockingLibrary[Any], kind: type[E], accept: Callable[[E], bool] = lambda _: True) -> E:
    """Return the next event of this type that satisfies ``accept``, discarding earlier ones."""
    for event in library.events(DEADLINE):
        if isinstance(event, kind) and accept(event):
            return event
    raise AssertionError(f"no {kind.__name__} came")


def persist(call: Callable[[], object], *others: type[Exception]) -> None:
    """Retry a call for as long as it raises TryAgain or one of ``others``."""

    def attempt() -> bool:
        try:
            call()
        except (TryAgain, *others):
            return False
        return True

    wait_until(attempt, "the daemon to take a request")


def joined(clients: Clients, group: str, node: int = 1, **named: Any) -> Cpg:
    """Join a group on a new connection, and return it once the join has been delivered."""
    cpg = clients.open(Cpg, node=node, **named)
    persist(lambda: cpg.join(group))
    event_of(cpg, ConfigurationChange, lambda change: (node, OURSELVES, Reason.JOIN) in change.joined)
    return cpg
