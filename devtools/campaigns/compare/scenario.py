"""A scenario: a cluster, its network, a load and faults. Times are seconds from the start of the load."""

from __future__ import annotations

import math
from dataclasses import dataclass, field, replace
from enum import StrEnum
from itertools import permutations
from typing import Any, Final

from devtools.campaigns.plan import Fault, Kind
from devtools.lab.shaping import Cable

PROMISED_SECONDS: Final = 2.5
"""The manual promises that the fast timers survive an interruption of this length..."""
PROMISED_MBIT: Final = 100
"""...and advises against them on slower links."""
REJOIN_SECONDS: Final = 5.0
"""Time for any daemon to start and rejoin the ring on an idle host."""
CRASHES: Final = frozenset({Kind.KILL_NODE, Kind.LOSE_STATE, Kind.POWER_OFF, Kind.KILL_FORK_SERVER})
ENDS_DAEMON: Final = CRASHES | {Kind.RESTART_NODE, Kind.KILL_ENGINE}
INTERRUPTS: Final = frozenset({
    Kind.PAUSE_NODE, Kind.FREEZE_NODE, Kind.UNPLUG, Kind.PARTITION, Kind.SPLIT, Kind.ONE_WAY, Kind.CUT_INBOUND,
    Kind.CUT_OUTBOUND, Kind.REJECT_ALL,
})  # fmt: skip
BLOCKS_RING: Final = frozenset({
    Kind.NOT_TRANSITIVE, Kind.ONE_WAY, Kind.REJECT, Kind.BLACKHOLE, Kind.BLACKHOLE_OUTBOUND, Kind.MUTE_FRAMES,
})  # fmt: skip
SATURATES: Final = frozenset({Kind.SHALLOW_QUEUE, Kind.POLICER})
"""Three rings that retransmit through these faults at once, with real-time priority, overload two cores."""
ON_UPSTREAM: Final = {Kind.KILL_ENGINE: Kind.KILL_NODE, Kind.KILL_FORK_SERVER: Kind.KILL_NODE, Kind.PAUSE_ENGINE: Kind.PAUSE_NODE}
"""Corosync is one process, so the fault of a part strikes the whole daemon."""
DEGRADES: Final = frozenset({Kind.BLACKHOLE, Kind.LOSSY_NODE})
"""Faults that disrupt the ring repeatedly for as long as they last."""


class Ring(StrEnum):
    """The rings that run a scenario."""

    UPSTREAM = "upstream"
    COROSYNCD = "corosyncd"
    MIXED = "mixed"
    DEFAULTS = "upstream, default timers"
    """A second reference for evictions, wherever the manual promises that the fast or standard timers cause none."""
    SPARED = "upstream, no crash"
    """A second reference for engine crashes: upstream with the other faults but without the crash, which corosyncd survives."""


class Timers(StrEnum):
    """The timer settings of a cluster."""

    DEFAULT = "default timers"
    FAST = "the fast timers"
    STANDARD = "the standard timers"
    """Those that ``config new`` writes unless told otherwise."""
    TOKEN_10 = "a token of 10 s"
    TOKEN_30 = "a token of 30 s"


TOKEN_SECONDS: Final = {Timers.FAST: 1.8, Timers.STANDARD: 3.65, Timers.TOKEN_10: 10.0, Timers.TOKEN_30: 30.0}


class Quorum(StrEnum):
    """How the cluster decides on quorum."""

    MAJORITY = "a plain majority"
    WEIGHTS = "weighted votes"
    TWO_NODE = "two_node"
    TIE_BREAKER = "auto_tie_breaker"
    LAST_MAN_STANDING = "last_man_standing"
    FFSPLIT = "a quorum device (ffsplit)"
    LMS = "a quorum device (lms)"


@dataclass(frozen=True, slots=True)
class Cluster:
    """``votes`` has one entry per node. ``upstream`` lists the nodes that run Corosync in the mixed ring."""

    votes: tuple[int, ...]
    upstream: tuple[int, ...]
    quorum: Quorum = Quorum.MAJORITY
    links: int = 1
    timers: Timers = Timers.DEFAULT

    @property
    def nodes(self) -> range:
        return range(1, len(self.votes) + 1)

    @property
    def has_device(self) -> bool:
        return self.quorum in (Quorum.FFSPLIT, Quorum.LMS)

    @property
    def token_seconds(self) -> float:
        """Nominal, so that a seed draws the same scenario for every build."""
        return TOKEN_SECONDS.get(self.timers, 3 + 0.65 * (len(self.votes) - 2))

    @property
    def eviction_seconds(self) -> float:
        """The token timeout plus the consensus timeout."""
        return 2.2 * self.token_seconds

    def quorum_section(self, device_host: str) -> dict[str, Any]:
        """The settings under ``quorum``."""
        net = {"host": device_host, "tls": "off"}
        sections: dict[Quorum, dict[str, Any]] = {
            Quorum.TWO_NODE: {"two_node": 1},
            Quorum.TIE_BREAKER: {"auto_tie_breaker": 1},
            Quorum.LAST_MAN_STANDING: {"last_man_standing": 1, "last_man_standing_window": round(self.token_seconds * 1100)},
            Quorum.FFSPLIT: {"device": {"model": "net", "votes": 1, "net": net | {"algorithm": "ffsplit"}}},
            Quorum.LMS: {"device": {"model": "net", "net": net | {"algorithm": "lms"}}},
        }
        return sections.get(self.quorum, {})

    def __str__(self) -> str:
        weights = f" {_listed(self.votes)}" if self.quorum is Quorum.WEIGHTS else ""
        return (
            f"{len(self.votes)} nodes with {self.quorum}{weights}, {'one link' if self.links == 1 else 'two links'} and "
            f"{self.timers}; in the mixed ring, Corosync runs on {_listed(self.upstream)}."
        )


@dataclass(frozen=True, slots=True)
class Network:
    """Every node has the cable's rate, queue and MTU. Only the ``distant`` ones have its delay, jitter and loss."""

    cable: Cable = field(default_factory=Cable)
    distant: tuple[int, ...] = ()

    def cable_of(self, node: int) -> Cable:
        return self.cable if node in self.distant else replace(self.cable, delay_ms=0, jitter_ms=0, loss_percent=0)

    def __str__(self) -> str:
        cable = self.cable
        path = f"{cable.delay_ms:g}±{cable.jitter_ms:g} ms and {cable.loss_percent:g} % loss each way at {_listed(self.distant)}"
        return f"{cable.mbit:g} Mbit/s, queues of {cable.queue_packets} packets, MTU {cable.mtu}" + (
            f"; {path}." if self.distant else "."
        )


@dataclass(frozen=True, slots=True)
class Load:
    """Every node sends a probe each ``probe_seconds``. Each sender adds ``rate`` messages per second for ``seconds``."""

    probe_seconds: float = 0.5
    senders: tuple[int, ...] = ()
    size: int = 0
    rate: float = 0
    window: int = 0
    seconds: float = 0
    alone: bool = False
    """The other nodes do not probe before the first fault. Flow control treats a lone sender differently."""

    def __str__(self) -> str:
        load = f", and up to {self.rate:.3g} messages of {self.size} bytes a second from {_listed(self.senders)}"
        load += " alone" * self.alone
        return f"Probes every {self.probe_seconds:g} s" + (f"{load} for {self.seconds:g} s." if self.senders else ".")


@dataclass(frozen=True, slots=True)
class Scenario:
    """The scenario generated from one seed, or an enumerated one, which has a ``name`` instead."""

    seed: int
    cluster: Cluster
    network: Network
    load: Load
    faults: tuple[Fault, ...]
    overrides: bool = True
    """Whether the rings save CPU time with ``corosynclab.overrides``."""
    name: str = ""
    fencing: bool = False
    """Whether a node that a quorate node has dropped is powered off."""

    @property
    def label(self) -> str:
        return self.name or f"seed-{self.seed}"

    @property
    def needs_host(self) -> bool:
        """Whether each ring needs the host to itself. Most enumerated scenarios are light enough to share it."""
        if self.name:
            return any(fault.kind in SATURATES for fault in self.faults)
        return not self.overrides

    @property
    def faults_begin(self) -> float:
        return min(fault.at for fault in self.faults)

    @property
    def faults_end(self) -> float:
        return max(fault.at + fault.seconds for fault in self.faults)

    @property
    def hosts(self) -> range:
        """The cluster's nodes, and the one that a fault adds."""
        has_newcomer = any(fault.kind is Kind.NEWCOMER for fault in self.faults)
        return range(1, self.cluster.nodes.stop + has_newcomer)

    def rings(self) -> list[Ring]:
        """The three rings, and the second references that apply."""
        brief = [fault for fault in self.faults if fault.kind in INTERRUPTS and not self.keeps_away(fault)]
        span = max(fault.at + fault.seconds for fault in brief) - min(fault.at for fault in brief) if brief else math.inf
        promised = {
            Timers.FAST: span <= PROMISED_SECONDS and self.network.cable.mbit >= PROMISED_MBIT,
            Timers.STANDARD: bool(brief) and len(self.cluster.nodes) <= 3,
        }.get(self.cluster.timers, False)
        kinds = {fault.kind for fault in self.faults}
        applies = {Ring.DEFAULTS: promised, Ring.SPARED: Kind.KILL_ENGINE in kinds and len(kinds) > 1}
        return [ring for ring in Ring if applies.get(ring, True)]

    def races_with_start(self) -> bool:
        """Whether a fault begins so soon after a daemon's restart that its speed decides what corosync-qnetd sees first."""
        return self.cluster.has_device and any(
            stop.kind in (Kind.KILL_NODE, Kind.RESTART_NODE) and 0 <= other.at - (stop.at + stop.seconds) <= REJOIN_SECONDS
            for stop, other in permutations(self.faults, 2)
        )

    def spread(self, seconds: float) -> Scenario:
        """Return the scenario with this much more time between the beginnings of consecutive faults."""
        return replace(self, faults=tuple(replace(fault, at=fault.at + i * seconds) for i, fault in enumerate(self.faults)))

    def upstream_nodes(self, ring: Ring) -> tuple[int, ...]:
        return {Ring.COROSYNCD: (), Ring.MIXED: self.cluster.upstream}.get(ring, tuple(self.hosts))

    def faults_on(self, ring: Ring) -> list[Fault]:
        """Return the faults for a ring. On an upstream node, an engine crash becomes a crash of the whole daemon."""
        upstream = self.upstream_nodes(ring)
        return [
            replace(fault, kind=ON_UPSTREAM[fault.kind], detail=0)
            if fault.kind in ON_UPSTREAM and fault.nodes[0] in upstream
            else fault
            for fault in self.faults
            if fault.kind is not Kind.KILL_ENGINE or ring is not Ring.SPARED
        ]

    def keeps_away(self, fault: Fault) -> bool:
        """Whether the fault justifies an eviction by itself."""
        return fault.kind in ENDS_DAEMON or (fault.kind in INTERRUPTS and fault.seconds >= self.cluster.eviction_seconds)

    def justifies_eviction(self, fault: Fault) -> bool:
        """Whether the fault justifies an eviction, by itself or because it spans the consensus timeout that follows a crash."""
        token, eviction = self.cluster.token_seconds, self.cluster.eviction_seconds
        return self.keeps_away(fault) or any(
            fault.kind in INTERRUPTS and fault.at <= crash.at + token and fault.at + fault.seconds >= crash.at + eviction
            for crash in self.faults
            if crash.kind is Kind.KILL_NODE
        )

    def __str__(self) -> str:
        faults = "; ".join(f"at {fault.at:.2f} s, {fault}" for fault in self.faults)
        sample = "" if self.overrides else ", without overrides"
        title = self.name or f"Seed {self.seed}{sample}"
        return f"{title}: {self.cluster} {self.network} {self.load} Faults: {faults}."


def separates(fault: Fault, one: int, other: int) -> bool:
    """Whether the fault can keep these two nodes out of one ring while it lasts."""
    if fault.kind in (Kind.SPLIT, Kind.PARTITION):
        return (one in fault.nodes) != (other in fault.nodes)
    return fault.kind in ENDS_DAEMON | INTERRUPTS and (one in fault.nodes or other in fault.nodes)


def _listed(numbers: tuple[int, ...]) -> str:
    return ", ".join(map(str, numbers))
