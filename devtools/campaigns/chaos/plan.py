"""Generates the schedule of faults from a seed, before anything runs.

Times are seconds from the start of the round. A seed always yields the same plan, but the daemons' behaviour depends on the
machine. A fault whose target is already down is skipped and counted.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import Final

from devtools.campaigns.plan import Fault, Kind

WEIGHTS: Final = {
    Kind.KILL_NODE: 4,
    Kind.RESTART_NODE: 4,
    Kind.PAUSE_NODE: 5,
    Kind.KILL_ENGINE: 5,
    Kind.PAUSE_ENGINE: 2,
    Kind.KILL_FORK_SERVER: 1,
    Kind.PARTITION: 5,
    Kind.UNPLUG: 3,
    Kind.ONE_WAY: 2,
    Kind.NOT_TRANSITIVE: 2,
    Kind.REJECT: 2,
    Kind.REJECT_ALL: 2,
    Kind.CUT_INBOUND: 1,
    Kind.CUT_OUTBOUND: 1,
    Kind.LOSS: 4,
    Kind.KILL_PROGRAM: 5,
    Kind.PAUSE_PROGRAM: 3,
    Kind.END_PROGRAM: 3,
    Kind.CUT_LINK: 5,
    Kind.LOSSY_LINK: 4,
}
"""The relative frequency of each kind, before per-round reweighting."""
COROSYNCD_ONLY: Final = frozenset({Kind.KILL_ENGINE, Kind.PAUSE_ENGINE, Kind.KILL_FORK_SERVER})
"""Faults of processes that upstream nodes do not have."""
ONE_OF_SEVERAL_LINKS: Final = frozenset({Kind.CUT_LINK, Kind.LOSSY_LINK})
"""Faults that need redundant links. With one link, other kinds have the same effect."""
DURATIONS: Final = {
    Kind.KILL_NODE: (0.2, 8.0),
    Kind.RESTART_NODE: (0.0, 4.0),
    Kind.PAUSE_NODE: (0.05, 6.0),
    Kind.PAUSE_ENGINE: (0.05, 6.0),
    Kind.PARTITION: (0.5, 15.0),
    Kind.UNPLUG: (0.2, 10.0),
    Kind.ONE_WAY: (0.5, 8.0),
    Kind.NOT_TRANSITIVE: (0.5, 8.0),
    Kind.REJECT: (0.5, 6.0),
    Kind.REJECT_ALL: (0.2, 8.0),
    Kind.CUT_INBOUND: (0.5, 8.0),
    Kind.CUT_OUTBOUND: (0.5, 8.0),
    Kind.LOSS: (1.0, 12.0),
    Kind.CUT_LINK: (0.5, 15.0),
    Kind.LOSSY_LINK: (1.0, 15.0),
    Kind.PAUSE_PROGRAM: (0.1, 6.0),
}
"""Minimum and maximum duration in seconds. Kinds without an entry are instantaneous."""
ENGINES: Final = ("cmap", "cfg", "cpg", "quorum", "votequorum")
LOSS_PERMILLE: Final = (10, 300)
MEAN_GAP_SECONDS: Final = 2.5
"""Mean time between the starts of consecutive faults."""
FAULTS_LIMIT: Final = 1000
"""Maximum number of faults in a round."""
ISOLATIONS: Final = (Kind.REJECT_ALL, Kind.PAUSE_NODE, Kind.CUT_INBOUND, Kind.CUT_OUTBOUND)
ISOLATION_SECONDS: Final = 4.5
"""Long enough for the majority to continue and for stale replies to show."""
ISOLATION_PERIOD: Final = 7.0


def isolations(seed: int, nodes: Sequence[int]) -> list[Fault]:
    """Return one fault for each way of isolating a live node, in sequence. A short random run could miss them."""
    random = Random(f"{seed}/isolations")
    return [
        Fault((index + 1) * ISOLATION_PERIOD - ISOLATION_SECONDS, kind, (random.choice(nodes),), ISOLATION_SECONDS)
        for index, kind in enumerate(ISOLATIONS)
    ]


def draw(
    seed: int, number: int, corosyncd: Sequence[int], upstream: Sequence[int], seconds: float, links: int = 1
) -> list[Fault]:
    """Generate a round's faults. Each round favours some kinds and omits others (swarm testing)."""
    random = Random(f"{seed}/{number}")
    possible = {
        kind: weight
        for kind, weight in WEIGHTS.items()
        if (corosyncd or kind not in COROSYNCD_ONLY) and (links > 1 or kind not in ONE_OF_SEVERAL_LINKS)
    }
    weights = {kind: weight * random.choice((0, 1, 1, 1, 3)) for kind, weight in possible.items()}
    if not any(weights.values()):
        weights = possible
    pace = random.uniform(0.5, 2.0)
    faults: list[Fault] = []
    at = 0.0
    while len(faults) < FAULTS_LIMIT:
        at += random.expovariate(1 / (MEAN_GAP_SECONDS * pace))
        if at >= seconds:
            break
        (kind,) = random.choices(list(weights), list(weights.values()))
        faults.append(_fault(random, at, kind, tuple(corosyncd), (*corosyncd, *upstream), links))
    return faults


def _fault(random: Random, at: float, kind: Kind, corosyncd: tuple[int, ...], everybody: tuple[int, ...], links: int) -> Fault:
    nodes: tuple[int, ...] = (random.choice(corosyncd if kind in COROSYNCD_ONLY else everybody),)
    detail: int | str = 0
    link = None
    match kind:
        case Kind.KILL_ENGINE | Kind.PAUSE_ENGINE:
            detail = random.choice(ENGINES)
        case Kind.PARTITION:
            nodes = tuple(sorted(random.sample(everybody, random.randint(1, len(everybody) - 1))))
        case Kind.ONE_WAY | Kind.NOT_TRANSITIVE | Kind.REJECT:
            nodes = tuple(random.sample(everybody, 2))
        case Kind.LOSS:
            detail = random.randint(*LOSS_PERMILLE)
            if random.random() < 0.3:
                nodes = everybody
        case Kind.CUT_LINK | Kind.LOSSY_LINK:
            link = random.randrange(links)
            detail = 1000 if kind is Kind.CUT_LINK else random.randint(*LOSS_PERMILLE)
            if random.random() < 0.5:
                nodes = everybody
        case Kind.KILL_PROGRAM | Kind.PAUSE_PROGRAM | Kind.END_PROGRAM:
            detail = random.choice(("c", "python"))
    least, most = DURATIONS.get(kind, (0.0, 0.0))
    # Skew towards short durations: a pause of 100 ms exercises different code from one of 5 s.
    seconds = least + (most - least) * random.random() ** 2
    return Fault(at, kind, nodes, seconds, detail, link)
