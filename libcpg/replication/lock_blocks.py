"""Tracks the locks that a thread or task has taken, or has inherited from the one that started it.

The tokens of its ``with lock:`` blocks are the default for its writes. A call of ``acquire`` has no block, so nothing shows which
writes depend on it, and there is no default until the lock is released.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final
from weakref import ref

_blocks: Final[ContextVar[tuple[Block, ...]]] = ContextVar("lock_blocks", default=())
_probe: Final[ContextVar[None]] = ContextVar("lock_blocks_probe")
_calls: Final[ContextVar[tuple[ref[AcquireCall], ...]]] = ContextVar("lock_acquire_calls", default=())


class Block:
    """One execution of a block. The tasks that it starts inherit it, and keep it after it has ended until they enter another."""

    def __init__(self, replica: object, name: str, token: int) -> None:
        self.replica, self.name, self.token = replica, name, token
        self.is_open = True
        self.was_released = False
        """Whether its lock was given up while it was held, rather than lost."""
        self._entry = _probe.set(None)
        _blocks.set((*(block for block in enclosing_blocks() if not self._replaces(block)), self))

    def _replaces(self, other: Block) -> bool:
        """Return whether an inherited block is over. One that has lost its lock is over only for a task that has that lock again.

        Tasks also inherit blocks by accident: before Python 3.15, a server's connection passes one request's on to the next.
        """
        return not other.is_open and (other.was_released or (other.replica is self.replica and other.name == self.name))

    def was_entered_here(self) -> bool:
        """Return whether the current context entered the block, rather than inherited it. Only that one can reset a variable."""
        try:
            _probe.reset(self._entry)
        except (ValueError, RuntimeError):  # RuntimeError: the entering thread is between this reset and the next set.
            return False
        self._entry = _probe.set(None)
        return True

    def close(self) -> None:
        self.is_open = False
        _blocks.set(enclosing_blocks())


class AcquireCall:
    """One call of ``acquire`` or ``try_acquire``. Contexts refer to it weakly, so it ends when its lock object drops it."""

    def __init__(self, replica: object, name: str) -> None:
        self.replica, self.name = replica, name
        self.is_open = False
        """True from the grant until the release. A loss does not end it, since the job may not have noticed that."""
        _calls.set((*(reference for reference in _calls.get() if reference() is not None), ref(self)))

    def open(self) -> None:
        """Note the grant, which supersedes the context's earlier grants of the same lock."""
        for earlier in open_calls(self.replica):
            if earlier.name == self.name:
                earlier.is_open = False
        self.is_open = True


def enclosing_blocks() -> tuple[Block, ...]:
    """Return the blocks that the current context is in or has inherited, outermost first.

    A task leaves its own block even if another closes it, as asyncio does for an abandoned generator.
    """
    return tuple(block for block in _blocks.get() if block.is_open or not block.was_entered_here())


def open_calls(replica: object) -> list[AcquireCall]:
    """Return the calls by which the current context has acquired locks of a replica, and that have not been released."""
    calls = (reference() for reference in _calls.get())
    return [call for call in calls if call is not None and call.is_open and call.replica is replica]


def forget_locks() -> None:
    """Take the current context out of all blocks and calls."""
    _blocks.set(())
    _calls.set(())
