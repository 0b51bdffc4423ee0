"""The conditions of Pacemaker. Its scheduler says what a stop does to the resources, so there is no rule per kind of resource."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from shlex import quote

from corosyncctl.guard import quorum
from corosyncctl.guard.facts import Dependents, Forecast, Nodes, Pacemaker, PacemakerNode, Role
from corosyncctl.guard.steps import How, Lose, Reconfigure, Start, Step, Stop
from corosyncctl.guard.verdict import OUTAGE, Verdict
from corosyncctl.tool import counted, listed


def check(nodes: Nodes, step: Step, verdict: Verdict) -> None:
    """Add this party's findings to the verdict."""
    if isinstance(step, Start):
        _check_start(nodes, step, verdict)
    elif isinstance(step, Reconfigure) and step.changes_encryption:
        _check_encryption(nodes, verdict)
    elif isinstance(step, Lose):
        _check_loss(nodes, step, verdict)
    elif isinstance(step, Stop):
        for number in step.nodes:
            if viewer := _viewer_of(nodes, number):
                _check_node(viewer, viewer.nodes[number], step, verdict)
            elif _should_respond(nodes, number, step.how):
                verdict.refuse(
                    "pacemaker-silent",
                    "Pacemaker is running but does not respond, so the effect on its resources is not known",
                    "Try again when crm_mon -1 works for this user.",
                    forceable=True,
                )
        if step.forecast and not step.maintenance:
            _check_forecast(nodes, step, step.forecast, verdict)


def lost(before: Iterable[Role], after: Iterable[Role], *, instances: bool = False) -> list[Role]:
    """Return the roles that ran and now run nowhere or, with ``instances``, on fewer nodes.

    A resource that the administrator has since disabled or deleted is not lost.
    """
    counts = {role.label: len(role.nodes) for role in after}
    running = (role for role in before if role.nodes and role.label in counts)
    return [role for role in running if counts[role.label] < (len(role.nodes) if instances else 1)]


def stranded(step: Stop) -> list[Role]:
    """Return the roles that would have nowhere to run, except for the allowed outages."""
    roles = lost(step.forecast.before, step.forecast.after) if step.forecast else []
    return [role for role in roles if not role.may_stop and not role.is_among(step.allowed_outages)]


def _viewer_of(nodes: Nodes, number: int) -> Pacemaker | None:
    """Return the view of a Pacemaker that knows this node, preferably its own."""
    views = (nodes[viewer].dependents.pacemaker for viewer in sorted(nodes, key=lambda viewer: viewer != number))
    return next((view for view in views if view and number in view.nodes), None)


def _should_respond(nodes: Nodes, number: int, how: How) -> bool:
    """Return whether a node's stop depends on a silent Pacemaker. One that has lost its daemon is not expected to respond."""
    if how is How.LEAVE:  # The shutdown refuses under any running Pacemaker.
        return False
    asked = (node for each, node in nodes.items() if each == number or how is How.REMOVE)
    return any(node.dependents.pacemaker_silent and node.running and not node.hung for node in asked)


def _check_loss(nodes: Nodes, step: Lose, verdict: Verdict) -> None:
    """The fence and the moves are promised only if nothing but a resource without a place stands in their way."""
    loss, view = step.outlook, _viewer_of(nodes, step.outlook.id)
    verdict.obstacles += loss.obstacles
    verdict.unknown = verdict.unknown or loss.unknown
    if view and view.nodes[loss.id].online and not verdict.unknown and all(each.id == OUTAGE for each in verdict.obstacles):
        if nodes[loss.id].dependents.is_on("stonith-enabled") and not view.maintenance:
            verdict.effects.append(f"Pacemaker will fence {loss.name}.")
        verdict.effects += _changes(loss.name, loss.moves, [*loss.stranded, *loss.tied])


def _check_node(view: Pacemaker, node: PacemakerNode, step: Stop, verdict: Verdict) -> None:
    if step.how in (How.STOP, How.RESTART):
        _check_shutdown(view, node, step, verdict)
    elif node.online:
        remedy = f"Move its resources away first: corosyncctl stop {quote(node.name)}"
        verdict.refuse("pacemaker-running", f"Pacemaker is running on {node.name}", remedy)
    elif step.how is How.REMOVE and node.unclean:  # Removing it would count as fencing it.
        reason = f"{node.name} is unclean in Pacemaker, and may still run resources"
        verdict.refuse("unclean", reason, "Fence it, or see --assume-down.")


def _check_shutdown(view: Pacemaker, node: PacemakerNode, step: Stop, verdict: Verdict) -> None:
    if not node.online:
        return
    if step.maintenance or view.maintenance:
        if view.remote_nodes:
            reason = f"the Pacemaker Remote node {listed(view.remote_nodes)} would lose its connection in maintenance mode"
            verdict.refuse("maintenance", reason, "Do without that mode.")
    elif node.maintenance and node.resources:
        verdict.refuse(
            "maintenance",
            f"{node.name} is in maintenance with {counted(node.resources, 'active resource')}, which Pacemaker would start "
            "a second time elsewhere",
            "End the node's maintenance, or use corosyncctl restart --maintenance",
        )
    if step.how is How.RESTART and (unclean := [each.name for each in view.nodes.values() if each.unclean]):
        reason = f"{listed(unclean)} is unclean in Pacemaker, which moves no resource until it is fenced"
        verdict.refuse("unclean", reason, forceable=True)


def _check_forecast(nodes: Nodes, step: Stop, forecast: Forecast, verdict: Verdict) -> None:
    names = listed(nodes[number].name for number in step.nodes)
    others = [node for number, node in nodes.items() if number not in step.nodes]
    if forecast.error:
        verdict.refuse("no-forecast", f"Pacemaker cannot tell what happens without {names}: {forecast.error}", forceable=True)
        return
    if forecast.blocked:
        verdict.refuse(
            "unmanaged",
            f"Pacemaker cannot stop {listed(forecast.left_running) or 'its resources'} on {listed(forecast.blocked)}, so its "
            "shutdown would hang, and can end in a fence",
            "See crm_mon -1 for a resource that is unmanaged or blocked, and manage it again or clean it up.",
            forceable=True,
        )
    elif forecast.left_running and step.how is How.STOP and any(node.dependents.runs_pacemaker for node in others):
        reason = f"{listed(forecast.left_running)} is unmanaged or in maintenance mode, and would keep running on {names}"
        reason += ", which is fenced if that ends while the node is stopped"
        verdict.refuse("unmanaged", reason, "Manage it again first.", forceable=True)
    # Stopping the whole cluster is a request to stop its services.
    if (others or step.how is not How.STOP) and (roles := stranded(step)):
        reason = f"without {names}, {listed(role.label for role in roles)} would have nowhere to run"
        verdict.refuse(OUTAGE, reason, _to_avoid(roles, step, any(node.running for node in others)), forceable=True)
    # A clone that only loses the stopping node's instance is not worth a mention.
    after = {role.label: {*role.nodes} for role in forecast.after}
    leaving = (role for role in forecast.before if {*role.nodes} - after.get(role.label, set()))
    moves = {role.label: new for role in leaving if (new := sorted(after.get(role.label, set()) - {*role.nodes}))}
    verdict.effects += _changes(names, moves, [role.label for role in lost(forecast.before, forecast.after)])


def _to_avoid(roles: Collection[Role], step: Stop, has_company: bool) -> str:
    advice = "Check crm_mon -1 --neg-locations for a ban, a failure or a node in standby"
    if not has_company:
        advice = (
            f"No other node is running; start one, or use {'stop --all' if step.how is How.STOP else 'restart --maintenance'}"
        )
    elif any(role.promoted for role in roles):
        advice += ", or wait until a replica has caught up"
    outermost = dict.fromkeys((*role.parents, role.resource)[0] for role in roles)
    return f"{advice}. To accept the outage, add {' '.join(f'--allow-outage {quote(name)}' for name in outermost)}"


def _changes(names: str, moves: Mapping[str, Sequence[str]], stops: Sequence[str]) -> Iterator[str]:
    if moves or stops:
        parts = [f"{label} moves to {listed(nodes)}" for label, nodes in moves.items()] + [f"{label} stops" for label in stops]
        yield f"Without {names}: {'; '.join(parts)}."


def _check_encryption(nodes: Nodes, verdict: Verdict) -> None:
    """Refuse to risk a split under an active Pacemaker. Corosync switches keys without waiting for the other members."""
    views = {node.name: node.view for node in nodes.values() if node.view}
    upstream = [name for name, view in views.items() if not view.corosyncd and len(view.nodes) - len(view.missing) > 1]
    running = (node.dependents for node in nodes.values() if node.running and node.dependents.runs_pacemaker)
    if upstream and not all(each.pacemaker and each.pacemaker.maintenance for each in running):
        verdict.refuse(
            "encryption",
            f"a change of the key or the encryption can split a ring with Corosync on {listed(upstream)}, and "
            "Pacemaker would then fence a node",
            "Run crm_attribute --name maintenance-mode --update true first, and undo that afterwards.",
        )


def _check_start(nodes: Nodes, step: Start, verdict: Verdict) -> None:
    """Refuse to gain quorum without a node that is up but stopped: Pacemaker and DLM fence a node that they have not seen."""
    running = [number for number, node in nodes.items() if node.running or number in step.nodes]
    unseen = _unseen(nodes, running)
    if not unseen:
        return
    if not step.new_dlm and not any(_fences_at_start(nodes[number].dependents) for number in running):
        return
    if _enables_fencing(nodes, running):
        skips = " ".join(f"--skip {quote(name)}" for name in unseen)
        remedy = f"Use corosyncctl start --all, and stop that node afterwards. To accept the fence, add {skips}"
        verdict.refuse("unseen", f"the cluster would fence {listed(unseen)}, which it has not seen", remedy, forceable=True)


def _unseen(nodes: Nodes, running: Collection[int]) -> list[str]:
    """Return the nodes that stay stopped, and that no Pacemaker knows to be safely down."""
    accounted = set(running)
    for node in nodes.values():
        if view := node.dependents.pacemaker:
            accounted.update(number for number, each in view.nodes.items() if not each.unclean)
    return [node.name for number, node in nodes.items() if number not in accounted]


def _fences_at_start(dependents: Dependents) -> bool:
    if dependents.dlm_fences_at_start:
        return True
    return dependents.is_on("stonith-enabled") and dependents.is_on("startup-fencing")


def _enables_fencing(nodes: Nodes, running: Collection[int]) -> bool:
    """Return whether it is this start that gives Pacemaker or DLM the right to fence."""
    is_quorate = any(node.view and node.view.quorate for node in nodes.values())
    if is_quorate or any(ignores_quorum(nodes[number].dependents) for number in running):
        # One that is already running has made its decision.
        return not any(node.dependents.pacemaker or node.dependents.dlm for node in nodes.values())
    return quorum.is_gained(nodes, running)


def ignores_quorum(dependents: Dependents) -> bool:
    """Return whether Pacemaker is known to act without quorum."""
    return (dependents.cluster_property("no-quorum-policy") or "").lower() == "ignore"
