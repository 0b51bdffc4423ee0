"""Plans, clusters and observations that the simulation tests share."""

from __future__ import annotations

from functools import partial

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.cluster import Cluster
from corosyncsim.model.node import MakeCore
from corosyncsim.model.ring_user import RingCore
from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Load, Plan
from corosyncsim.record.history import Installed
from corosyncsim.run import Report

NODES = (1, 2, 3)
IDLE = Load(pause=1e6, burst=1, large=0.0, largest=1000, answers=0.0)
BUSY = Load(pause=0.1, burst=3, large=0.0, largest=1000, answers=0.0)
LIGHT = Load(pause=1.0, burst=3, large=0.0, largest=20_000, answers=0.0)
SHORT_TIMEOUTS = {"token": 200, "token_coefficient": 1, "join": 50, "consensus": 240, "merge": 200}
TOKEN = 3.65
"""The default token timeout for three nodes, in seconds."""
SETTLED = 1.0
"""Seconds for a newly formed ring to settle."""


def plan(
    *events: Fault,
    seed: int = 1,
    load: Load = IDLE,
    duration: float = 0.0,
    nodes: tuple[int, ...] = NODES,
    conditions: Conditions | None = None,
    **settings: int,
) -> Plan:
    """Return a plan on a LAN. ``settings`` override the default totem timeouts."""
    return Plan(
        seed, nodes, settings, conditions or Conditions(delay=0.0002), load, barrier=True, faults=events, duration=duration
    )


def suspecting(seed: int) -> Plan:
    """Return a plan with faults that could trigger a premature eviction.

    They are a one-way firewall, a rebuilt socket, a pair separated twice, a node paused past its consensus timeout, and a
    rejecting firewall during the gather that follows a silent host failure.
    """
    events = (
        Fault(2.0, faults.REJECT, 0.6, (2, 1), faults.ONE_DIRECTION),
        Fault(3.0, faults.REBUILD, 0.15, (3,)),
        Fault(4.0, faults.REJECT, 0.5, (2, 3)),
        Fault(9.0, faults.REJECT, 0.5, (2, 3)),
        Fault(14.0, faults.ISOLATE, 10.5, (2,)),
        Fault(14.0 + TOKEN + 1.0, faults.PAUSE, 5.0, (2,)),
        Fault(36.0, faults.HOST_DOWN, 12.0, (1,)),
        Fault(36.5 + TOKEN, faults.REJECT, 5.0, (2, 3)),
    )
    return plan(*events, seed=seed, duration=48.0)


def formed(cluster_plan: Plan) -> Cluster:
    """Return a cluster that has settled into one ring, with its clients running.

    Each node has a vote, because stall recovery and the quarantine evict nobody from a ring without votes.
    """
    votes = dict.fromkeys(cluster_plan.node_ids, 1)
    needed = len(votes) // 2 + 1

    def voting(make: MakeCore, node_id: int, stored_sequence: int, now: float) -> RingCore:
        core = make(node_id, stored_sequence, now)
        core.set_majority(votes, needed, now, fewest=needed, quorate=True)
        return core

    cluster = Cluster(cluster_plan, adapt=lambda make: partial(voting, make))
    cluster.start()
    cluster.programs.start()
    assert cluster.run_until(lambda: not cluster.still_apart(), 5 * TOKEN)
    cluster.run(SETTLED + cluster.kernel.random.random())
    return cluster


def configurations(cluster: Cluster, node_id: int) -> list[tuple[int, ...]]:
    """Return the members of every regular configuration that the node's current incarnation installed."""
    events = cluster.recorder.history.events[cluster.nodes[node_id].process]
    return [tuple(sorted(e.members)) for e in events if isinstance(e, Installed) and e.kind is ConfigurationKind.REGULAR]


def found(report: Report) -> set[int]:
    """Return the numbers of the violated properties."""
    return {violation.number for violation in report.violations}
