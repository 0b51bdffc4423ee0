"""Enumerates every single fault at every node of two small clusters, with the default settings.

A scenario is named ``FAULT.CLUSTER.NODE``. In its ``.fenced`` variant, a node loses power 5 s after a quorate node has dropped
it, even if it has rejoined, and stays off. A quorum that lasts less than 0.1 s fences nobody.

Where an engine or the fork server fails, Corosync's whole daemon does. Some of the simulator's faults are only approximated: a
crash at a chosen step by one under load, a clock jump by freezing the daemon, and a rebuilt socket by rejecting packets for a
moment.

``list-missing.device.2`` can fail with about 4 s more without quorum. Depending on when the device last polled, Corosync's node
2 then has quorum from a device that it has declared lost (docs/protocol/services.md §8 P14). corosyncd does not count that
vote.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from enum import Enum, auto
from typing import Final, NamedTuple

from corosyncsim.plan import listing
from devtools.campaigns.compare.generator import DEVICE_SECONDS
from devtools.campaigns.compare.ordeals import SYNC_TIMEOUT_SECONDS
from devtools.campaigns.compare.scenario import Cluster, Load, Network, Quorum, Scenario
from devtools.campaigns.plan import Fault, Kind
from devtools.lab.shaping import Cable

CLUSTERS: Final = {
    "three": Cluster((1, 1, 1), upstream=(1, 3)),
    "device": Cluster((1, 1), upstream=(1,), quorum=Quorum.FFSPLIT),
}
"""Since every node is a target, each fault strikes both daemons in the mixed rings."""
PROBE_SECONDS: Final = 1.0
BRIEF: Final = 2.0
"""Seconds within the token timeout."""
TOKEN_LOST: Final = 4.5
"""Seconds that lose the token, but end well before the consensus timeout."""
PERSISTENT: Final = 32.0
"""Seconds for several attempts to form a ring, in which a daemon can change its mind."""
ROLLING_SECONDS: Final = 12.0
"""The interval between the stops of a rolling restart."""


class Aim(Enum):
    NODE = auto()
    PATH = auto()
    """The target and the next node."""
    IN_TURN = auto()
    """Every node, beginning with the target."""


class Single(NamedTuple):
    """A fault without a target. By default, it lasts until the timeouts have evicted a silent node."""

    kind: Kind
    seconds: float | None = None
    detail: float | str = 0
    aim: Aim = Aim.NODE
    fenced: bool = False
    """Whether it can evict a running node, and therefore also runs with fencing."""
    size: int = 0
    """The size of the messages that every node sends besides its probes."""
    rate: float = 1
    link: int | None = None
    """The affected one of two links."""
    only: str = ""
    """The only cluster to which it applies."""
    at: float = 1.0
    delay_ms: float = 0
    """The delay of the target's cable. A ring that retransmits in vain would otherwise take a CPU, at real-time priority."""


FAULTS: Final = {
    # Daemons and hosts
    "crash": Single(Kind.KILL_NODE),
    "crash-busy": Single(Kind.KILL_NODE, 1, size=8000, rate=10),
    "state-lost": Single(Kind.LOSE_STATE),
    "power-off": Single(Kind.POWER_OFF),
    "restart": Single(Kind.RESTART_NODE, BRIEF),
    "rolling-restart": Single(Kind.RESTART_NODE, BRIEF, aim=Aim.IN_TURN),
    "pause": Single(Kind.PAUSE_NODE, fenced=True),
    "freeze": Single(Kind.FREEZE_NODE, fenced=True),
    "freeze-brief": Single(Kind.FREEZE_NODE, TOKEN_LOST),
    "starvation": Single(Kind.STARVE_NODE, 12, 1.2),
    # It comes late, so that a priority which a daemon holds only during its startup cannot help.
    "overload": Single(Kind.OVERLOAD, at=18),
    # Engines and clients
    "cpg-crash": Single(Kind.KILL_ENGINE, 1, "cpg", size=8000, rate=10),
    "votequorum-crash": Single(Kind.KILL_ENGINE, 1, "votequorum"),
    "cpg-hang": Single(Kind.PAUSE_ENGINE, detail="cpg"),
    "fork-server-crash": Single(Kind.KILL_FORK_SERVER, 1),
    "client-crash": Single(Kind.KILL_PROGRAM, BRIEF),
    "client-hang": Single(Kind.PAUSE_PROGRAM, TOKEN_LOST),
    "client-exit": Single(Kind.END_PROGRAM, BRIEF),
    "client-stream": Single(Kind.STREAM, BRIEF, 10_000),
    # The network
    "partition": Single(Kind.PARTITION, fenced=True),
    "split": Single(Kind.SPLIT, fenced=True, only="device"),  # Without a device, it is the same as the partition.
    "unplug": Single(Kind.UNPLUG, fenced=True),
    "unplug-brief": Single(Kind.UNPLUG, TOKEN_LOST),
    "broken-path": Single(Kind.NOT_TRANSITIVE, PERSISTENT, aim=Aim.PATH, fenced=True, only="three"),
    "one-way": Single(Kind.ONE_WAY, PERSISTENT, aim=Aim.PATH, fenced=True),
    "reject-path": Single(Kind.REJECT, PERSISTENT, aim=Aim.PATH, fenced=True),
    "reject-all": Single(Kind.REJECT_ALL, fenced=True),
    "reject-brief": Single(Kind.REJECT_ALL, 0.05, size=200, rate=20),
    "deaf": Single(Kind.CUT_INBOUND, fenced=True),
    "mute": Single(Kind.CUT_OUTBOUND, fenced=True),
    "tokens-lost": Single(Kind.MUTE_FRAMES, detail="token", fenced=True),
    "blackhole-in": Single(Kind.BLACKHOLE, PERSISTENT, 500, fenced=True, size=2000, delay_ms=10),
    "blackhole-out": Single(Kind.BLACKHOLE_OUTBOUND, PERSISTENT, 500, fenced=True, size=2000, delay_ms=10),
    "shallow-queue": Single(Kind.SHALLOW_QUEUE, 12, 32_768, size=130_000),
    "policer": Single(Kind.POLICER, 12, 30, size=130_000),
    "loss": Single(Kind.LOSS, 10, 20, size=8000),
    "heavy-loss": Single(Kind.LOSSY_NODE, PERSISTENT, 600, fenced=True),
    "storm": Single(Kind.STORM, 10, 50),
    "link-cut": Single(Kind.CUT_LINK, 10, 1000, link=0),
    "link-loss": Single(Kind.LOSSY_LINK, 10, 200, link=0),
    # The quorum device
    "device-cut": Single(Kind.CUT_DEVICE, only="device"),
    "device-hang": Single(Kind.PAUSE_DEVICE, only="device"),
    # Administration
    "gather": Single(Kind.FORCE_GATHER, BRIEF),
    "reload": Single(Kind.RELOAD, BRIEF),
    "new-key": Single(Kind.ROTATE_KEY, BRIEF),
    "list-own-id": Single(Kind.WRONG_LIST, detail=listing.OWN_ID),
    # A node that applies such a list deletes its link to the next node, which breaks the path between them.
    "list-other-id": Single(Kind.WRONG_LIST, detail=listing.OTHER_ID, aim=Aim.PATH),
    "list-own-swapped": Single(Kind.WRONG_LIST, detail=listing.OWN_SWAPPED),
    "list-others-swapped": Single(Kind.WRONG_LIST, detail=listing.OTHERS_SWAPPED, only="three"),
    "list-address": Single(Kind.WRONG_LIST, detail=listing.ADDRESS),
    # It outlasts the wait for a quorum device, during which either daemon refuses the reload that repairs it.
    "list-missing": Single(Kind.WRONG_LIST, SYNC_TIMEOUT_SECONDS + 12, listing.MISSING, aim=Aim.PATH, fenced=True),
    "list-extra": Single(Kind.WRONG_LIST, BRIEF, listing.EXTRA),
    "list-order": Single(Kind.WRONG_LIST, BRIEF, listing.ORDER),
    "newcomer": Single(Kind.NEWCOMER, PERSISTENT, fenced=True, only="three"),  # ffsplit needs an even number of nodes.
}


def scenarios() -> Iterator[Scenario]:
    """Yield the scenarios FAULT.CLUSTER.NODE[.fenced]. Those of one fault are far apart, so that costly ones rarely coincide."""
    for label, cluster in CLUSTERS.items():
        for target in cluster.nodes:
            for name, single in FAULTS.items():
                if single.only in ("", label):
                    scenario = _scenario(f"{name}.{label}.{target}", single, cluster, target)
                    yield scenario
                    if single.fenced:
                        yield replace(scenario, name=f"{scenario.name}.fenced", fencing=True)


def _scenario(name: str, single: Single, cluster: Cluster, target: int) -> Scenario:
    seconds = single.seconds or round(cluster.eviction_seconds + cluster.token_seconds + 1 + DEVICE_SECONDS * cluster.has_device)
    order = (*cluster.nodes[target - 1 :], *cluster.nodes[: target - 1])
    turns = {Aim.NODE: [order[:1]], Aim.PATH: [order[:2]], Aim.IN_TURN: [(node,) for node in order]}[single.aim]
    faults = tuple(
        Fault(single.at + turn * ROLLING_SECONDS, single.kind, nodes, seconds, single.detail, single.link)
        for turn, nodes in enumerate(turns)
    )
    load = Load(PROBE_SECONDS)
    if single.size:
        load = Load(PROBE_SECONDS, tuple(cluster.nodes), single.size, single.rate, window=10, seconds=single.at + seconds)
    cluster = replace(cluster, links=1 if single.link is None else 2)
    network = Network(Cable(delay_ms=single.delay_ms), (target,) if single.delay_ms else ())
    return Scenario(0, cluster, network, load, faults, overrides=False, name=name)
