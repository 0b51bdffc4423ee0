"""Executes one run: a fault phase, a quiet phase in which the cluster must recover, and then the property checks.

Safety must hold throughout. Liveness is required only in the quiet phase, within stated bounds.
"""

from __future__ import annotations

import traceback
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Final

from corosyncd.totem.events import RingId
from corosyncd.totem.protections.quarantine.wire import NOTICE_LIFETIME
from corosyncsim.checkers import ON_BARE_RINGS, ON_FULL_NODES, Property, Violation, check_history
from corosyncsim.checkers.overlap import quorum_overlap
from corosyncsim.cluster import Cluster, wait
from corosyncsim.injection.injector import Injector
from corosyncsim.model.node import MakeCore
from corosyncsim.network import Counters
from corosyncsim.plan.faults import Plan
from corosyncsim.record.history import History, Quiet
from corosyncsim.record.mechanisms import Mechanism

MEMBERSHIP_ROUNDS: Final = 3
"""Membership rounds allowed after the last fault: one that fails on stale information, one per partition, and one to merge."""
LINK_UP: Final = 1.5
"""Time for a link to come up, in token timeouts.

It allows for one lost ping and three answered ones, a quarter of the timeout apart and rounded up to the next tick.
"""
DRAIN_BOUND: Final = 30.0
"""Seconds allowed for the merged ring to deliver all queued messages, plus one more from each node."""
NO_EXCEPTION: Final = Property(0, "no exception")
START_SPREAD: Final = 0.2


@dataclass(frozen=True, slots=True)
class Report:
    """The statistics and violations of one run."""

    seed: int
    simulated: float
    actions: int
    datagrams: Counters
    messages: int
    deliveries: int
    configurations: int
    """The number of distinct regular configurations."""
    tokens: int
    faults: Counter[str]
    one_configuration_after: float | None
    bound: float
    violations: tuple[Violation, ...]
    early_suspicions: int
    quorum_overlap: float
    """The longest time for which two sides were both quorate, in seconds."""
    trace_digest: str
    properties: frozenset[int] = ON_BARE_RINGS
    """The properties that were checked."""
    mechanisms: frozenset[Mechanism] = frozenset()
    """The mechanisms that were exercised."""


def merge_bound(cluster: Cluster) -> float:
    """Return the seconds after the last fault within which all nodes must share one configuration (property 14).

    Each membership round may take a token timeout to start and a consensus timeout to finish, and an idle ring announces itself
    once per hold plus merge interval. knet links must come up first, and a quorum device may delay synchronisation. With
    services, a quarantined node must also wait out its hold-down.
    """
    parameters = cluster.parameters
    hold_down = parameters.quarantine_hold + NOTICE_LIFETIME if cluster.plan.services else 0.0
    round_time = parameters.token + parameters.consensus + parameters.hold + parameters.merge + 2 * parameters.join
    link_up = LINK_UP * parameters.token if cluster.plan.knet else 0.0
    return MEMBERSHIP_ROUNDS * round_time + link_up + cluster.timing.device + hold_down


def starts(plan: Plan) -> dict[int, float]:
    """Return each node's initial start time, in seconds."""
    random = Random(f"starts of seed {plan.seed}")
    return {node_id: random.uniform(0.0, START_SPREAD) for node_id in sorted(plan.node_ids)}


def execute(
    plan: Plan,
    sink: Callable[[str], object] | None = None,
    adapt: Callable[[MakeCore], MakeCore] | None = None,
    *,
    frames: bool = True,
    prepare: Callable[[Cluster], None] = lambda cluster: None,
) -> tuple[Report, History]:
    """Run ``plan``, passing each trace line to ``sink``. Lines about frames are included if ``frames`` is true.

    To test the checkers, ``adapt`` can wrap the cores, and ``prepare`` can modify the cluster before it starts.
    """
    cluster = Cluster(plan, sink, adapt, frames=frames)
    prepare(cluster)
    injector, programs = Injector(cluster), cluster.programs
    for node_id, time in starts(plan).items():
        cluster.kernel.at(time, cluster.nodes[node_id].start)
    programs.start()
    injector.start()
    cluster.odd_nodes.start()
    history = cluster.recorder.history
    raised: tuple[Violation, ...] = ()
    try:
        cluster.kernel.run_until(plan.duration)
        programs.stop()
        injector.end()
        cluster.recorder.note("phase", "quiet")
        history.quiet = quiet_phase(cluster)
    except OSError:
        raise  # The core does no I/O, so this must come from writing the trace to a closed pipe.
    except Exception as error:
        raised = (raised_by(cluster, error),)
    return evaluate(cluster, injector, raised), history


def evaluate(cluster: Cluster, injector: Injector, raised: tuple[Violation, ...] = ()) -> Report:
    """Check all properties of a finished run and return its report, listing the violations in ``raised`` first."""
    recorder = cluster.recorder
    history = recorder.history
    quiet = history.quiet
    history.node_lists = cluster.odd_nodes.expectations()
    merged_at = quiet.one_configuration_at if quiet else None
    return Report(
        seed=cluster.plan.seed,
        simulated=cluster.kernel.now,
        actions=cluster.kernel.actions,
        datagrams=cluster.network.counters,
        messages=cluster.programs.sent,
        deliveries=cluster.programs.delivered,
        configurations=len(history.formed()),
        tokens=cluster.recorder.rules.tokens,
        faults=injector.injected,
        one_configuration_after=merged_at - quiet.began if quiet and merged_at is not None else None,
        bound=merge_bound(cluster),
        violations=(*raised, *violations_of(cluster)),
        early_suspicions=len(recorder.suspicions.suspicions),
        quorum_overlap=quorum_overlap(history, len(cluster.nodes), cluster.kernel.now),
        trace_digest=cluster.trace.digest(),
        properties=ON_BARE_RINGS if cluster.plan.services is None else ON_FULL_NODES,
        mechanisms=frozenset(history.mechanisms),
    )


def violations_of(cluster: Cluster) -> tuple[Violation, ...]:
    """Return all violations so far. Liveness is checked only after the quiet phase."""
    recorder = cluster.recorder
    return (
        *recorder.rules.violations,
        *recorder.suspicions.violations,
        *recorder.deadlines.violations,
        *recorder.invariants,
        *check_history(recorder.history),
    )


def raised_by(cluster: Cluster, error: Exception) -> Violation:
    """Convert an exception from the core into a violation, because no network input may make the core raise."""
    where = traceback.extract_tb(error.__traceback__)[-1]
    place = f"{Path(where.filename).name}:{where.lineno}"
    return NO_EXCEPTION.broken(0, cluster.kernel.now, f"no step should raise; {place} raised {type(error).__name__}: {error}")


def quiet_phase(cluster: Cluster) -> Quiet:
    """Wait for the cluster to merge and drain. Start over if a late effect of the last fault changes the ring."""
    began = cluster.kernel.now
    merged_by = began + merge_bound(cluster)
    while True:
        merged_at = wait(cluster, merged_by, lambda: not cluster.still_apart())
        drained_by = cluster.kernel.now + DRAIN_BOUND
        if merged_at is None or merged_at > merged_by:
            apart = cluster.still_apart() or [f"the nodes merged only at {merged_at} s"]
            return Quiet(began, merged_by, None, drained_by, None, (), tuple(apart), cluster.leaving())
        ring_ids = cluster.ring_ids()
        drained_at, missing = cluster.programs.drain(_until(cluster, drained_by, ring_ids))
        if cluster.ring_ids() == ring_ids:
            return Quiet(began, merged_by, merged_at, drained_by, drained_at, tuple(missing), ())


def _until(cluster: Cluster, end: float, ring_ids: set[RingId]) -> Callable[[Callable[[], bool]], float | None]:
    """Return a wait function that gives up at ``end``, and returns early if the rings change."""
    return lambda reached: wait(cluster, end, lambda: reached() or cluster.ring_ids() != ring_ids)
