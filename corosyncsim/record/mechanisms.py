"""The mechanisms that a simulation campaign must exercise: every quorum option, and the features that Corosync lacks."""

from __future__ import annotations

from enum import Enum
from typing import Final


class Mechanism(Enum):
    """A mechanism that counts as reached once it takes effect on any node."""

    EXIT_NOTICE = "exit notice"
    EARLY_GATHER_WAIT = "early-gather wait"
    EXCLUSION = "exclusion"
    QUARANTINE = "quarantine"
    CARRYING = "carrying a lossy node"
    STALL_RECOVERY = "stall recovery"
    PAUSE_DETECTION = "pause detection"
    SEND_BUDGET = "send budget"
    FAST_RETRANSMIT = "fast retransmit"
    RETRANSMIT_BACKOFF = "retransmit backoff"
    DOUBLE_RETRANSMIT = "double retransmit"
    FRAME_SHRINKING = "frame shrinking"
    SPACING = "spacing"
    PACING = "pacing"
    SAFE_DELIVERY = "safe delivery"
    LINK_QUALITY = "link quality"
    MTU_DISCOVERY = "path MTU discovery"
    MTU_CHECK = "path MTU check"
    KEY_CHANGE = "key change"
    EXECUTIVE_LIVENESS = "executive liveness"
    ENGINE_RESTART = "engine restart"
    ENGINE_TIMEOUT = "engine timeout"
    WEIGHTS = "quorum_votes"
    TWO_NODE = "two_node"
    TIE_BREAKER = "auto_tie_breaker"
    LAST_MAN_STANDING = "last_man_standing"
    WAIT_FOR_ALL = "wait_for_all"
    DOWNSCALE = "allow_downscale"
    FFSPLIT = "device ffsplit"
    LMS = "device lms"


LOGGED: Final = {
    "peer_exited": Mechanism.EXIT_NOTICE,
    "pair_unreachable": Mechanism.EXCLUSION,
    "node_not_responding": Mechanism.EXCLUSION,
    "node_quarantined": Mechanism.QUARANTINE,
    "ring_not_delivering": Mechanism.STALL_RECOVERY,
    "ring_stalled": Mechanism.STALL_RECOVERY,
    "process_paused": Mechanism.PAUSE_DETECTION,
    "link_lossy": Mechanism.LINK_QUALITY,
    "link_mtu": Mechanism.MTU_DISCOVERY,
    "link_mtu_low": Mechanism.MTU_DISCOVERY,
}
"""The mechanism that each log event indicates."""
