"""Planned faults, which generators draw and a ``Timeline`` applies."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Kind(StrEnum):
    """The kinds of fault. The values appear in the summary."""

    KILL_NODE = "node killed"
    RESTART_NODE = "node restarted in order"
    PAUSE_NODE = "node paused"
    KILL_ENGINE = "engine killed"
    PAUSE_ENGINE = "engine paused"
    KILL_FORK_SERVER = "fork server killed"
    PARTITION = "partition"
    UNPLUG = "cable unplugged"
    ONE_WAY = "one-way cut"
    NOT_TRANSITIVE = "cut between two nodes"
    REJECT = "rejecting firewall"
    REJECT_ALL = "isolated by a rejecting firewall"
    CUT_INBOUND = "inbound traffic cut"
    CUT_OUTBOUND = "outbound traffic cut"
    LOSS = "loss"
    CUT_LINK = "link cut"
    LOSSY_LINK = "link with loss"
    KILL_PROGRAM = "program killed"
    PAUSE_PROGRAM = "program paused"
    END_PROGRAM = "program ended in order"
    SPLIT = "partition by firewalls"
    """Unlike PARTITION, several can overlap, and both sides still reach hosts outside the node list."""
    RELOAD = "reload"
    BLACKHOLE = "large packets lost"
    """``detail`` is the largest UDP length that still reaches the node."""
    LOSSY_NODE = "loss in both directions"
    STARVE_NODE = "node starved"
    """``detail`` is the longest that the executive waits for a CPU, in seconds."""
    PAUSE_DEVICE = "corosync-qdevice paused"
    CUT_DEVICE = "cut off from corosync-qnetd"
    FREEZE_NODE = "node frozen"
    POWER_OFF = "power lost"
    LOSE_STATE = "node killed and its state deleted"
    OVERLOAD = "sudden overload"
    STREAM = "client streams"
    """``detail`` is the number of messages per second."""
    BLACKHOLE_OUTBOUND = "large outbound packets lost"
    SHALLOW_QUEUE = "slow switch port with a shallow queue"
    """``detail`` is the queue's size in bytes."""
    POLICER = "inbound packets policed"
    """``detail`` is the longest burst that passes, in packets."""
    MUTE_FRAMES = "outbound frames of one type lost"
    STORM = "loss, duplication and damage"
    FORCE_GATHER = "gather forced"
    ROTATE_KEY = "key rotated"
    WRONG_LIST = "wrong nodelist reloaded"
    NEWCOMER = "node added without this member's file"


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault. ``nodes`` are the targets, or one side of a partition; ``detail`` is a parameter specific to the kind."""

    at: float
    kind: Kind
    nodes: tuple[int, ...]
    seconds: float
    detail: float | str = 0
    link: int | None = None
    """The affected link, or None for all links."""

    def __str__(self) -> str:
        detail = f" ({self.detail})" if self.detail else ""
        until = f" for {self.seconds:.2f} s" if self.seconds else ""
        link = "" if self.link is None else f" on link {self.link}"
        return f"{self.kind}{detail}{link} at {', '.join(map(str, self.nodes))}{until}"
