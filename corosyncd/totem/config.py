"""The parameters that a ring runs with. ``corosyncd.config.ring_parameters`` derives them from the totem section.

Source: docs/protocol/totem.md §3.1.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

FRAME_OVERHEAD: Final = 2 * 45
"""Bytes reserved in every frame for two mcast headers, so that recovery can encapsulate it (§2.2)."""


@dataclass(frozen=True, slots=True)
class TotemConfig:
    """The effective ring parameters. Times are in seconds; 0 disables the corresponding feature."""

    token: float
    token_retransmit: float
    token_warning: float
    hold: float
    join: float
    send_join: float
    consensus: float
    merge: float
    heartbeat: float
    fail_recv_const: int
    seqno_unchanged_const: int
    miss_count_const: int
    window_size: int
    max_messages: int
    cancel_token_hold_on_retransmit: bool
    fast_failover: bool
    adaptive_window: bool
    early_gather_wait: bool
    loss_adaptation: bool
    nodelist_check: bool
    quarantine: bool
    quarantine_hold: float
    """The hold-down: how long a node that the timeouts have dropped repeatedly must stay healthy to return."""
    stall_recovery: bool
    token_pacing: bool
    join_flood_limit: bool
    """Has no setting of its own, and follows ``totem.extensions``."""
    net_mtu: int
    """Payload bytes in an ordinary frame, excluding the mcast header."""
    published: Mapping[str, int]
    """The raw values for ``runtime.config.totem.*``, with times in milliseconds."""
    adaptive_retransmit: bool = True
    """Whether a late token is retransmitted before ``token_retransmit``; off if that timer is set explicitly."""
    first_sequence: int = 0
    """Where each ring's frame and token numbers start. The protocol requires 0; only the simulator starts near the wrap."""

    @property
    def full_frame_size(self) -> int:
        """The size in bytes of the largest frame, including its headers."""
        return self.net_mtu + FRAME_OVERHEAD
