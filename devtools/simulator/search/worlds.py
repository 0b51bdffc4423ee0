"""Generates worlds: an ordinary cluster with the timers that users have, an imperfect network, and a few faults."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Final, NamedTuple

from corosyncd.config.ring_parameters import derive
from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import IDLE, Fault, Plan
from corosyncsim.plan.options import KnetOptions, Options
from devtools.simulator.plans.directed_plans import LAN
from devtools.simulator.plans.sick_plans import KINDS, paced, sickness
from devtools.simulator.search.probed import Probes

SIZES: Final = (2, 2, 3, 3, 3, 3, 3, 3, 4, 4, 4, 4, 5, 5, 6)
TRANSPORTS: Final = (*("knet",) * 8, "udp", "udpu")
_PROFILE: Final = {"token_coefficient": 0, "token_retransmits_before_loss_const": 10}
TIMERS: Final[tuple[dict[str, int], ...]] = (
    *({},) * 8,
    *({"token_coefficient": 125},) * 4,  # Proxmox VE
    *({**_PROFILE, "token": 3650},) * 6,
)
LONG_TIMERS: Final = ({"token": 10_000}, {**_PROFILE, "token": 30_000})
"""These make a run several times longer, so only clusters of up to three nodes have them."""
MESSAGE_SIZES: Final = (100, 100, 500, 500, 4000, 4000, 20_000)
HOST_FAULTS: Final = (faults.MACHINE_PAUSE, faults.CRASH, faults.HOST_DOWN, faults.LEAVE)
ROUNDS: Final = 5
"""How long the faults last, as a multiple of ``token`` plus ``consensus``."""
PROBES_PER_ROUND: Final = 8
LATE_ROUNDS: Final = (1.5, 3.0)
"""When a fault follows the first eviction, as multiples of ``token`` plus ``consensus``."""


class World(NamedTuple):
    """A plan with services, whose times count from the start of the measurement, and its clients' messages."""

    plan: Plan
    probes: Probes

    @property
    def timeouts(self) -> float:
        """The token timeout plus the consensus timeout, in seconds."""
        parameters = derive(self.plan.timeouts, len(self.plan.node_ids))
        return parameters.token + parameters.consensus

    def with_plan(self, **changes: object) -> World:
        """Return a copy with these fields of the plan replaced."""
        return self._replace(plan=replace(self.plan, **changes))  # type: ignore[arg-type]


def draw_world(seed: int) -> World:
    """Generate the world for ``seed``."""
    random = Random(f"world {seed}")
    nodes = tuple(range(1, random.choice(SIZES) + 1))
    transport, options = random.choice(TRANSPORTS), _quorum(random, len(nodes))
    knet = KnetOptions(links=random.choice((1, 1, 2))) if transport == "knet" else None
    settings = _settings(random.choice(TIMERS + LONG_TIMERS * (len(nodes) <= 3)), len(nodes)) | (
        {"fast_failover": 0} if options.device else {}
    )
    plan = Plan(
        seed, nodes, settings, _network(random, nodes), IDLE, True, (), 0.0, options, knet=knet, multicast=transport == "udp"
    )
    timeouts = World(plan, Probes()).timeouts
    first = random.choice(nodes)
    schedule = [_fault(random, plan, first, timeouts)]
    congested = schedule[0].kind == faults.DELAY and random.random() < 0.6  # A queue that delays packets also overflows.
    if congested or random.random() < 0.35:
        node = random.choice((first, random.choice(nodes)))  # Faults often share a cause, and so a node.
        second = sickness(random, plan, first, faults.LOSS) if congested else _fault(random, plan, node, timeouts)
        schedule.append(replace(second, time=round(random.uniform(0.0, 1.0) ** 2 * 2 * timeouts, 1)))
    probes = Probes(random.choice(MESSAGE_SIZES), round(timeouts / PROBES_PER_ROUND, 1))
    if len(schedule) == 1 and len(nodes) > 2 and random.random() < 0.25:
        late = _fault(random, plan, random.choice([node for node in nodes if node != first]), timeouts)
        schedule.append(replace(late, time=round(random.uniform(*LATE_ROUNDS) * timeouts, 1)))
    conditions = replace(plan.conditions, arp=random.random() < 0.5)
    schedule = [each for fault in schedule for each in _as_in_the_field(random, fault, conditions)]
    return World(replace(plan, conditions=conditions, faults=tuple(schedule), duration=round(ROUNDS * timeouts)), probes)


def _as_in_the_field(random: Random, fault: Fault, conditions: Conditions) -> list[Fault]:
    """Vary a fault as it occurs on real hosts, and return it with its side effects.

    Light loss is the commonest kind. A snapshot's pauses last a few seconds whatever the timers, and the hypervisor may drop
    the guest's packets meanwhile. An outage may or may not take the carrier with it.
    """
    if fault.kind == faults.LOSS and random.random() < 0.15:
        return [replace(fault, number=random.randint(2, 10))]
    if fault.kind not in (faults.ISOLATE, faults.MACHINE_PAUSE):
        return [fault]
    if fault.every and random.random() < 0.3:
        down = round(random.uniform(0.4, 4.0), 1)
        fault = replace(fault, duration=down, every=round(down * random.uniform(2.0, 4.0), 1))
    if fault.kind == faults.MACHINE_PAUSE:
        return [fault, replace(fault, kind=faults.ISOLATE)] if random.random() < 0.6 else [fault]
    return [replace(fault, number=faults.NO_CARRIER) if conditions.arp and random.random() < 0.6 else fault]


def _settings(timers: dict[str, int], count: int) -> dict[str, int]:
    """Spell out the timeouts, as a scenario file does, so that they stay when a node is removed."""
    token = derive(timers, count).published["token"]
    return timers | {"token": token, "token_coefficient": 1, "join": 50, "consensus": int(1.2 * token), "merge": 200}


def _quorum(random: Random, count: int) -> Options:
    if count == 2:
        return random.choice((Options(two_node=True), Options(device="ffsplit")))
    if count % 2 == 0 and random.random() < 0.25:
        return Options(device="ffsplit")
    heavy = random.randrange(count) if random.random() < 0.15 else None
    return Options() if heavy is None else Options(votes=tuple(1 + (place == heavy) for place in range(count)))


def _network(random: Random, nodes: tuple[int, ...]) -> Conditions:
    conditions = replace(
        LAN,
        jitter=random.choice((0.2, 0.2, 2.0)),
        tail_probability=random.choice((0.0, 0.0, 0.02)),
        loss=random.choice((0.0, 0.0, 0.0, 0.001, 0.005, 0.02)),
        rate=random.choice((0.0, 0.0, 1e9, 1e8, 2e7)),
    )
    layout = random.choice(("lan", "lan", "lan", "sites", "sites", "wan"))
    if layout == "sites":
        far = tuple(sorted(random.sample(nodes, len(nodes) // 2)))
        return replace(conditions, far=far, distance=random.choice((0.001, 0.003, 0.01)))
    return replace(conditions, delay=random.choice((0.005, 0.015))) if layout == "wan" else conditions


def _fault(random: Random, plan: Plan, node: int, timeouts: float) -> Fault:
    kinds = (*KINDS, *KINDS, *HOST_FAULTS, *(faults.MULTICAST_OUTAGE,) * 12 * plan.multicast)
    kind = random.choice(kinds)
    if kind not in HOST_FAULTS:
        return sickness(random, plan, node, kind)
    return paced(random, Fault(0.0, kind, 0.0, (node,)), timeouts, recurs=0.5 if kind == faults.MACHINE_PAUSE else 0.0)
