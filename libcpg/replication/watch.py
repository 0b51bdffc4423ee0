"""Watches: bounded queues of a dictionary's changes."""

from __future__ import annotations

import asyncio
import os
import queue
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final, Self
from weakref import ref

from coroipc.caller import deadline_after, remaining
from coroipc.errors import BadHandle, InheritedConnection, QueueFull
from libcpg.replication.state.dictionary import DictionaryState
from libcpg.replication.timeouts import thread_timeout
from libcpg.replication.values import Change

WATCH_LIMIT: Final = 64 << 20
"""The size limit for a watch's unread changes in bytes. Each change counts 200 bytes plus its key and values."""
_CHANGE_OVERHEAD: Final = 200
_TIME_SLICE: Final = 0.005
"""The seconds for which an asyncio watch returns waiting changes without letting other tasks run."""


class Subscription:
    """The base class of ``Watch`` and ``AsyncWatch``. The replica writes to it, and one consumer reads.

    The replica refers to it weakly, so an abandoned watch ends. It does keep ``wake``, and through that any task that is waiting
    for a change, since the event loop alone would let such a task be collected.
    """

    initial: dict[str, bytes]
    """The matching items at the start of the watch, sorted by key. The changes continue from exactly this state."""
    initial_revision: int
    """The dictionary's revision in that state. Each later change has a higher one."""

    def __init__(self, state: DictionaryState, prefix: str, wake: Callable[[], object]) -> None:
        self.initial, self.initial_revision = state.data.with_prefix(prefix), state.revision
        self._prefix = prefix
        self._wake = wake
        self._pid = os.getpid()
        self._changes: deque[Change] = deque()
        self._staged: list[Change] = []
        # The writer and the reader each have their own counter, so that neither needs a lock.
        self._written = self._read = 0
        self._closed = self._overflowed = False
        watches = self._watches = state.watches
        self._reference = ref(self, lambda reference: watches.discard(reference, prefix))
        watches.add(self._reference, prefix, wake)

    def _stage(self, change: Change) -> None:
        if self._closed:
            return
        self._written += _size(change)
        self._staged.append(change)
        if self._written - self._read > WATCH_LIMIT:
            self._overflowed = True
            self.close()

    def _publish(self) -> None:
        changes, self._staged = self._staged, []
        if not self._closed:
            self._changes.extend(changes)  # This is atomic, so the queue always ends with a whole command.
            if len(self._changes) <= len(changes):
                self._wake()

    def close(self) -> None:
        """Stop watching. Iteration ends after the changes already queued."""
        self._closed = True
        self._watches.discard(self._reference, self._prefix)
        self._wake()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *unused: object) -> None:
        self.close()

    def _poll(self, *, only_one: bool) -> list[Change]:
        if os.getpid() != self._pid:
            raise InheritedConnection(f"process {self._pid} runs this watch")
        closed = self._closed  # Read the flag before the queue: a change may arrive just before the watch is closed.
        if waiting := len(self._changes):
            changes = [self._changes.popleft() for _ in range(1 if only_one else waiting)]
            self._read += sum(map(_size, changes))
            return changes
        if closed and self._overflowed:
            raise QueueFull("this watch fell too far behind and has ended", "start a new one")
        if closed:
            raise BadHandle("the watch is closed")
        return []


class Watch(Subscription):
    """An iterator over changes, for one thread. It ends when the watch or its dictionary is closed."""

    def __init__(self, state: DictionaryState, prefix: str) -> None:
        """Do not construct this directly; use ``ReplicatedDictionary.watch``."""
        self._signals: queue.SimpleQueue[None] = queue.SimpleQueue()  # Unlike an Event, it is safe in a signal handler.
        self._check_may_wait: Callable[[], None] = lambda: None
        super().__init__(state, prefix, partial(_signal, self._signals))

    def next_change(self, timeout: float | None = None) -> Change | None:
        """Return the next change, or None after ``timeout`` seconds. Raises QueueFull (overflow), BadHandle (closed)."""
        return next(iter(self._wait(timeout, only_one=True)), None)

    def next_changes(self, timeout: float | None = None) -> list[Change]:
        """Like ``next_change``, but return all waiting changes, or none after ``timeout`` seconds.

        They never end within an ``update``, so a cache that applies them together shows only states that the dictionary has had.
        """
        return self._wait(timeout, only_one=False)

    def _wait(self, timeout: float | None, *, only_one: bool) -> list[Change]:
        deadline = deadline_after(timeout)
        while not (changes := self._poll(only_one=only_one)):
            if timeout != 0:
                self._check_may_wait()
            try:
                self._signals.get(timeout=thread_timeout(remaining(deadline)))
            except queue.Empty:
                break
        return changes

    def __iter__(self) -> Iterator[Change]:
        with suppress(BadHandle):
            yield from iter(self.next_change, None)


class AsyncWatch(Subscription):
    """The asyncio variant of ``Watch``, for ``async for`` and ``async with``."""

    def __init__(self, state: DictionaryState, prefix: str) -> None:
        """Do not construct this directly; use ``AsyncReplicatedDictionary.watch``."""
        self._signal, self._yield_at = asyncio.Event(), 0.0
        super().__init__(state, prefix, self._signal.set)

    async def next_change(self, timeout: float | None = None) -> Change | None:
        """``Watch.next_change`` for asyncio."""
        return next(iter(await self._wait(timeout, only_one=True)), None)

    async def next_changes(self, timeout: float | None = None) -> list[Change]:
        """``Watch.next_changes`` for asyncio."""
        return await self._wait(timeout, only_one=False)

    async def _wait(self, timeout: float | None, *, only_one: bool) -> list[Change]:
        if time.monotonic() >= self._yield_at:  # A backlog must not starve the replica, which runs in the same loop.
            await asyncio.sleep(0)
            self._yield_at = time.monotonic() + _TIME_SLICE
        if changes := self._poll(only_one=only_one):
            return changes
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while not (changes := self._poll(only_one=only_one)):
                    self._signal.clear()
                    await self._signal.wait()
                self._yield_at = time.monotonic() + _TIME_SLICE
                return changes
        return []

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *unused: object) -> None:
        self.close()

    async def __aiter__(self) -> AsyncIterator[Change]:
        with suppress(BadHandle):
            while (change := await self.next_change()) is not None:
                yield change


def close_watches(state: DictionaryState) -> None:
    for reference in list(state.watches):
        if (watch := reference()) is not None:
            watch.close()


def _signal(signals: queue.SimpleQueue[None]) -> None:
    if signals.empty():
        signals.put(None)


def _size(change: Change) -> int:
    return _CHANGE_OVERHEAD + len(change.key) + len(change.value or b"") + len(change.previous or b"")
