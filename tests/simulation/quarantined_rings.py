"""Simulated rings with a quarantined node, and queries about them."""

from __future__ import annotations

from devtools.simulator.formed import FormedCluster
from devtools.simulator.plans.directed_plans import SHORT_TIMERS
from devtools.simulator.plans.sick_plans import (
    OUTAGE,
)

ROUND = 4.2
"""Seconds in which a lost node is removed."""
HOLDING = SHORT_TIMERS | {"quarantine_hold": 30_000}


def inject(ring, fault, nodes, down=5.0, up=2.0):
    for act, seconds in ((ring.strike, down), (ring.repair, up)):
        for node in nodes:
            act(fault, node)
        ring.cluster.run(seconds)


def members(ring, node=1):
    return ring.ring(node).members


def held(ring, node=1):
    return [status.node for status in ring.ring(node).quarantined(ring.cluster.kernel.now) if status.held]


def holding(nodes=5, fault=OUTAGE, **options):
    """A ring with hold-downs whose highest node has failed twice, and is healthy again."""
    ring = FormedCluster.bare(nodes, HOLDING, **options)
    inject(ring, fault, [nodes])
    inject(ring, fault, [nodes])
    return ring
