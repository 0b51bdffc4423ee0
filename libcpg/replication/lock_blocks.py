"""Tracks the ``with lock:`` blocks that a thread or task is in, so that a dictionary can guard its writes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, ParamSpec

if TYPE_CHECKING:
    from libcpg.replication.lock_requests import Request

P = ParamSpec("P")


class Block:
    """One execution of a block. The tasks that it starts inherit it, and may outlive it."""

    def __init__(self, replica: object, request: Request) -> None:
        self.replica = replica
        self.request = request
        """The block's latest acquisition of the lock."""
        self.is_open = True
        self._ended_elsewhere = False
        self._entry = _blocks.set((*(each for each in _blocks.get() if not self._replaces(each)), self))

    def _replaces(self, other: Block) -> bool:
        """Return whether an earlier block is over. One whose lock was lost is over only for a task that has that lock again."""
        is_same_lock = other.replica is self.replica and other.request.name == self.request.name
        return not other.is_open and (is_same_lock or not other.guards)

    @property
    def guards(self) -> bool:
        """A release ends the guard, but a loss does not: a task that is left over would overwrite the successor's work."""
        return not self.request.released and not self._ended_elsewhere

    def close(self) -> None:
        """Another task or thread cannot take the block from the one that entered it, so it ends the guard for all."""
        self.is_open = False
        others = tuple(each for each in _blocks.get() if each is not self)
        try:
            _blocks.reset(self._entry)
        except ValueError:
            self._ended_elsewhere = True
        del self._entry  # It refers to earlier blocks.
        _blocks.set(others)


_blocks: Final[ContextVar[tuple[Block, ...]]] = ContextVar("lock_blocks", default=())


def guarding_requests(replica: object) -> Iterator[Request]:
    """Yield the locks that a write to this replica needs."""
    return (each.request for each in _blocks.get() if each.replica is replica and each.guards)


def outside_blocks(function: Callable[P, object], *args: P.args, **kwargs: P.kwargs) -> None:
    """Call a function that runs an application's callbacks, which belong to no block, whichever task has woken the replica."""
    token = _blocks.set(())
    try:
        function(*args, **kwargs)
    finally:
        _blocks.reset(token)
