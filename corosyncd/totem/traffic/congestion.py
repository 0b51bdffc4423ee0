"""Congestion control: how many bytes a node may send in one token visit. See docs/internals/decisions.md.

The token queues behind the frames of its visit, and so do knet's pings. Totem's flow control counts frames, so on a slow link it
permits bursts that outlast the token timeout.
"""

from __future__ import annotations

from math import inf
from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.messages.packing import UNLIMITED
from corosyncd.totem.traffic.loss import SMALLEST_FRAME
from corosyncd.totem.wire import MCAST

SMALL_BURST: Final = 64 << 10
"""Bytes per visit, summed over all peers, that are assumed not to delay the token."""
MEMORY: Final = 30.0
"""Seconds for which a reduced budget stays in effect after its last measurement."""
HEADROOM_SHARE: Final = 0.125
"""The fraction of the margin between an unloaded rotation and the token timeout that one node's burst may use."""
LONGEST_BASE: Final = 0.75
"""Upper limit for the unloaded rotation time, as a fraction of the token timeout."""
GROWTH: Final = 8
"""The budget grows to at most this multiple of the last burst: a traffic shaper does not slow down small bursts."""
EXACT_FRAMES: Final = 4
"""If the budget covers fewer full-size frames than this, the frame size is reduced so that it divides the budget evenly."""
SLOWEST_RATE: Final = 125_000
"""The slowest link rate assumed, in bytes per second (1 Mbit/s).

A burst that is larger than upstream's must be able to cross such a link in half the token timeout.
"""
LONE_SENDER_RESERVE: Final = 10
"""A lone sender leaves a tenth of the window free, so that a new sender need not wait for a rotation."""
SINGLETON_PERIOD: Final = 0.2
"""Seconds; the default ``merge`` timeout."""
SINGLETON_BYTES: Final = 16 << 10
"""Bytes of message frames that a ring of one may multicast per SINGLETON_PERIOD. Membership changes and light traffic fit."""


def upstream_burst(config: TotemConfig) -> int:
    """Return the most bytes that Corosync sends in one visit."""
    return config.max_messages * (config.net_mtu + MCAST.size)


class SendBudget:
    """Scales each burst by the ratio of the target rotation time to the rotation time that the previous burst produced.

    The budget starts at the size of upstream's burst. A slow start would spread a single large message over many rotations: that
    is slow on a long link, and a node that joins meanwhile misses the message.

    Dividing the bytes sent by the rotation time never overestimates the link's rate, whatever else delayed the token. A lost
    token counts as one very long rotation, so every failed attempt at recovery shrinks the bursts of the next attempt.
    """

    __slots__ = ("_base", "_budget", "_lost_at", "_measured_at", "_sent", "_sent_at", "_sent_before")

    def __init__(self) -> None:
        self._budget = 0
        self._measured_at = self._lost_at = -inf
        self._base = 0.0
        """Seconds that a rotation takes without a large burst from this node."""
        self._sent = self._sent_before = 0
        self._sent_at = -inf

    def sent(self, size: int, now: float) -> None:
        """Record the bytes sent in a visit. Not called for a token that the representative will hold."""
        self._sent_before, self._sent, self._sent_at = self._sent, size, now

    def frames_requested(self, now: float) -> None:
        """Record a retransmit request: a burst larger than upstream's may have overflowed a network queue."""
        self._lost_at = now

    def token_returned(self, config: TotemConfig, peers: int, now: float) -> int:
        """Update the budget from the rotation that ends now, and return the bytes that this visit may send."""
        if not config.adaptive_window:
            self._sent_at = -inf
            return UNLIMITED
        copies = max(peers, 1)
        upstream = upstream_burst(config)
        idle = now - self._measured_at
        if idle > MEMORY or (idle > config.token and self._budget > upstream):
            self._budget = upstream  # The link may have changed since the last measurement.
        if self._sent_at > -inf:
            self._measure(now - self._sent_at, copies, min(SMALL_BURST // copies, upstream), config.token, now)
            self._sent_at = -inf
        if self._budget > upstream:
            harmless = int(SLOWEST_RATE * config.token) // (2 * copies) if now - self._lost_at > config.token else 0
            self._budget = max(upstream, min(self._budget, harmless))
        return self._budget

    def _measure(self, rotation: float, copies: int, small: int, token: float, now: float) -> None:
        sent, before = self._sent, self._sent_before
        if max(sent, before) <= max(small, SMALLEST_FRAME) + SMALLEST_FRAME or rotation < self._base:
            self._base = min(rotation, LONGEST_BASE * token)
        if not sent:
            return
        # Count only the bytes that were queued ahead of the token. If the successor's copy of the burst is sent first, the token
        # overtakes the copies for the other peers, and those delay the next token instead.
        ahead = min(sent, (sent + (copies - 1) * before) // copies)
        target = self._base + HEADROOM_SHARE * (token - self._base)
        fitting = sent * GROWTH if rotation * sent * GROWTH <= target * ahead else int(ahead * target / rotation)
        if fitting >= self._budget or rotation > target:
            self._budget, self._measured_at = max(fitting, SMALLEST_FRAME), now


class SingletonTraffic:
    """Counts the bytes of a ring of one, whose token never crosses the network and therefore limits nothing."""

    __slots__ = ("_sent", "_until")

    def __init__(self) -> None:
        self._sent = 0
        self._until = -inf

    def add(self, size: int, now: float) -> int:
        """Count a visit's bytes, and return how many the current period had before it."""
        if now >= self._until:
            self._sent, self._until = 0, now + SINGLETON_PERIOD
        before = self._sent
        self._sent += size
        return before


def even_frame_size(budget: int, largest: int) -> int:
    """Return the largest frame size that divides ``budget`` evenly, to avoid rounding errors with few large frames."""
    return largest if budget >= EXACT_FRAMES * largest else budget // -(-budget // largest)


def lone_sender_frames(config: TotemConfig, sent_by_others: int) -> int:
    """Return the frames that a node may send if no other has a backlog, in which case ``max_messages`` serves no purpose.

    The token's totals stay exact, so upstream nodes see an ordinary busy ring.
    """
    return config.window_size - sent_by_others - config.window_size // LONE_SENDER_RESERVE if config.adaptive_window else 0
