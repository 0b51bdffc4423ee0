"""The membership protocol's timers, as passive deadlines on the caller's clock. The token's are in ``token``.

Source: docs/protocol/totem.md §3.3.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.sequence import MASK

STOPPED: Final = inf
GOLDEN_RATIO: Final = 0x9E3779B1
"""The golden ratio's fractional part times 2**32. Its multiples are evenly distributed modulo 2**32."""


@dataclass(slots=True, eq=False)
class Timers:
    """The expiry time of each timer, or ``STOPPED``."""

    _node_id: int
    join: float = STOPPED
    """The Join timeout, which repeats this node's join."""
    consensus: float = STOPPED
    """The Consensus timeout, which fails the nodes that have not agreed."""
    unextended_consensus: float = STOPPED
    """When that timeout is due in Corosync, which never extends it."""
    _send_join: float = STOPPED
    _merge: float = STOPPED
    _joins: int = 0

    def schedule_join(self, config: TotemConfig, not_before: float, now: float) -> bool:
        """Restart the Join timeout. Return whether to send a join now, rather than after ``send_join`` or at ``not_before``."""
        self._joins += 1
        if now < not_before:
            self.join, self._send_join = not_before, STOPPED
            return False
        self.join = now + config.join
        if config.send_join:
            # Upstream uses a random delay. Multiples of the golden ratio spread the joins as evenly, and are deterministic.
            spread = ((self._node_id + 7 * self._joins) * GOLDEN_RATIO & MASK) / (MASK + 1)
            self._send_join = now + config.send_join * spread
        return not config.send_join

    def join_now(self, now: float) -> None:
        """Make the Join timeout expire."""
        self.join = now

    def await_consensus(self, until: float) -> None:
        """Set the Consensus timeout. A gathering node has no ring to announce."""
        self.consensus = self.unextended_consensus = until
        self._merge = STOPPED

    def extend_consensus(self, until: float, now: float) -> None:
        """Postpone a Consensus timeout that has just expired."""
        self.consensus, self.unextended_consensus = until, now

    def visited(self, idle: bool, merge_at: float) -> None:
        """Run the timer for a merge detect while token visits show no new frames."""
        if not idle:
            self._merge = STOPPED
        elif self._merge == STOPPED:
            self._merge = merge_at

    def merge_detect_due(self, now: float) -> bool:
        """Return True once when the merge timer expires."""
        if due := self._merge <= now:
            self._merge = STOPPED
        return due

    def delayed_join_due(self, now: float) -> bool:
        """Return True once when the ``send_join`` delay is over."""
        if due := self._send_join <= now:
            self._send_join = STOPPED
        return due

    def stop(self) -> None:
        """Stop every timer."""
        self.join = self.consensus = self.unextended_consensus = self._send_join = self._merge = STOPPED

    def nearest(self) -> float:
        """Return the earliest deadline."""
        return min(min(self.join, self.consensus), min(self._send_join, self._merge))
