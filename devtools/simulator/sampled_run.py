"""Executes a plan on a formed bare ring with votes, and samples the nodes' quarantines for property 31."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from corosyncd.totem.events import Queue
from corosyncd.totem.ring import Ring, State
from corosyncsim.checkers import quarantine
from corosyncsim.cluster import Cluster
from corosyncsim.model.node import Power
from corosyncsim.plan.faults import Plan
from corosyncsim.record.history import History
from corosyncsim.record.standings import Hold, Sample, Standing, Standings
from corosyncsim.run import Report, evaluate
from devtools.simulator.formed import FormedCluster

SAMPLE: Final = 0.25
"""Seconds between two samples."""
SAMPLES_PER_MESSAGE: Final = 8
MESSAGE_SIZE: Final = 1200
"""A size limit harms only a ring that has large messages."""


def execute_sampled(plan: Plan, sink: Callable[[str], object] | None = None, *, frames: bool = True) -> tuple[Report, History]:
    """Run ``plan`` until its nodes are in one ring again. The other arguments are those of ``corosyncsim.run.execute``."""
    formed = FormedCluster.started(Cluster(plan, sink, frames=frames))
    cluster, history = formed.cluster, formed.cluster.recorder.history
    hold_down, repaired = cluster.parameters.quarantine_hold, cluster.kernel.now + plan.duration
    standings = history.standings = Standings(dict(zip(plan.node_ids, plan.votes, strict=True)), hold_down)
    formed.schedule()
    for sample in range(int((plan.duration + hold_down + quarantine.SETTLING) / SAMPLE)):
        cluster.run(SAMPLE)
        running = [node_id for node_id, node in cluster.nodes.items() if node.power is Power.UP]
        turn, skipped = divmod(sample, SAMPLES_PER_MESSAGE)
        if running and not skipped:
            formed.send(running[turn % len(running)], MESSAGE_SIZE, Queue.SAFE)
        now, alive = cluster.kernel.now, [node_id for node_id, node in cluster.nodes.items() if node.core]
        standings.samples.append(Sample(now, {each: _standing(formed.ring(each), each not in running, now) for each in alive}))
        if now > repaired and not cluster.still_apart():
            break
    standings.still_apart = tuple(cluster.still_apart())
    report = evaluate(cluster, formed.injector, tuple(quarantine.check(history)))
    return replace(report, properties=report.properties | {quarantine.PROPERTY.number}), history


def _standing(ring: Ring, paused: bool, now: float) -> Standing:
    stays = ring._state.protections._quarantine.stays()
    held = [status for status in ring.quarantined(now) if status.held and status.node != ring.node_id]
    holds = {status.node: Hold(status.hold, stays[status.node].adopted) for status in held}
    return Standing(ring.ring_id, ring.members, ring.state is State.OPERATIONAL, paused, holds)
