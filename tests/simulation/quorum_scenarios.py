"""Idle clusters of full nodes on a LAN, for the quorum tests."""

from corosyncsim.network import Conditions
from corosyncsim.plan.faults import IDLE, Fault, Plan
from corosyncsim.plan.options import Options
from corosyncsim.record.journal import Decided

TIMEOUTS = {"token": 1000, "token_coefficient": 0}
SETTLED = 4.0


def outage(kind, *nodes, after=0.0, length=8.0):
    return Fault(SETTLED + after, kind, length, nodes)


def plan(count, *events, seed=1, **options):
    """The faults last until the quiet phase."""
    duration = min(fault.time + fault.duration for fault in events)
    nodes, services = tuple(range(1, count + 1)), Options(groups=1, **options)
    return Plan(seed, nodes, TIMEOUTS, Conditions(delay=0.0005), IDLE, False, events, duration, services)


def quorate_nodes(history):
    """Return the membership of each node whose last decision before the quiet phase was quorate."""
    last = {}
    for process, events in history.services.nodes.items():
        for event in events:
            if isinstance(event, Decided) and event.time < history.quiet.began:
                last[process.node_id] = event
    return {node_id: decided.members for node_id, decided in last.items() if decided.quorate}
