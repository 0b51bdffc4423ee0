"""Reassembly of fragmented messages, per sender.

Source: docs/protocol/client-api.md §3.5.
"""

from __future__ import annotations

from libcpg.messages import Deliver, Fragment, PartialDeliver

ASSEMBLY_LIMIT = 256 * 1024 * 1024
"""The default size limit for a reassembled message, in bytes."""


class Assembly:
    """A connection's partially received messages, keyed by (nodeid, pid).

    Memory is allocated as data arrives, not from the declared length. A message that contradicts its declared length or exceeds
    the limit is dropped and counted.
    """

    __slots__ = ("_limit", "_parts", "dropped")

    def __init__(self, limit: int = ASSEMBLY_LIMIT) -> None:
        """``limit`` is the maximum size of a message in bytes."""
        self._limit = limit
        self._parts: dict[tuple[int, int], bytearray] = {}
        self.dropped = 0

    def add(self, part: PartialDeliver) -> Deliver | None:
        """Add a fragment, and return the message if it is complete. Fragments of a message whose start was missed are ignored."""
        sender = (part.nodeid, part.pid)
        if part.fragment == Fragment.FIRST:
            self._parts[sender] = bytearray()
        data = self._parts.get(sender)
        if data is None:
            return None
        whole = len(data) + len(part.data)
        if whole > min(part.total, self._limit) or (part.fragment == Fragment.LAST and whole != part.total):
            del self._parts[sender]
            self.dropped += 1
            return None
        data += part.data
        if part.fragment != Fragment.LAST:
            return None
        del self._parts[sender]
        return Deliver(part.group, part.nodeid, part.pid, bytes(data))

    def discard(self, nodeid: int, pid: int) -> None:
        """Discard the partial message of a sender that has left."""
        self._parts.pop((nodeid, pid), None)
