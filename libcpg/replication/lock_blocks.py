"""Tracks the ``with lock:`` blocks that a thread or task is in, whose tokens are the default for its writes."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

_blocks: Final[ContextVar[tuple[Block, ...]]] = ContextVar("lock_blocks", default=())
_probe: Final[ContextVar[None]] = ContextVar("lock_blocks_probe")


class Block:
    """One execution of a block. The tasks that it starts inherit it, and keep it after it has ended."""

    def __init__(self, replica: object, name: str, token: int) -> None:
        self.replica, self.name, self.token = replica, name, token
        self.is_open = True
        self._entry = _probe.set(None)
        _blocks.set((*enclosing_blocks(), self))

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


def enclosing_blocks() -> tuple[Block, ...]:
    """Return the blocks that the current context is in or has inherited, outermost first.

    A task leaves its own block even if another closes it, as asyncio does for an abandoned generator. One inherited block that
    has ended refuses all writes to its replica, so further ones are dropped. A chain of tasks would otherwise collect them.
    """
    found: dict[object, Block] = {}
    for block in _blocks.get():
        if block.is_open:
            found[block] = block
        elif not block.was_entered_here():
            found.setdefault(block.replica, block)
    return tuple(found.values())


def forget_blocks() -> None:
    """Take the current context out of all blocks."""
    _blocks.set(())
