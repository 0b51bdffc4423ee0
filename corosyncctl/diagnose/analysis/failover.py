"""Says whether the cluster would survive the loss of each node, and reports the failures that stand in the way.

The vote count answers whether the others keep quorum. Pacemaker's part, the fence and the places for the resources, comes with
the workload. A recorded failure is a finding. Any other obstacle may be a choice, and is only shown.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from shlex import quote
from typing import Final

from corosyncctl.cluster.snapshot import VOTING, Snapshot
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.pacemaker.workload import Failover, NodeLoss, Obstacle
from corosyncctl.tool import listed, printable

SHOWN_OBSTACLES: Final = 4
"""``status`` shows at most this many obstacles."""


def losses(observed: Observations) -> list[NodeLoss]:
    """Predict the loss of each member and remote node. The result is empty without a daemon, or in a cluster of one."""
    view = observed.snapshot
    if view is None or len(view.nodes) < 2:
        return []
    members = [NodeLoss(node.name, node.id) for node in view.nodes if node.member]
    above = _pacemaker(observed)
    if not view.quorate and not above.ignores_quorum:
        return [replace(loss, unknown="this partition has no quorum") for loss in members]
    by_quorum = {} if above.ignores_quorum else _quorum_obstacles(view, observed.voting)
    common = [Obstacle("no member runs Pacemaker", _to_start(observed))] if _runs_nowhere(observed) else []
    known = {loss.id: loss for loss in above.losses}
    found = []
    for member in members:
        loss = replace(known.get(member.id, member), name=member.name)
        own = [by_quorum[member.id]] if member.id in by_quorum else []
        found.append(replace(loss, obstacles=[*common, *own, *loss.obstacles], unknown=loss.unknown or above.unknown))
    return found + [loss for loss in above.losses if not loss.id]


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


def _quorum_obstacles(view: Snapshot, voting: Mapping[str, int | str]) -> dict[int, Obstacle]:
    """Return the members that the others need for quorum. All have the same obstacle, so that it is shown once."""
    members = [node for node in view.nodes if node.member]
    absent = listed(node.name for node in view.missing)
    if len(members) == 1:
        return {view.node: Obstacle(f"{members[0].name} is the only member", f"Bring back {absent}.")}
    if view.votes is None:
        return {}
    from corosyncctl.cluster.prediction import Partition, keys_from  # Imported lazily, because it loads votequorum.

    partition = Partition.of(view, keys_from(voting))
    needed = {node.id: node.name for node in members if not partition.without([node.id]).quorate}
    if any(node.device not in (None, VOTING) for node in members):
        fact, remedy = " (the quorum device does not vote on every node)", "Check corosync-qdevice, and its server."
    elif absent:
        fact, remedy = f" ({absent} {'are' if view.missing[1:] else 'is'} missing)", f"Bring back {absent}."
    elif len(needed) == len(members) == 2 and view.device_host is None:
        fact, remedy = " (there is no tie-breaker)", "Add a quorum device, with corosyncctl device add, or a third node."
    else:
        fact, remedy = "", "Spread the votes so that the others have a majority: corosyncctl quorum"
    names = " or ".join(needed.values()) if len(needed) <= 2 else f"one of {listed(needed.values())}"
    return dict.fromkeys(needed, Obstacle(f"without {names}, the cluster would lose quorum{fact}", remedy))


def obstacles(predicted: Sequence[NodeLoss]) -> list[Obstacle]:
    """Return each obstacle once."""
    return list(dict.fromkeys(obstacle for loss in predicted for obstacle in loss.obstacles))


def remarks(predicted: Sequence[NodeLoss]) -> list[str]:
    """Return a clause for each answer that is missing. If all nodes are ready, say that, and which resources are tied."""
    found = []
    for reason in dict.fromkeys(loss.unknown for loss in predicted if loss.verdict == "unknown"):
        names = [loss.name for loss in predicted if loss.unknown == reason]
        found.append(f"unknown{'' if len(names) == len(predicted) else f' for {listed(names)}'}, because {reason}")
    ties = [f"{listed(loss.tied)} {'are' if loss.tied[1:] else 'is'} tied to {loss.name}" for loss in predicted if loss.tied]
    if predicted and all(loss.verdict == "ready" for loss in predicted):
        return ["; ".join(["ready for the loss of any node", *ties])]
    return [*found, "; ".join(ties)] if ties else found


def lines(predicted: Sequence[NodeLoss]) -> list[str]:
    """Return the lines of ``status``. The remedy for a failure is left to its finding."""
    found, shown = [], obstacles(predicted)
    for obstacle in shown[:SHOWN_OBSTACLES]:
        found.append(f"Failover: {obstacle.reason}.")
        if not obstacle.is_failure:
            found += [f"  {line}" for line in obstacle.remedy.split("\n")]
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
    workload = observed.workload
    if workload and workload.failover and not workload.outages:  # The finding about an outage names the same failures.
        for obstacle in obstacles(workload.failover.losses):
            if obstacle.is_failure:
                nodes = tuple(loss.id for loss in workload.failover.losses if loss.id and obstacle in loss.obstacles)
                summary = f"{obstacle.reason[0].upper()}{obstacle.reason[1:]}."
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
