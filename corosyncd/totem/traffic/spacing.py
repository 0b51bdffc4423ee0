"""Decides when a large frame is retransmitted slowly, instead of as one burst. See docs/internals/decisions.md.

A shallow queue or a policer drops the tail of every burst, so repeating the burst never helps. Spacing does not help against
random loss or a wrong MTU, however, and it delays the token. Only a few of a frame's retransmits are therefore spaced.
"""

from __future__ import annotations

from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.sequence import precedes
from corosyncd.totem.traffic.loss import SMALLEST_FRAME
from corosyncd.totem.wire import RetransmitRequest, sequence_of

ATTEMPTS: Final = ((5, 8e6), (7, 2e6), (11, 5e5), (18, 1.25e5))
"""The number of requests after which a frame is spaced, and the rate of that attempt in bytes per second.

The last attempt comes before an otherwise idle ring begins to hold the token.
"""
REPEAT_AFTER: Final = 500
"""The number of requests after which the attempts start again."""
TOKEN_SHARE: Final = 0.5
"""The fraction of the token timeout that spacing takes if every member does it in the same rotation."""


class Spacing:
    """Follows the oldest large frame that this node retransmits, until it is no longer requested."""

    __slots__ = ("_attempt", "_rate", "_requests", "seq")

    def __init__(self) -> None:
        self.seq = -1
        """The frame's sequence number. Unless this is -1, ``visit`` must be called for every token."""
        self._requests = self._attempt = 0
        self._rate = 0.0
        """The rate at which the last visit sent the frame; 0 if it was not spaced."""

    def visit(self, requests: tuple[RetransmitRequest, ...], retransmits: list[bytes]) -> tuple[bytes, float]:
        """Return the retransmit to space and the seconds that it should take, which are 0 if there is none."""
        large = {sequence_of(frame): frame for frame in retransmits if len(frame) > 2 * SMALLEST_FRAME}
        if any(request.seq == self.seq for request in requests):
            self._rate = 0.0
        else:  # The frame has arrived. If it was spaced, the next one probably needs the same rate.
            self.seq, self._requests, self._attempt = _oldest(large), 0, 0
        self._requests += 1
        if self._requests > REPEAT_AFTER:
            self._requests = self._attempt = 0
        frame = large.get(self.seq, b"")
        if not frame:
            self._rate = 0.0
        elif self._attempt < len(ATTEMPTS) and self._requests >= ATTEMPTS[self._attempt][0]:
            self._rate = ATTEMPTS[self._attempt][1]
            self._attempt += 1
        return frame, len(frame) / self._rate if self._rate else 0.0


def longest_spacing(config: TotemConfig, members: int) -> float:
    """Return the seconds for which one member may delay the token."""
    return TOKEN_SHARE * (config.heartbeat or config.token) / members


def _oldest(frames: dict[int, bytes]) -> int:
    oldest = -1
    for seq in frames:
        if oldest < 0 or precedes(seq, oldest):
            oldest = seq
    return oldest
