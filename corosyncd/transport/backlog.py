"""Datagrams that a full interface queue has refused, kept for a retry as in libknet (docs/protocol/knet.md §7.2)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import inf
from typing import Final

RETRY_INTERVAL: Final = 0.002
STALL_TIMEOUT: Final = 0.1
"""Seconds after which a refused datagram is dropped, along with all queued ones at least as large.

A veth peer or a shaper reports an oversized datagram as a full queue. Dropping it unblocks the tokens and pings after it.
"""
BACKLOG_LIMIT: Final = 4096
"""Maximum number of queued datagrams per destination."""

Destination = tuple[int, str]
"""A link number and the peer's address on that link."""


class SendBacklog:
    """One FIFO per destination, served round-robin, so that a blocked destination does not delay the others."""

    def __init__(self) -> None:
        self.queues: dict[Destination, deque[bytes]] = {}
        self.next_timer = inf
        self._progress_at: dict[Destination, float] = {}

    def add(self, destination: Destination, packets: list[bytes], now: float) -> int:
        """Queue datagrams; returns how many were dropped for lack of room."""
        queue = self.queues.setdefault(destination, deque())
        self._progress_at.setdefault(destination, now)
        self.next_timer = min(self.next_timer, now + RETRY_INTERVAL)
        room = BACKLOG_LIMIT - len(queue)
        queue.extend(packets[:room])
        return max(len(packets) - room, 0)

    def retry(self, send: Callable[[Destination, bytes], bool], now: float) -> int:
        """Pass datagrams to ``send`` until every destination is drained or blocked; return how many were dropped."""
        dropped = 0
        turns = deque(self.queues)
        while turns:
            destination = turns.popleft()
            queue = self.queues[destination]
            if send(destination, queue[0]):
                queue.popleft()
                self._progress_at[destination] = now
                # Move this destination to the end, so that the next retry serves it last.
                self.queues[destination] = self.queues.pop(destination)
                if queue:
                    turns.append(destination)
            elif now - self._progress_at[destination] >= STALL_TIMEOUT:
                smaller = [packet for packet in queue if len(packet) < len(queue[0])]
                dropped += len(queue) - len(smaller)
                queue.clear()
                queue.extend(smaller)
                if queue:
                    turns.append(destination)
            if not queue:
                del self.queues[destination], self._progress_at[destination]
        self.next_timer = now + RETRY_INTERVAL if self.queues else inf
        return dropped
