"""Lets a ring that has lost quorum finish its synchronisation round, and so notify its clients, before it merges.

The round's first frame makes every node that hears it start a merge, and a gather stops the round. Corosync's ring of one usually
wins that race, but a round that crosses processes never does. If the merge then fails, as it does over a broken path, the node
keeps reporting its old quorum. Non-members' frames therefore wait for the round, as if they had stayed in the socket.

A ring that could have quorum never waits: it would report the eviction of a node that is about to return.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final

from corosyncd.totem.wire import HEADER, SIGNATURES

LONGEST_WAIT: Final = 0.25
"""Seconds after which the merge proceeds anyway, because the round may be waiting for a quorum device or a hung engine."""
CONSENSUS_FRACTION: Final = 0.25
"""The wait's limit as a fraction of the consensus timeout, which is already running on the nodes that want to merge."""
MAXIMUM_FRAMES: Final = 64
"""Number of frames kept; the oldest is dropped first."""
_SENDER: Final = tuple(HEADER.partial("nodeid", swapped=swapped) for swapped in (False, True))


class MergeWait:
    """The frames that wait for the end of the round."""

    def __init__(self) -> None:
        self.until = -inf
        self.due = inf
        """When ``take`` must be called."""
        self._members: tuple[int, ...] = ()
        self._frames: deque[tuple[bytes, int]] = deque(maxlen=MAXIMUM_FRAMES)

    def begin(self, members: tuple[int, ...], consensus: float, now: float) -> None:
        """Start the wait for a newly installed ring."""
        self._members, self.until = members, now + min(LONGEST_WAIT, CONSENSUS_FRACTION * consensus)

    def defers(self, frame: bytes, source: int) -> bool:
        """Keep a frame that has arrived before ``until`` if a non-member sent it, and return whether it was kept."""
        known = SIGNATURES.get(frame[:4])
        if known is None or len(frame) < HEADER.size:
            return False
        sender = source or _SENDER[known[1]].unpack_from(frame)[0]
        if not sender or sender in self._members:
            return False
        self._frames.append((frame, source))
        self.due = self.until
        return True

    def end(self, now: float) -> None:
        """End the wait, because the round is complete or a gather has stopped it."""
        self.until = -inf
        if self._frames:
            self.due = now

    def take(self) -> list[tuple[bytes, int]]:
        """Remove and return the frames that have waited, with their sources."""
        frames, self.due = list(self._frames), inf
        self._frames.clear()
        return frames
