"""Draws an incident or a healthy cluster from a seed."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any, Final

from devtools.campaigns.compare import generator
from devtools.campaigns.compare.scenario import Cluster, Network, Quorum, Ring, Scenario, Timers
from devtools.campaigns.diagnosis.causes import NATURES, Cause, Mistake, Situation, Trace
from devtools.campaigns.plan import Fault, Kind

FOREVER: Final = 1e6
SICK_EVERY: Final = 10
"""One seed in this many takes one of the generator's scenarios with a repeatedly failing node."""
SITUATION_EVERY: Final = 3
"""One seed in this many is a ``Situation``, or the loss of most voters."""
REPEATS: Final = 3
MOST_NODES: Final = 5
"""The cost of all views grows with the square of the size."""
LAYOUTS: Final[tuple[dict[str, Any], ...]] = (
    {"votes": (1,)},
    {"votes": (1, 1), "quorum": Quorum.TWO_NODE},
    {"votes": (1, 1), "quorum": Quorum.FFSPLIT},
    {"votes": (1, 1, 1), "quorum": Quorum.LMS},
    {"votes": (5, 2, 1), "quorum": Quorum.WEIGHTS},
    {"votes": (1, 1, 1, 0), "quorum": Quorum.WEIGHTS},
    {"ids": (7, 300, 65000)},
    {"ids": (7, 100_000, 2_000_000_000), "totem": {"transport": "udpu"}},
    {"ipv6": True},
    {"totem": {"transport": "udp"}},
    {"totem": {"transport": "udpu"}, "ipv6": True},
    {"link_numbers": tuple(range(8))},
    {"link_numbers": (0, 2, 5)},
    {"totem": {"crypto_cipher": "none", "crypto_hash": "none"}},
    {"votes": (1, 1, 1, 1), "quorum": Quorum.TIE_BREAKER},
    {"quorum": Quorum.LAST_MAN_STANDING},
    {"upstream": (1, 2, 3)},
    {"named": False},
    {"totem": {"token": 30_000}},
    {"link_numbers": (0, 1), "totem": {"link_mode": "active", "knet_compression_model": "zlib"}},
)
"""Healthy clusters cycle through these. The seed picks the rest: the daemons, the file formats, the timers and the MTU."""


@dataclass(frozen=True, slots=True)
class Layout:
    """Settings that the generator's clusters do not vary. ``conf`` lists the corosyncd nodes that use a corosync.conf."""

    conf: tuple[int, ...] = ()
    ids: tuple[int, ...] = ()
    link_numbers: tuple[int, ...] = ()
    ipv6: bool = False
    named: bool = True
    totem: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Incident:
    """The mistakes are made first. Then the faults strike, and stay in force unless the incident is ``healed``."""

    name: str
    cluster: Cluster
    network: Network
    layout: Layout
    faults: tuple[Fault, ...] = ()
    mistakes: tuple[Cause, ...] = ()
    healed: bool = False
    management_network: bool = True
    """ssh does not depend on the ring's network."""

    @property
    def causes(self) -> list[Cause]:
        """The true causes of the incident."""
        struck = [Cause(fault.kind, fault.nodes, fault.link, self.healed) for fault in self.faults]
        lossy = [Cause(Kind.LOSS, self.network.distant)] if self.network.cable.loss_percent else []
        # Corosync activates a replaced key when any node reloads.
        rekeyed = self.cluster.upstream if any(fault.kind is Kind.RELOAD for fault in self.faults) else ()
        mistakes = [
            each._replace(kind=Mistake.WRONG_KEY) if each.kind is Mistake.KEY_REPLACED and each.nodes[0] in rekeyed else each
            for each in self.mistakes
        ]
        return list(dict.fromkeys((*mistakes, *struck, *lossy)))

    def __str__(self) -> str:
        cluster = str(self.cluster).replace("in the mixed ring, ", "").replace("runs on .", "runs nowhere.")
        odd = {name: value for name in Layout.__slots__ if (value := getattr(self.layout, name)) != getattr(Layout(), name)}
        ssh = "" if self.management_network else " ssh uses the ring's network."
        return f"{self.name}: {'; '.join(map(str, self.causes)) or 'no fault'}. {cluster} {self.network} {odd or ''}{ssh}"


def incident(seed: int) -> Incident:
    """Generate an incident with one or two causes: the first faults of a comparison's scenario, mistakes, or both."""
    if seed % SITUATION_EVERY == 0:
        return situation(seed)
    random = Random(f"{seed}/diagnosis")
    sick = generator.SICK_SEEDS
    scenario = generator.at_random(sick[seed // SICK_EVERY % len(sick)] if seed % SICK_EVERY == 0 else sick.stop + seed)
    while len(scenario.cluster.nodes) > MOST_NODES:
        scenario = generator.at_random(random.choice(sick) if scenario.seed in sick else random.randrange(10**9, 10**10))
    ring = random.choice((Ring.COROSYNCD, Ring.MIXED))
    cluster = replace(scenario.cluster, upstream=scenario.upstream_nodes(ring))
    drawn, mistaken = random.choices(((1, 0), (2, 0), (0, 1), (1, 1), (0, 2)), (6, 5, 5, 3, 1))[0]
    faults = _first_faults(scenario, ring, 1 if scenario.seed in sick else drawn)
    healed = any(map(scenario.keeps_away, faults)) and (scenario.seed in sick or (not mistaken and random.random() < 0.25))
    if healed:
        faults = [replace(fault, at=fault.at - faults[0].at) for fault in faults]
    else:
        firsts = {(fault.kind, fault.nodes): fault for fault in reversed(faults)}
        faults = [replace(fault, at=fault.at - faults[0].at, seconds=FOREVER) for fault in reversed(firsts.values())]
    mistakes = [Cause(Mistake.SMALL_MTU, fault.nodes) for fault in faults if fault.kind is Kind.BLACKHOLE]
    faults = [fault for fault in faults if fault.kind is not Kind.BLACKHOLE]
    if scenario.seed in sick:
        mistaken = 0
    elif all(NATURES[fault.kind].trace is Trace.NONE for fault in faults):
        faults, mistaken = faults[:1], mistaken or 1  # A reload or one engine's restart leaves nothing to diagnose.
    spared = [
        node for node in cluster.nodes if not any(node in fault.nodes for fault in faults if fault.kind is not Kind.CUT_LINK)
    ]
    # Mistakes on half of the nodes would leave open which half is right.
    for node in random.sample(spared, min(mistaken, len(spared), max(1, (len(cluster.nodes) - 1) // 2))):
        kind = random.choice([kind for kind in Mistake if _applies(kind, cluster, mistakes, faults)])
        mistakes.append(Cause(kind, tuple(cluster.nodes) if kind is Mistake.ARBITER_STOPPED else (node,)))
    layout = Layout(conf=_half(random, cluster.nodes))
    return Incident(
        f"seed-{seed}", cluster, scenario.network, layout, tuple(faults), tuple(mistakes), healed, random.random() < 0.75
    )


def situation(seed: int) -> Incident:
    """Generate a small cluster in one of the situations, in turn. About a third have a token timeout of 30 s."""
    random = Random(f"{seed}/situation")
    kinds = (*Situation, Mistake.POWER_OFF)
    kind = kinds[seed // SITUATION_EVERY % len(kinds)]
    layouts = [(3, Quorum.MAJORITY), (3, Quorum.MAJORITY), (4, Quorum.MAJORITY), (2, Quorum.TWO_NODE), (2, Quorum.FFSPLIT)]
    if kind is Mistake.POWER_OFF:
        layouts = [(3, Quorum.MAJORITY), (4, Quorum.TIE_BREAKER), (2, Quorum.FFSPLIT), (3, Quorum.LMS)]
    size, quorum = random.choice(layouts)
    nodes = range(1, size + 1)
    slow = quorum not in (Quorum.FFSPLIT, Quorum.LMS) and random.random() < (0.7 if kind is Situation.STARTING else 0.3)
    timers = Timers.TOKEN_30 if slow else random.choice((Timers.DEFAULT, Timers.STANDARD, Timers.FAST))
    cluster = Cluster(
        (1,) * size, _half(random, nodes) if random.random() < 0.5 else (), quorum, random.choice((1, 1, 2)), timers
    )
    may_heal = kind in (Situation.FENCED, Situation.SWITCH_OUTAGE)
    healed = kind is Situation.POWER_OUTAGE or (may_heal and random.random() < 0.6)
    if kind is Mistake.POWER_OFF:
        causes = [Cause(Mistake.ARBITER_STOPPED, tuple(nodes))] * cluster.has_device
        causes += [Cause(kind, (node,)) for node in random.sample(nodes, size - 1)]
    else:
        alone = kind in (Situation.FENCED, Situation.STARTING)
        causes = [Cause(kind, (random.choice(nodes),) if alone else tuple(nodes), healed=healed)]
    layout = Layout(conf=_half(random, nodes))
    return Incident(f"seed-{seed}", cluster, Network(), layout, (), tuple(causes), healed, random.random() < 0.75)


def _first_faults(scenario: Scenario, ring: Ring, count: int) -> list[Fault]:
    """Return the scenario's first ``count`` faults. Repetitions of a fault count as one."""
    repeated: dict[object, list[Fault]] = {}
    for fault in scenario.faults_on(ring):
        repeated.setdefault((fault.kind, fault.nodes), []).append(fault)
    return sorted((fault for each in list(repeated.values())[:count] for fault in each[:REPEATS]), key=lambda fault: fault.at)


def _applies(kind: Mistake, cluster: Cluster, earlier: list[Cause], faults: list[Fault]) -> bool:
    if kind is Mistake.NOT_RELOADED:  # Any node's reload would put the file in force.
        return all(fault.kind is not Kind.RELOAD for fault in faults)
    if kind in (Mistake.DEVICE_STOPPED, Mistake.ARBITER_STOPPED):
        return cluster.has_device
    if kind in (Mistake.CLUSTER_NAME, Mistake.NODE_LIST):  # The arbiter would refuse the node, which is a second fault.
        return not cluster.has_device
    if kind in (Mistake.CONFIG_VERSION, Mistake.CRASH_LOOP):  # The node must be able to join.
        return not earlier
    return kind is not Mistake.TRANSPORT or cluster.links == 1


def healthy(seed: int) -> Incident:
    """A cluster without a fault."""
    random = Random(f"{seed}/healthy")
    odd = dict(LAYOUTS[(seed - 1) % len(LAYOUTS)])
    votes, quorum = odd.pop("votes", (1, 1, 1)), odd.pop("quorum", Quorum.MAJORITY)
    nodes = range(1, len(votes) + 1)
    upstream = odd.pop("upstream", _half(random, nodes) if random.random() < 0.6 else ())
    links = len(odd.get("link_numbers", (0,)))
    cluster = Cluster(
        votes, upstream, quorum, links, Timers.FAST if "totem" not in odd and random.random() < 0.5 else Timers.DEFAULT
    )
    smallest = 1500 if "transport" in odd.get("totem", {}) else 1280  # Only knet discovers the MTU.
    network = Network(replace(Network().cable, mtu=random.choice((smallest, 1500, 1500, 9000))))
    return Incident(f"healthy-{seed}", cluster, network, Layout(conf=_half(random, nodes), **odd))


def _half(random: Random, nodes: range) -> tuple[int, ...]:
    return tuple(node for node in nodes if random.random() < 0.5)
