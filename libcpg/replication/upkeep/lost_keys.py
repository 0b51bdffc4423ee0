"""Tells an application that the others have deleted its ephemeral keys."""

from __future__ import annotations

import asyncio
import logging
import queue
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import islice
from typing import Final

from coroipc.caller import deadline_after, remaining
from coroipc.errors import BadHandle
from libcpg.replication.managed import LocalReplica
from libcpg.replication.protocol.log import logger
from libcpg.replication.state.commands import encode_key, written_keys
from libcpg.replication.state.lock_table import Owner
from libcpg.replication.status import State
from libcpg.replication.timeouts import thread_timeout

UNREAD_LIMIT: Final = 65536
"""The most keys from earlier losses that are kept for ``wait``. The oldest are dropped."""
NAMES_PER_LINE: Final = 100


class LostKeys:
    """Finds this replica's lost keys, and keeps them until a waiter takes them. Any thread may wait."""

    def __init__(self) -> None:
        self.callback: Callable[[set[str]], object] | None = None
        self._unread: dict[str, bool] = {}
        self._waiters: dict[Callable[[], object], None] = {}
        self._closed = self._was_in_touch = False
        self._own: Owner | None = None
        self._expired: set[str] = set()
        """This replica's keys that were deleted since the last ``report``."""
        self._before_snapshot: set[str] | None = None
        """This replica's keys, if a snapshot has replaced the state since the last ``report``."""

    def before_expiry(self, owner: Owner, ephemeral: Mapping[Owner, set[str]]) -> None:
        if owner == self._own:
            self._expired.update(ephemeral.get(owner, ()))

    def before_snapshot(self, ephemeral: Mapping[Owner, set[str]]) -> None:
        if self._own is not None and self._before_snapshot is None:
            self._before_snapshot = set(ephemeral.get(self._own, ()))

    def report(self, replica: LocalReplica, ephemeral: Mapping[Owner, set[str]]) -> None:
        """Report the lost keys. While the replica is out of touch, it can only warn: the others may not have a majority."""
        self._own, keys = replica.owner, ephemeral.get(replica.owner, set())
        lost, self._expired = self._expired, set()
        if self._before_snapshot is not None:
            lost |= _after_own_writes(self._before_snapshot, replica) - keys
            self._before_snapshot = None
        if lost:
            self.add(lost, logging.WARNING, "this replica was out of touch with the others")
        was_in_touch, self._was_in_touch = self._was_in_touch, replica.peers.has_majority
        if replica.status.state is State.CLOSED:
            if keys:
                self.add(keys, logging.INFO, "the replica is closed")
            self.close()
        elif was_in_touch and not self._was_in_touch and replica.peers.tolerates_failure:
            log_keys(logging.WARNING, "out of touch with the other replicas, which may delete these ephemeral keys", keys)

    def add(self, keys: Collection[str], level: int, reason: str) -> None:
        """Log these keys as lost at ``level``, store them for ``wait``, wake the waiters, and call the callback.

        Of the keys from earlier losses, only the newest UNREAD_LIMIT are kept. An exception from the callback is logged.
        """
        log_keys(level, f"lost ephemeral keys, because {reason}", keys)
        unread = list(self._unread)
        for key in unread[: max(len(unread) - UNREAD_LIMIT, 0)]:
            self._unread.pop(key, None)
        self._unread.update(dict.fromkeys(sorted(keys), True))
        self._wake()
        if self.callback is not None:
            try:
                self.callback(set(keys))
            except Exception:
                logger.exception("on_keys_lost raised an exception")

    def close(self) -> None:
        """Mark the replica as closed, and wake the waiters. A wait then raises BadHandle unless one of its keys is unread."""
        self._closed = True
        self._wake()

    def wait(self, keys: Collection[str], timeout: float | None, check_may_wait: Callable[[], None]) -> set[str]:
        """See ``ReplicatedDictionary.wait_keys_lost``."""
        deadline = deadline_after(timeout)
        signals: queue.SimpleQueue[None] = queue.SimpleQueue()
        with self._waiting(keys, lambda: signals.put(None)), suppress(queue.Empty):
            while not (lost := self._take(keys)):
                if timeout != 0:
                    check_may_wait()
                signals.get(timeout=thread_timeout(remaining(deadline)))
            return lost
        return set()

    async def wait_async(self, keys: Collection[str], timeout: float | None) -> set[str]:
        signal = asyncio.Event()
        with self._waiting(keys, signal.set), suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while not (lost := self._take(keys)):
                    signal.clear()
                    await signal.wait()
                return lost
        return set()

    def _take(self, keys: Collection[str]) -> set[str]:
        closed = self._closed  # Read the flag first: keys are added just before it is set.
        lost = {key for key in keys or list(self._unread) if self._unread.pop(key, False)}
        if closed and not lost:
            raise BadHandle("the replica is closed")
        return lost

    @contextmanager
    def _waiting(self, keys: Collection[str], wake: Callable[[], object]) -> Iterator[None]:
        for key in keys:
            encode_key(key)  # Anything else, such as a positional timeout, would be awaited forever.
        self._waiters[wake] = None
        try:
            yield
        finally:
            del self._waiters[wake]

    def _wake(self) -> None:
        for wake in list(self._waiters):
            wake()


def _after_own_writes(keys: set[str], replica: LocalReplica) -> set[str]:
    """Update a replica's keys with the batch that has just been confirmed. A snapshot can hide its commands."""
    for command, result in replica.just_confirmed():
        for key, is_ephemeral in written_keys(command, result).items():
            (keys.add if is_ephemeral else keys.discard)(key)
    return keys


def log_keys(level: int, text: str, keys: Collection[str]) -> None:
    """Log the names of all ``keys``, in lines of a bounded length."""
    names = iter(sorted(keys))
    while line := list(islice(names, NAMES_PER_LINE)):
        logger.log(level, "%s: %s", text, ", ".join(map(repr, line)))
