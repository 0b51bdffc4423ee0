"""Prepares the data for the live views: the latest reading of the daemon's state, its diagnosis, and the history."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import datetime
from itertools import pairwise
from typing import Any

from coroipc.errors import CorosyncError
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.cluster.verdict import verdict
from corosyncctl.diagnose.analysis import failover, resources
from corosyncctl.diagnose.analysis.answer import last_incident
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.collect.events import recent
from corosyncctl.diagnose.collect.observe import PacemakerReading, of_snapshot, read_pacemaker, with_guard_facts, without_daemon
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import Files, Observations
from corosyncctl.monitor.planned_stops import stopped_during
from corosyncctl.monitor.readings import Reading
from corosyncctl.monitor.sampler import (
    BACKGROUND_SECONDS,
    GAP_SECONDS,
    HISTORY_SECONDS,
    HUNG,
    LATENCIES_KEPT,
    NOT_RUNNING,
    Membership,
    Sampler,
)
from corosyncctl.tool import counted, listed
from corosyncd.ping_loss import REPORTED_SHARE


def observations_of(reading: Reading, state_directory: str, files: Files | None) -> Observations:
    """Convert a reading into the input of a diagnosis, as of the time of the reading. Nothing is sent over the network."""
    observed = of_snapshot(reading.snapshot, recent(state_directory) if state_directory else [])
    taken = datetime.fromtimestamp(reading.time).astimezone()
    return replace(observed, now=taken, files={observed.here: files} if files else {})


def observe(sampler: Sampler, reading: Reading) -> Observations:
    """Return the input of a diagnosis for a reading, with what the sampler has seen before."""
    observed = observations_of(reading, sampler.state_directory, sampler.files)
    return replace(observed, last_seen=_last_seen(sampler.past()[0], observed.absent))


def _last_seen(memberships: Sequence[Membership], absent: Collection[int]) -> dict[int, datetime]:
    """Return when the last membership with each of the ``absent`` nodes ended. Corosync has no flight record to tell that."""
    return {
        node: datetime.fromtimestamp(following.time).astimezone()
        for membership, following in pairwise(memberships)
        for node in membership.members or ()
        if node in absent
    }


def with_services(observed: Observations, pacemaker: PacemakerReading) -> Observations:
    """Add Pacemaker's resources, and what the loss of a node is judged with."""
    try:
        return with_guard_facts(pacemaker.added_to(observed))
    except CorosyncError:  # The daemon has just stopped. Without its timers, no verdict can be given.
        return replace(observed, pacemakers=None)


def observe_all(sampler: Sampler, reading: Reading) -> Observations:
    """Return the input of a server's diagnosis. It never asks Pacemaker, so that its clients cannot run the scheduler."""
    return with_services(observe(sampler, reading), read_pacemaker(reading.snapshot, may_ask=False))


def outage(sampler: Sampler) -> list[Finding]:
    """Diagnose a daemon that is down or hung."""
    error = sampler.error
    return diagnose(without_daemon(sampler.config, hung=error == HUNG)).findings if error in (NOT_RUNNING, HUNG) else []


def problem(finding: Finding) -> dict[str, Any]:
    """Return a finding as JSON for the live page, with the additional fields that the page expects."""
    return finding.as_json() | {"cause": finding.summary, "links": finding.links, "advice": finding.advice()}


def _link_warnings_last(found: list[Finding]) -> list[Finding]:
    """Keep the other findings in the diagnosis's order, in which a cause precedes its consequences."""
    return sorted(found, key=lambda finding: finding.severity is Severity.WARN and bool(finding.links))


def margin(snapshot: Snapshot) -> str:
    """Describe how far the partition is from losing or gaining quorum."""
    votes = snapshot.votes
    if votes is None:
        return "votes are not counted"
    spare = votes.total - votes.needed
    if not snapshot.quorate:
        return f"{counted(-spare, 'vote')} short" if spare < 0 else "waiting for all nodes"
    if spare <= 0:
        return "the next failure can cost quorum"
    voters = [(node.name, node.votes or 0) for node in snapshot.nodes if node.member]
    voters.append(("the quorum device", votes.device_votes))
    if vital := [name for name, own in voters if own > spare]:
        subject = f"any of {listed(vital)}" if len(vital) > 1 else vital[0]
        return f"the loss of {subject} can cost quorum"
    return f"can lose {counted(spare, 'vote')}"


def _services(observed: Observations) -> dict[str, Any]:
    """Return the lines of ``status`` on the resources and the failover, and the resources of each node by its id."""
    workload, losses = observed.workload, failover.losses(observed)
    running = workload.running.items() if workload else ()
    known = workload and workload.failover and workload.failover.dependents and workload.failover.dependents.pacemaker
    names = {number: node.name for number, node in known.nodes.items()} if known else {}
    nodes = {number: [label for label, places in running if name in places] for number, name in names.items()}
    verdicts = {loss.verdict for loss in losses}
    return {
        "resources": workload and resources.placement(workload),
        "failover": failover.lines(losses),
        "verdict": next((verdict for verdict in ("not ready", "unknown") if verdict in verdicts), "ready"),
        "down": workload.down if workload else [],
        "nodes": nodes,
    }


def as_json(sampler: Sampler, reading: Reading) -> dict[str, Any]:
    """Return the page's data."""
    snapshot = reading.snapshot
    memberships, history = sampler.past()
    observed = observe_all(sampler, reading)
    latencies: dict[str, list[tuple[int, float | None]]] = {}
    for sample in (*history, reading):
        for node in sample.snapshot.nodes:
            for link in node.links:
                latencies.setdefault(f"{node.id}/{link.number}", []).append((round(sample.time), link.latency_seconds))
    return {
        "time": reading.time,
        "snapshot": snapshot.as_json(),
        "daemon": "corosyncd" if snapshot.corosyncd else "Corosync",
        "verdict": verdict(snapshot).partition(": ")[2],
        "margin": margin(snapshot),
        "problems": [problem(finding) for finding in _link_warnings_last(diagnose(observed).findings)],
        "services": _services(observed),
        "last_incident": " ".join(finding.summary for finding in last_incident(observed)),
        "latencies": latencies,
        "latency_gap_seconds": GAP_SECONDS,
        "latency_seconds": BACKGROUND_SECONDS * LATENCIES_KEPT,
        "memberships": [
            (membership.time, None if membership.members is None else sorted(membership.members)) for membership in memberships
        ],
        "stopped": stopped_during(observed, memberships, reading.time),
        "quorum": [(membership.time, membership.quorate) for membership in memberships],
        "starts": list(sampler.starts),
        "listed_since": sampler.listed_since,
        "reported_loss": REPORTED_SHARE,
        "history_seconds": HISTORY_SECONDS,
    }
