"""Tracks the locks that a thread or task has taken, or has inherited from the one that started it.

The tokens of its ``with lock:`` blocks are the default for its writes. A call of ``acquire`` has no block, so nothing shows which
writes depend on it, and there is no default until the lock is released.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final
from weakref import ref

from libcpg.replication.upkeep.lock_requests import Phase, Request

_blocks: Final[ContextVar[tuple[Block, ...]]] = ContextVar("lock_blocks", default=())
_probe: Final[ContextVar[None]] = ContextVar("lock_blocks_probe")
_calls: Final[ContextVar[tuple[ref[AcquireCall], ...]]] = ContextVar("lock_acquire_calls", default=())


class Scopes:
    """The open blocks and the open call of one lock object. They can outlast a hold, whose end only its ``Request`` records."""

    def __init__(self, replica: object, name: str) -> None:
        self.replica, self.name = replica, name
        self._blocks: list[Block] = []
        """There can be several, since another task may enter one after the lock has been lost."""
        self._call: AcquireCall | None = None

    def is_open(self, scope: Block | AcquireCall) -> bool:
        return scope is self._call or scope in self._blocks

    def has_block_for(self, token: int) -> bool:
        return any(block.token == token for block in self._blocks[:])

    def open_call(self, call: AcquireCall) -> None:
        """Note a grant, which supersedes the context's earlier grants of the same lock."""
        for earlier in open_calls(self.replica):
            if earlier.name == self.name:
                earlier.scopes.close_call()
        self._call = call

    def close_call(self) -> None:
        self._call = None

    def open_block(self, token: int, request: Request | None) -> None:
        """Turn the open call into a block of the current context."""
        block = Block(self, token, request)
        self._blocks.append(block)
        _blocks.set((*(other for other in enclosing_blocks() if not block.replaces(other)), block))
        self.close_call()

    def close_block(self) -> None:
        """Close the caller's block, or else the oldest."""
        if blocks := self._blocks[:]:
            self._blocks.remove(next((block for block in reversed(blocks) if block.was_entered_here()), blocks[0]))
            _blocks.set(enclosing_blocks())


class Block:
    """One execution of a block. The tasks that it starts inherit it, and keep it after it has ended until they enter another."""

    def __init__(self, scopes: Scopes, token: int, request: Request | None) -> None:
        """``request`` is None if the hold was over before the block began."""
        self._scopes, self._request = scopes, request
        self.replica, self.name, self.token = scopes.replica, scopes.name, token
        self._entry = _probe.set(None)

    @property
    def is_open(self) -> bool:
        return self._scopes.is_open(self)

    def replaces(self, other: Block) -> bool:
        """Return whether an inherited block is over. One that has lost its lock is over only for a task that has that lock again.

        Tasks also inherit blocks by accident: before Python 3.15, a server's connection passes one request's on to the next.
        """
        was_released = other._request is not None and other._request.phase is Phase.RELEASED
        return not other.is_open and (was_released or (other.replica is self.replica and other.name == self.name))

    def was_entered_here(self) -> bool:
        """Return whether the current context entered the block, rather than inherited it. Only that one can reset a variable."""
        try:
            _probe.reset(self._entry)
        except (ValueError, RuntimeError):  # RuntimeError: the entering thread is between this reset and the next set.
            return False
        self._entry = _probe.set(None)
        return True


class AcquireCall:
    """One call of ``acquire`` or ``try_acquire``. Contexts refer to it weakly, so it ends when its lock object drops it."""

    def __init__(self, scopes: Scopes) -> None:
        self.scopes, self.replica, self.name = scopes, scopes.replica, scopes.name
        _calls.set((*(reference for reference in _calls.get() if reference() is not None), ref(self)))

    @property
    def is_open(self) -> bool:
        """True from the grant until the release. A loss does not end it, since the job may not have noticed that."""
        return self.scopes.is_open(self)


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
