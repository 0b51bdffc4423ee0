"""Faults that random draws rarely combine, and in which a daemon's own constants could override the operator's timeouts.

Each function yields the faults of one node, ``sick``. Some also stop an ``other`` node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random
from typing import Final

from devtools.campaigns.compare.scenario import Cluster, Load, Network, Quorum, Scenario, Timers
from devtools.campaigns.plan import Fault, Kind

Ordeal = Callable[[Random, Cluster, int, int], Iterator[Fault]]

BEGINS: Final = 1.0
SYNC_TIMEOUT_SECONDS: Final = 30.0
"""The default of ``quorum.device.sync_timeout``."""


def repeated_pauses(random: Random, cluster: Cluster, sick: int, _other: int) -> Iterator[Fault]:
    """Each pause loses the token, but ends well before the consensus timeout."""
    seconds = cluster.token_seconds + random.uniform(0.8, 1.2)
    # Corosync needs half a token timeout to use its links again. With a shorter gap, it would see one long pause.
    period = seconds + max(6, 0.6 * cluster.token_seconds) + random.uniform(0, 2)
    for turn in range(2 if seconds > 10 else 4):
        yield Fault(BEGINS + turn * period, Kind.PAUSE_NODE, (sick,), seconds)


def repeated_outages(random: Random, cluster: Cluster, sick: int, _other: int) -> Iterator[Fault]:
    """The timeouts drop the node twice, and it is a member in between."""
    kind = random.choice((Kind.SPLIT, Kind.PAUSE_NODE, Kind.UNPLUG))
    seconds = cluster.eviction_seconds + random.uniform(1.5, 2.5)
    for at in (BEGINS, BEGINS + seconds + random.uniform(12, 16)):
        yield Fault(at, kind, (sick,), seconds)


def needed_vote(random: Random, cluster: Cluster, sick: int, other: int) -> Iterator[Fault]:
    """After two outages, the node pauses for less than the token timeout just as another one leaves."""
    first, second = repeated_outages(random, cluster, sick, other)
    at = second.at + second.seconds + 10
    yield from (first, second)
    yield Fault(at, Kind.RESTART_NODE, (other,), cluster.eviction_seconds + 2)
    yield Fault(at, Kind.PAUSE_NODE, (sick,), cluster.token_seconds * random.uniform(0.45, 0.6))


def starvation(random: Random, cluster: Cluster, sick: int, _other: int) -> Iterator[Fault]:
    """The node gets little CPU time, but never waits long enough to lose the token."""
    longest = round(cluster.token_seconds * random.uniform(0.38, 0.45), 2)
    yield Fault(BEGINS, Kind.STARVE_NODE, (sick,), max(30, 6 * cluster.token_seconds), longest)


def hung_device(random: Random, _cluster: Cluster, sick: int, other: int) -> Iterator[Fault]:
    """The ring changes while corosync-qdevice hangs, for so long that only ``sync_timeout`` ends the wait for it."""
    seconds = SYNC_TIMEOUT_SECONDS + random.uniform(14, 18)
    yield Fault(BEGINS, Kind.PAUSE_DEVICE, (sick,), seconds)
    yield Fault(BEGINS + random.uniform(0.2, 1), Kind.RESTART_NODE, (other,), seconds + 5)


def long_outage(random: Random, cluster: Cluster, sick: int, _other: int) -> Iterator[Fault]:
    """The timeouts drop the node once."""
    yield Fault(BEGINS, random.choice((Kind.SPLIT, Kind.PAUSE_NODE)), (sick,), cluster.eviction_seconds + random.uniform(3, 5))


ORDEALS: Final[tuple[tuple[Ordeal, int, Timers], ...]] = (
    (repeated_pauses, 3, Timers.TOKEN_30),
    (long_outage, 3, Timers.TOKEN_30),
    (repeated_pauses, 3, Timers.TOKEN_10),
    (repeated_outages, 3, Timers.DEFAULT),
    (starvation, 3, Timers.DEFAULT),
    (hung_device, 3, Timers.FAST),
    (needed_vote, 3, Timers.DEFAULT),
    (repeated_outages, 3, Timers.TOKEN_10),
    (hung_device, 2, Timers.FAST),
    (repeated_pauses, 5, Timers.DEFAULT),
    (starvation, 3, Timers.TOKEN_10),
    (repeated_pauses, 3, Timers.STANDARD),
    (needed_vote, 3, Timers.STANDARD),
    (repeated_outages, 5, Timers.FAST),
    (starvation, 4, Timers.STANDARD),
)
"""Each with its cluster size and timers. They take turns, so that a short campaign has them all; the longest come first."""


def draw(seed: int, turn: int) -> Scenario:
    """Generate a scenario from the entry of ``ORDEALS`` whose turn it is."""
    random = Random(f"{seed}/ordeal")
    ordeal, size, timers = ORDEALS[turn % len(ORDEALS)]
    nodes = range(1, size + 1)
    upstream = tuple(sorted(random.sample(nodes, random.randint(1, size - 1))))
    cluster = Cluster((1,) * size, upstream, Quorum.LMS if ordeal is hung_device else Quorum.MAJORITY, timers=timers)
    sick, other = random.sample(nodes, 2)
    return Scenario(seed, cluster, Network(), Load(), tuple(ordeal(random, cluster, sick, other)))
