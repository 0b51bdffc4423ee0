"""The accepted differences from Corosync. docs/internals/verification.md names them, and a test compares the two.

Each accepts only certain metrics, and only in a run that shows its cause. None accepts an evicted bystander.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from typing import Final, NamedTuple

from devtools.campaigns.compare.metrics import Figures, Metric
from devtools.campaigns.compare.record import Record
from devtools.campaigns.compare.scenario import BLOCKS_RING, CRASHES, Ring, Scenario
from devtools.campaigns.plan import Kind

NOTICE_SECONDS: Final = 2.0
"""From a planned crash until its exit notice has taken effect, on a busy host."""
HEAVY_PERMILLE: Final = 300


class Evidence(NamedTuple):
    """One run of a ring, and Corosync's figures."""

    scenario: Scenario
    ring: Ring
    record: Record
    ours: Figures
    theirs: Figures

    def excess(self, metric: Metric) -> float:
        return self.ours[metric] - self.theirs[metric]

    def views(self) -> dict[int, list[tuple[int, ...]]]:
        """Return each node's notifications: whether it has quorum, and then the members."""
        return {number: [each.values for each in node.quorum if each.at > 0] for number, node in self.record.nodes.items()}

    def dropped(self) -> set[int]:
        """Return the nodes that were missing from a quorate view."""
        quorate = [view[1:] for seen in self.views().values() for view in seen if view[:1] == (1,)]
        return {node for members in quorate for node in self.scenario.cluster.nodes if node not in members}

    def dropped_only_lossy_nodes(self) -> bool:
        """Return whether heavy loss is the only fault, and exactly the nodes that it struck were dropped."""
        faults = self.scenario.faults
        heavy = all(fault.kind is Kind.LOSSY_NODE and float(fault.detail) >= HEAVY_PERMILLE for fault in faults)
        return heavy and bool(faults) and self.dropped() == {fault.nodes[0] for fault in faults}


def _fast_failover(run: Evidence) -> set[Metric]:
    """Accept the losses of quorum in which only a daemon that had just crashed left, and took the majority with it."""
    cluster = run.scenario.cluster
    if run.ring is not Ring.COROSYNCD or cluster.has_device:
        return set()
    losses = sum(
        (last.values[:1], event.values[:1]) == ((1,), (0,))
        and 0 <= event.at - crash.at <= NOTICE_SECONDS
        and set(last.values[1:]) - set(event.values[1:]) == set(crash.nodes)
        and 2 * sum(cluster.votes[member - 1] for member in event.values[1:]) <= sum(cluster.votes)
        for crash in run.scenario.faults
        if crash.kind in CRASHES - {Kind.POWER_OFF}
        for node in run.record.nodes.values()
        for last, event in pairwise(node.quorum)
    )
    return {Metric.QUORUM_LOSSES} if 0 < run.excess(Metric.QUORUM_LOSSES) <= losses else set()


def _quarantine(run: Evidence) -> set[Metric]:
    """Accept the eviction of one quarantined node at the fault, and its one loss of quorum, where Corosync stalled instead.

    As in the metric, the removal of another node whose daemon has crashed is no eviction.
    """
    cluster, faults = run.scenario.cluster, run.scenario.faults
    struck = {node for fault in faults if fault.kind in BLOCKS_RING for node in fault.nodes}
    crashed = {node for fault in faults if fault.kind in CRASHES for node in fault.nodes} - struck
    dropped = run.dropped() - crashed
    is_single = len(dropped) == run.ours[Metric.EVICTIONS] == 1
    if not is_single or not dropped <= struck & run.record.quarantined or run.theirs[Metric.STALL] < cluster.eviction_seconds:
        return set()
    losers = {number for number, seen in run.views().items() if any(view[:1] != (1,) for view in seen)} - crashed
    return {Metric.EVICTIONS} | ({Metric.QUORUM_LOSSES} if losers == dropped and run.ours[Metric.QUORUM_LOSSES] == 1 else set())


def _fast_pings(run: Evidence) -> set[Metric]:
    """Accept that a very lossy node stays for longer, and so keeps its own quorum for longer."""
    brief = run.excess(Metric.TWO_QUORUMS) <= run.scenario.cluster.eviction_seconds
    return {Metric.TWO_QUORUMS} if brief and run.dropped_only_lossy_nodes() else set()


def _clean_links(run: Evidence) -> set[Metric]:
    """Accept that a quarantined lossy node returns only after its links have been clean for the timeouts."""
    brief = run.excess(Metric.RECOVERY) <= run.scenario.cluster.eviction_seconds
    return {Metric.RECOVERY} if brief and run.dropped_only_lossy_nodes() and run.dropped() <= run.record.quarantined else set()


ACCEPTED: Final[dict[str, Callable[[Evidence], set[Metric]]]] = {
    "Fast failover when the vote is needed": _fast_failover,
    "The quarantine's one eviction": _quarantine,
    "Fast pings evict a very lossy node later": _fast_pings,
    "A lossy node stays out until it is clean": _clean_links,
}


def accepted(run: Evidence) -> dict[Metric, str]:
    """Map each metric in which this run may do worse than Corosync to the name of the difference."""
    return {metric: name for name, rule in ACCEPTED.items() for metric in rule(run)}
