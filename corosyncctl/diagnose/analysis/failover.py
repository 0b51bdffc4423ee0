"""Asks the guard about the loss of each node, and reports its obstacles.

Pacemaker's part, the fence and the places for the resources, comes with the workload. Every obstacle is a finding, unless it is
the administrator's choice, will pass by itself, or is reported by another finding.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from shlex import quote
from typing import Final

from corosyncctl.cluster.prediction import keys_from
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.guard.facts import assumed_alike
from corosyncctl.guard.judge import judge
from corosyncctl.guard.steps import Lose
from corosyncctl.guard.verdict import OUTAGE, NodeLoss, Obstacle
from corosyncctl.pacemaker.workload import NO_FENCE, NO_PACEMAKER, Failover
from corosyncctl.tool import listed, printable

SHOWN_OBSTACLES: Final = 4
"""``status`` shows at most this many obstacles."""


def losses(observed: Observations) -> list[NodeLoss]:
    """Predict the loss of each member and remote node. The result is empty without a daemon, or in a cluster of one."""
    view = observed.snapshot
    if view is None or len(view.nodes) < 2:
        return []
    readings = {node: it.failover for node, it in observed.workloads.items() if it.failover} or {view.node: _pacemaker(observed)}
    known = {node: reading.dependents for node, reading in readings.items() if reading.dependents}
    nodes = assumed_alike(view, keys_from(observed.voting), known or {view.node: observed.dependents})
    members = [NodeLoss(node.name, node.id) for node in view.nodes if node.member]
    remote = {loss.name: NodeLoss(loss.name) for reading in readings.values() for loss in reading.losses if not loss.id}
    ignores_quorum, common, found = any(it.ignores_quorum for it in readings.values()), list(_present_faults(observed)), []
    down = {outage.label for outage in observed.workload.outages} if observed.workload else set()
    for node in (*members, *remote.values()):
        outlook = combined(node.id, {observer: _loss_in(reading, node) for observer, reading in readings.items()})
        verdict = judge(nodes, [Lose(outlook, ignores_quorum)])
        is_down_already = bool(outlook.stranded) and {*outlook.stranded} <= down
        distinct = (it for it in dict.fromkeys(verdict.obstacles) if not (is_down_already and it.id == OUTAGE))
        own = (replace(it, is_failure=False) if _is_reported(observed, it) else it for it in distinct)
        found.append(replace(outlook, obstacles=[*common, *own], unknown=verdict.unknown))
    return found


def _loss_in(reading: Failover, node: NodeLoss) -> NodeLoss:
    loss = next((it for it in reading.losses if it.id == node.id and (it.id or it.name == node.name)), node)
    return replace(loss, name=node.name, unknown=loss.unknown or reading.unknown)


def combined(lost: int, predicted: Mapping[int, NodeLoss]) -> NodeLoss:
    """Combine what several nodes, given by id, predict for the loss of one.

    Every obstacle counts. The answer comes from a node that would survive, since only that knows its own fence devices.
    """
    survivors = [loss for observer, loss in predicted.items() if observer != lost] or list(predicted.values())
    best = min(survivors, key=lambda loss: bool(loss.unknown))
    return replace(best, obstacles=obstacles([best, *predicted.values()]))


def _present_faults(observed: Observations) -> Iterator[Obstacle]:
    """A service that is down already would not run after a loss either."""
    if _runs_nowhere(observed):
        yield Obstacle(NO_PACEMAKER, "no member runs Pacemaker", _to_start(observed), is_failure=False)
    if observed.workload and (down := [outage.label for outage in observed.workload.outages]):
        yield Obstacle("resource-down", f"{listed(down)} {'run' if down[1:] else 'runs'} nowhere even now", is_failure=False)


def _is_reported(observed: Observations, obstacle: Obstacle) -> bool:
    """Return whether another finding has the same cause. That of an outage names all failures, and a missing fence device.

    A stop or a restart ends Pacemaker a moment before the daemon, and nothing in the CIB shows that it is under way.
    """
    outages = observed.workload.outages if observed.workload else ()
    if obstacle.id == NO_FENCE:
        return any(outage.needs_fence_device for outage in outages)
    if obstacle.id == NO_PACEMAKER:
        return bool(outages or observed.stopped_pacemakers or observed.restarting or observed.is_changing)
    return obstacle.id in (OUTAGE, "") and bool(outages)


def _pacemaker(observed: Observations) -> Failover:
    if workload := observed.workload:
        return workload.failover or Failover(unknown=workload.unknown or "the node that was asked has an older corosyncctl")
    if observed.pacemakers is None:
        return Failover(unknown="the daemon did not say which members run Pacemaker")
    if observed.pacemakers:
        return Failover(unknown=f"Pacemaker runs only on {listed(map(observed.name, observed.pacemakers))}; ask there")
    if observed.may_have_resources and not observed.stopped_pacemakers:
        return Failover(unknown="no member runs Pacemaker, which may have resources")
    return Failover()


def obstacles(predicted: Sequence[NodeLoss]) -> list[Obstacle]:
    """Return each obstacle once."""
    return list(dict.fromkeys(obstacle for loss in predicted for obstacle in loss.obstacles))


def remarks(predicted: Sequence[NodeLoss]) -> list[str]:
    """Return a clause for each answer that is missing. If all nodes are ready, say that, and what may stop."""
    found = []
    for reason in dict.fromkeys(loss.unknown for loss in predicted if loss.verdict == "unknown"):
        names = [loss.name for loss in predicted if loss.unknown == reason]
        found.append(f"unknown{'' if len(names) == len(predicted) else f' for {listed(names)}'}, because {reason}")
    ties = [f"{listed(loss.tied)} may stop with {loss.name}" for loss in predicted if loss.tied]
    if predicted and all(loss.verdict == "ready" for loss in predicted):
        return ["; ".join(["ready for the loss of any node", *ties])]
    return [*found, "; ".join(ties)] if ties else found


def lines(predicted: Sequence[NodeLoss]) -> list[str]:
    """Return the lines of ``status``. The remedy for a failure is left to its finding."""
    found, shown = [], obstacles(predicted)
    for obstacle in shown[:SHOWN_OBSTACLES]:
        found.append(f"Failover: {obstacle.reason}.")
        if not obstacle.is_failure:
            found += [f"  {line}" for line in obstacle.remedy.splitlines()]
    if hidden := len(shown[SHOWN_OBSTACLES:]):
        found.append(f"Failover: corosyncctl status --json lists {hidden} more.")
    return [printable(line) for line in (*found, *(f"Failover: {remark}." for remark in remarks(predicted)))]


def findings(observed: Observations) -> Iterator[Finding]:
    """Report the members whose Pacemaker is stopped, and the failures that would spoil a failover."""
    if stopped := _stopped(observed):
        names = listed(map(observed.name, stopped))
        # A partition without quorum cannot tell whether the resources run in another.
        if _runs_nowhere(observed) and observed.snapshot and observed.snapshot.quorate:
            severity, consequence = Severity.CRITICAL, "No member runs it, so nothing starts or recovers the resources."
        else:
            severity, consequence = Severity.WARN, "No resource can move there."
        summary = f"Pacemaker is not running on {names}, although it has resources. {consequence}"
        yield Finding("pacemaker-stopped", severity, summary, _to_start(observed), tuple(stopped), observer=observed.here)
    predicted = losses(observed)
    for obstacle in (obstacle for obstacle in obstacles(predicted) if obstacle.is_failure):
        nodes = tuple(loss.id for loss in predicted if loss.id and obstacle in loss.obstacles)
        summary = f"A failover would go wrong: {obstacle.reason}."
        yield Finding("failover-at-risk", Severity.WARN, summary, obstacle.remedy, nodes, observer=observed.here)


def _stopped(observed: Observations) -> list[int]:
    """A restart stops and starts Pacemaker apart from the daemon, and has a finding of its own."""
    return sorted({*observed.stopped_pacemakers} - {*observed.restarting})


def _runs_nowhere(observed: Observations) -> bool:
    is_absent = observed.workload is None and observed.pacemakers is not None and not observed.pacemakers
    return is_absent and bool(observed.stopped_pacemakers)


def _to_start(observed: Observations) -> str:
    if _runs_nowhere(observed):
        return "Start Pacemaker: corosyncctl start --all"
    names = " ".join(quote(observed.name(node)) for node in _stopped(observed))
    return f"Start Pacemaker: corosyncctl start {names}\nOn a node that is only to vote, run instead: systemctl mask pacemaker"
