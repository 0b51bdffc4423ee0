"""The settings of knet: what the totem section and the node list say, as plain values.

Source: corosync.conf(5); docs/protocol/knet.md §3.1 and §8.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum


class LinkMode(Enum):
    """Which of a host's links carry a message: the best one, all, or each in turn."""

    PASSIVE = "passive"
    ACTIVE = "active"
    RR = "rr"


@dataclass(frozen=True, slots=True)
class LinkConfig:
    """One link number, as the ``interface`` section describes it. Times are seconds."""

    ping_interval: float
    ping_timeout: float
    pong_count: int = 2
    precision: int = 2048
    priority: int = 1
    """The highest carries the messages in the passive mode."""


@dataclass(frozen=True, slots=True)
class KnetConfig:
    """Everything that a node's knet goes by. A reload gives it another one."""

    node_id: int
    links: Mapping[int, LinkConfig]
    hosts: Mapping[int, Mapping[int, str]]
    """Address of each other host on each link."""
    mode: LinkMode = LinkMode.PASSIVE
    mtu: int = 0
    """Size of an IP packet in bytes (knet_mtu); 0 finds it out for each path."""
    pmtud_interval: float = 30.0
    block_unlisted: bool = True
    compression: str = "none"
    compression_threshold: int = 0
    compression_level: int = 0
    names: Mapping[int, str] = field(default_factory=dict)
    """Of the nodes, for the log."""
    fast_ping: bool = True
    """Whether to ping on every tick after an unanswered ping or the loss of a host's last link."""
    eviction: float = 6.6
    """Seconds after which the ring continues without a silent host: the token and consensus timeouts."""
