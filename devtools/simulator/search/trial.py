"""Runs one history of a world, as corosyncd or as the model of Corosync."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from random import Random
from typing import Final, NamedTuple

from corosyncsim.checkers import Violation, spare_node
from corosyncsim.cluster import Cluster
from devtools.simulator.search.false_evictions import check_light_loss
from devtools.simulator.search.impact import Impact, healthy_nodes, impact_of
from devtools.simulator.search.probed import ProbedCluster
from devtools.simulator.search.silence import SilenceWatch
from devtools.simulator.search.worlds import World

RETURN_ROUNDS: Final = 4
"""How long to wait for one ring after the repair, as a multiple of ``token`` plus ``consensus``."""
CALM_PROBES: Final = 2
"""The number of probes before the faults, over which the usual rate of datagrams is measured."""


class Variant(NamedTuple):
    """The daemon that all nodes run."""

    settings: Mapping[str, int]
    """Changes to the world's totem section."""
    old_libknet: bool = False
    """Whether data from an unreachable host is discarded, as in libknet before 1.27. No setting of corosyncd does that."""


DEFAULTS: Final = Variant({})
NO_EXTENSIONS: Final = Variant({"extensions": 0})
BASELINE: Final = NO_EXTENSIONS._replace(old_libknet=True)
"""The model of Corosync 3.1.7 with libknet 1.25. docs/internals/verification.md says how close it is."""


class Trial(NamedTuple):
    """The outcome of one run."""

    impact: Impact
    missed: tuple[Violation, ...]
    """The violations of the fixed goals."""
    simulated: float
    evicted: tuple[tuple[float, int], ...] = ()
    """The time and the node of each eviction."""


def run_trial(world: World, variant: Variant, seed: int, prepare: Callable[[Cluster], None] = lambda cluster: None) -> Trial:
    """Form the world's cluster, strike it, and repair it. ``prepare`` can modify the cluster before it starts."""
    cluster = cluster_for(world, variant, seed)
    prepare(cluster)
    return measure(world, cluster)


def cluster_for(
    world: World, variant: Variant, seed: int, sink: Callable[[str], object] | None = None, *, frames: bool = False
) -> Cluster:
    """Return the cluster for a run. Only a trace of ``frames`` needs the packets to be recorded, which is slow."""
    plan = replace(world.plan, seed=seed, timeouts={**world.plan.timeouts, **variant.settings})
    cluster = Cluster(plan, sink, frames=frames, checks_packets=frames)
    cluster.old_libknet = variant.old_libknet
    return cluster


def measure(world: World, cluster: Cluster) -> Trial:
    """Run a cluster from ``cluster_for``."""
    plan, kernel = world.plan, cluster.kernel
    # Hosts do not boot together. If they did, their pings and timeouts would coincide, and every seed would fare alike.
    random = Random(f"starts of seed {cluster.plan.seed}")
    for node in cluster.nodes.values():
        kernel.at(random.uniform(0.0, cluster.parameters.token), node.start)
    probed = ProbedCluster(cluster, world.probes)
    usual = _rates(cluster, CALM_PROBES * world.probes.period)
    cluster.run(random.uniform(0.0, world.probes.period))
    probed.began = kernel.now
    probed.schedule()
    silence = SilenceWatch(cluster)
    rates = _rates(cluster, plan.duration)
    back = probed.heal(RETURN_ROUNDS * world.timeouts)
    excess = max(0.0, *(rate - before for rate, before in zip(rates, usual, strict=True)))
    observed = probed.observed()._replace(packets=excess, back=back)
    evicted = tuple(spare_node.evictions(observed.beliefs))
    missed = (*spare_node.check(cluster.recorder.history), *silence.violations, *check_light_loss(plan, evicted))
    return Trial(impact_of(observed, plan, healthy_nodes(plan)), missed, kernel.now, evicted)


def _rates(cluster: Cluster, seconds: float) -> list[float]:
    """Run for some time, and return the datagrams per second that were sent to each node."""

    def offered() -> list[int]:
        return [sum(network.offered(node) for network in cluster.networks) for node in cluster.nodes]

    before = offered()
    cluster.run(seconds)
    return [(later - earlier) / seconds for earlier, later in zip(before, offered(), strict=True)]
