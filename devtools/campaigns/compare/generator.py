"""Draws a scenario from a seed. Durations and gaps cluster around the cluster's timers, where implementations differ.

Corosync takes longer than corosyncd to leave the ring and exit after SIGTERM, and the order of events can decide a scenario. A
restart's downtime therefore counts from the signal, and the next fault waits until either daemon has left.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from random import Random
from typing import Final, TypeVar

from devtools.campaigns.chaos.plan import ENGINES
from devtools.campaigns.compare import ordeals
from devtools.campaigns.compare.scenario import (
    DEGRADES,
    ENDS_DAEMON,
    INTERRUPTS,
    PROMISED_SECONDS,
    Cluster,
    Load,
    Network,
    Quorum,
    Scenario,
    Timers,
)
from devtools.campaigns.plan import Fault, Kind
from devtools.lab.shaping import Cable

T = TypeVar("T")

# Each table maps a choice to its weight.
QUORUMS: Final = {
    Quorum.MAJORITY: 5,
    Quorum.WEIGHTS: 2,
    Quorum.TWO_NODE: 2,
    Quorum.TIE_BREAKER: 3,
    Quorum.LAST_MAN_STANDING: 2,
    Quorum.FFSPLIT: 3,
    Quorum.LMS: 2,
}
SIZES: Final = {
    Quorum.MAJORITY: {2: 1, 3: 8, 4: 2, 5: 5, 6: 1, 7: 1},
    Quorum.WEIGHTS: {2: 1, 3: 3, 4: 3, 5: 1},
    Quorum.TWO_NODE: {2: 1},
    Quorum.TIE_BREAKER: {2: 3, 4: 5, 6: 1},
    Quorum.LAST_MAN_STANDING: {3: 3, 4: 3, 5: 2},
    Quorum.FFSPLIT: {2: 4, 4: 1},
    Quorum.LMS: {2: 2, 3: 2},
}
TIMERS: Final = {Timers.FAST: 2, Timers.DEFAULT: 1, Timers.STANDARD: 1}
KINDS: Final = {
    Kind.SPLIT: 6,
    Kind.UNPLUG: 5,
    Kind.ONE_WAY: 1,
    Kind.CUT_INBOUND: 1,
    Kind.REJECT_ALL: 1,
    Kind.KILL_NODE: 5,
    Kind.PAUSE_NODE: 5,
    Kind.KILL_ENGINE: 3,
    Kind.RESTART_NODE: 2,
    Kind.RELOAD: 2,
    Kind.CUT_LINK: 4,
}
REPEATABLE: Final = frozenset({Kind.SPLIT, Kind.ONE_WAY, Kind.CUT_LINK})
"""Fault kinds that may hit a node twice. The others need an unaffected node, so that they apply on every ring."""
FLAPPING: Final = frozenset({Kind.SPLIT, Kind.UNPLUG, Kind.CUT_LINK})
WIRE_BYTES_PER_SECOND: Final = 12e6
"""The most that a load offers, summed over its receivers: it should saturate slow links, not the host's CPUs."""
VISIT_MBIT: Final = 17 * 65536 * 8 / 1e6
"""The most that Corosync sends to each peer in one token visit: ``max_messages`` full frames."""
MESSAGES_PER_SECOND: Final = 60
DEVICE_SECONDS: Final = 12.0
"""Time for corosync-qnetd to drop a silent client."""
LEAVE_SECONDS: Final = 0.5
"""Time for any daemon to leave the ring after SIGTERM. An earlier fault would precede the leave on some rings only."""
SICK_SEEDS: Final = range(1000, 2000)
"""The seeds that generate scenarios with one sick node."""
SICKNESSES: Final = {Kind.UNPLUG: 3, Kind.PAUSE_NODE: 3, Kind.KILL_NODE: 2, Kind.BLACKHOLE: 2, Kind.LOSSY_NODE: 2}
SICK_SECONDS: Final = 60.0
ORDEAL_EVERY: Final = 4
SAMPLE_EVERY: Final = 23
"""Multiples of this seed run without overrides. It is prime, so that the sample includes ordeals."""


def draw(seed: int) -> Scenario:
    """Generate the comparison's scenario for a seed."""
    is_ordeal = seed % ORDEAL_EVERY == 0 and seed not in SICK_SEEDS
    scenario = ordeals.draw(seed, seed // ORDEAL_EVERY - 1) if is_ordeal else at_random(seed)
    return replace(scenario, overrides=seed % SAMPLE_EVERY != 0)


def at_random(seed: int) -> Scenario:
    """Draw every part of a scenario. Each has its own random stream, so a change to one table does not affect the others."""
    if seed in SICK_SEEDS:
        return _sick_scenario(seed)
    cluster = _cluster(Random(f"{seed}/cluster"))
    network = _network(Random(f"{seed}/network"), cluster)
    load = _load(Random(f"{seed}/load"), cluster, network)
    faults = _faults(Random(f"{seed}/faults"), cluster, _measured_seconds(cluster, network) if load.senders else 1.0)
    return Scenario(seed, cluster, network, load, tuple(sorted(faults, key=lambda fault: fault.at)))


def _pick(random: Random, weights: Mapping[T, int]) -> T:
    return random.choices(list(weights), list(weights.values()))[0]


def _some(random: Random, nodes: range, most: int) -> tuple[int, ...]:
    return tuple(sorted(random.sample(nodes, random.randint(1, most))))


def _cluster(random: Random) -> Cluster:
    quorum = _pick(random, QUORUMS)
    size = _pick(random, SIZES[quorum])
    votes = tuple(random.randint(1, 3) if quorum is Quorum.WEIGHTS else 1 for _ in range(size))
    upstream = _some(random, range(1, size + 1), size - 1)
    return Cluster(votes, upstream, quorum, links=_pick(random, {1: 2, 2: 1}), timers=_pick(random, TIMERS))


def _network(random: Random, cluster: Cluster) -> Network:
    # On a slow link, one token visit takes a good part of the token timeout. Any slower, and no implementation works.
    visit_seconds = random.uniform(0.25, 0.55) * cluster.token_seconds
    slow = max(5, round(VISIT_MBIT * (len(cluster.nodes) - 1) / visit_seconds))
    mbit = _pick(random, {slow: 3, 100: 2, 1000: 6})
    queue = _pick(random, {256: 1, 1000: 2, 10_000: 3})
    mtu = _pick(random, {1280: 1, 1500: 6, 9000: 1})
    if random.random() < 0.6:
        return Network(Cable(mbit, queue, mtu))
    delay = _pick(random, {1: 1, 5: 1, 10: 2, 25: 1})
    jitter = delay * _pick(random, {0.0: 2, 0.2: 1, 0.8: 1})
    loss = _pick(random, {0.0: 2, 0.1: 3, 0.3: 1, 1.0: 1})
    return Network(Cable(mbit, queue, mtu, delay, jitter, loss), _some(random, cluster.nodes, len(cluster.nodes) // 2))


def _measured_seconds(cluster: Cluster, network: Network) -> float:
    """How long the load runs before the first fault. On a slow link, bursts need several long rotations to build up."""
    return max(6, round(3.5 * cluster.token_seconds)) if network.cable.mbit < 100 else 6


def _load(random: Random, cluster: Cluster, network: Network) -> Load:
    probe_seconds = _pick(random, {0.5: 2, 1.0: 1})
    # Load is most revealing when the network is the bottleneck.
    if random.random() > (0.8 if network.distant or network.cable.mbit < 100 else 0.25):
        return Load(probe_seconds)
    senders = (random.choice(cluster.nodes),) if random.random() < 0.7 else tuple(cluster.nodes)
    size = _pick(random, {200: 1, 8000: 1, 100_000: 2, 1_000_000: 3})
    rate = min(MESSAGES_PER_SECOND, WIRE_BYTES_PER_SECOND / (len(cluster.nodes) - 1) / size) / len(senders)
    window = min(100, 8_000_000 // size // len(senders))
    seconds = _measured_seconds(cluster, network) + random.choice((0, 2))
    return Load(probe_seconds, senders, size, rate, window, seconds, alone=len(senders) == 1 and random.random() < 0.7)


def _faults(random: Random, cluster: Cluster, at: float) -> Iterator[Fault]:
    unstruck = random.sample(cluster.nodes, len(cluster.nodes))
    kind = None
    for _ in range(_pick(random, {1: 3, 2: 5, 3: 2})):
        # Daemons handle a peer's exit and its silence in different code paths, so prefer mixing the two.
        contrast = ENDS_DAEMON if kind in INTERRUPTS else INTERRUPTS if kind in ENDS_DAEMON else frozenset()
        possible = {
            other: weight * (3 if other in contrast else 1)
            for other, weight in KINDS.items()
            if (unstruck or other in REPEATABLE) and (cluster.links > 1 or other is not Kind.CUT_LINK)
        }
        kind = _pick(random, possible)
        nodes = _targets(random, cluster, kind) if kind in REPEATABLE else (unstruck.pop(),)
        unstruck.sort(key=lambda node: node not in nodes)  # The next fault prefers another node.
        detail: int | str = random.choice(ENGINES) if kind is Kind.KILL_ENGINE else 1000 if kind is Kind.CUT_LINK else 0
        link = _pick(random, {0: 3, 1: 1}) if kind is Kind.CUT_LINK else None
        if kind in FLAPPING and random.random() < 0.12:
            down, up = (random.uniform(0.3, 0.6 * cluster.token_seconds) for _ in range(2))
            yield from (Fault(at + turn * (down + up + 0.5), kind, nodes, down, detail, link) for turn in range(3))
        else:
            yield Fault(at, kind, nodes, _duration(random, cluster, kind), detail, link)
        close = random.random() < 0.75
        gap = cluster.token_seconds * random.random() ** 2 if close else random.uniform(1, 1.5) * cluster.eviction_seconds
        at += max(gap, LEAVE_SECONDS) if kind is Kind.RESTART_NODE else gap


def _sick_scenario(seed: int) -> Scenario:
    random = Random(f"{seed}/sickness")
    # Take the larger of two clusters: a two-node cluster rarely has a majority without its sick node.
    cluster = max(_cluster(random), _cluster(random), key=lambda cluster: len(cluster.nodes))
    sick, other = random.sample(cluster.nodes, 2)
    faults = list(_sickness(random, cluster, sick))
    ends = faults[-1].at + faults[-1].seconds
    load = Load(senders=(other,), size=8000, rate=1, window=10, seconds=ends) if faults[0].kind is Kind.BLACKHOLE else Load()
    if random.random() < 0.35:
        # Another node fails late, so that the rest may need the sick node's vote.
        kind = _pick(random, {Kind.KILL_NODE: 1, Kind.UNPLUG: 1})
        faults.append(Fault(ends * random.uniform(0.7, 1), kind, (other,), 3 * cluster.eviction_seconds + DEVICE_SECONDS))
    return Scenario(seed, cluster, Network(), load, tuple(sorted(faults, key=lambda fault: fault.at)))


def _sickness(random: Random, cluster: Cluster, node: int) -> Iterator[Fault]:
    kind = _pick(random, SICKNESSES)
    if kind in DEGRADES:
        yield Fault(1.0, kind, (node,), SICK_SECONDS, 1000 if kind is Kind.BLACKHOLE else random.choice((300, 600, 800)))
        return
    # The node survives the shorter outages as a member, and is evicted in the longer ones.
    down = cluster.eviction_seconds * random.choice((random.uniform(0.3, 0.9), random.uniform(1.2, 1.8)))
    period = down + random.uniform(5, 12) if kind is Kind.KILL_NODE else down + random.uniform(2, 12)
    yield from (Fault(1 + turn * period, kind, (node,), down) for turn in range(max(3, round(SICK_SECONDS / period))))


def _targets(random: Random, cluster: Cluster, kind: Kind) -> tuple[int, ...]:
    if kind is Kind.ONE_WAY:
        return tuple(random.sample(cluster.nodes, 2))
    if kind is Kind.CUT_LINK and random.random() < 0.5:
        return tuple(cluster.nodes)
    half = len(cluster.nodes) // 2
    return tuple(sorted(random.sample(cluster.nodes, random.choice((1, half)))))


def _duration(random: Random, cluster: Cluster, kind: Kind) -> float:
    """Return a duration that is either long enough to evict the node, or just below one of the timeouts."""
    if kind is Kind.RELOAD:
        return 0.0
    if random.random() < (0.4 if kind is Kind.UNPLUG else 0.65):
        return cluster.eviction_seconds + cluster.token_seconds + random.uniform(1, 2) + DEVICE_SECONDS * cluster.has_device
    if kind in ENDS_DAEMON:
        return random.uniform(0.2, cluster.token_seconds)
    limit = _pick(random, {0.7: 1, PROMISED_SECONDS: 4, cluster.token_seconds: 1, cluster.eviction_seconds: 2})
    return limit * (1 - 0.5 * random.random() ** 2)
