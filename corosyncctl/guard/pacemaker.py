"""The conditions of Pacemaker. Its scheduler says what a stop does to the resources, so there is no rule per kind of resource."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from corosyncctl.guard import quorum
from corosyncctl.guard.facts import Dependents, Forecast, Nodes, Pacemaker, PacemakerNode, Role
from corosyncctl.guard.steps import How, Reconfigure, Start, Step, Stop
from corosyncctl.guard.verdict import Harm, Verdict
from corosyncctl.tool import counted, listed


def check(nodes: Nodes, step: Step, verdict: Verdict) -> None:
    """Add this party's findings to the verdict."""
    if isinstance(step, Start):
        _check_start(nodes, step, verdict)
    elif isinstance(step, Reconfigure) and step.changes_encryption:
        _check_encryption(nodes, verdict)
    elif isinstance(step, Stop):
        for number in step.nodes:
            if viewer := _viewer_of(nodes, number):
                _check_node(viewer, number, step, verdict)
            elif _should_respond(nodes, number, step.how):
                verdict.refuse(
                    "Pacemaker is running but does not respond, so the effect on its resources is not known; try again when "
                    "crm_mon -1 works for this user",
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
    return [role for role in roles if not role.is_among(step.allowed_outages)]


def _viewer_of(nodes: Nodes, number: int) -> Dependents | None:
    """Return the facts of a node whose Pacemaker knows this node, preferably its own."""
    for viewer in sorted(nodes, key=lambda viewer: viewer != number):
        dependents = nodes[viewer].dependents
        if dependents.pacemaker and number in dependents.pacemaker.nodes:
            return dependents
    return None


def _should_respond(nodes: Nodes, number: int, how: How) -> bool:
    """Return whether a node's stop depends on a silent Pacemaker. One that has lost its daemon is not expected to respond."""
    if how is How.LEAVE:  # The shutdown refuses under any running Pacemaker.
        return False
    asked = (node for each, node in nodes.items() if each == number or how is How.REMOVE)
    return any(node.dependents.pacemaker_silent and node.running and not node.hung for node in asked)


def _check_node(dependents: Dependents, number: int, step: Stop, verdict: Verdict) -> None:
    assert dependents.pacemaker is not None
    node = dependents.pacemaker.nodes[number]
    if step.how in (How.STOP, How.RESTART):
        _check_shutdown(dependents.pacemaker, node, step, verdict)
    elif step.how is How.KILL and node.online:
        if dependents.is_on("stonith-enabled") and not dependents.pacemaker.maintenance:
            verdict.effects.append(f"Pacemaker will fence {node.name}.")
        elif node.resources:
            text = f"Pacemaker would not fence {node.name}, whose resources would keep running; use corosyncctl stop {node.name}"
            verdict.refuse(text, forceable=True)
    elif node.online:
        verdict.refuse(f"Pacemaker is running on {node.name}; move its resources away first: corosyncctl stop {node.name}")
    elif step.how is How.REMOVE and node.unclean:  # Removing it would count as fencing it.
        verdict.refuse(f"{node.name} is unclean in Pacemaker, and may still run resources; fence it, or see --assume-down")


def _check_shutdown(view: Pacemaker, node: PacemakerNode, step: Stop, verdict: Verdict) -> None:
    if not node.online:
        return
    if step.maintenance or view.maintenance:
        if view.remote_nodes:
            verdict.refuse(
                f"the Pacemaker Remote node {listed(view.remote_nodes)} would lose its connection in maintenance mode; do "
                "without that mode"
            )
    elif node.maintenance and node.resources:
        verdict.refuse(
            f"{node.name} is in maintenance with {counted(node.resources, 'active resource')}, which Pacemaker would start "
            "a second time elsewhere; end the node's maintenance, or use corosyncctl restart --maintenance"
        )
    if step.how is How.RESTART and (unclean := [each.name for each in view.nodes.values() if each.unclean]):
        verdict.refuse(f"{listed(unclean)} is unclean in Pacemaker, which moves no resource until it is fenced", forceable=True)


def _check_forecast(nodes: Nodes, step: Stop, forecast: Forecast, verdict: Verdict) -> None:
    names = listed(nodes[number].name for number in step.nodes)
    others = [node for number, node in nodes.items() if number not in step.nodes]
    if forecast.error:
        verdict.refuse(f"Pacemaker cannot tell what happens without {names}: {forecast.error}", forceable=True)
        return
    if forecast.blocked:
        verdict.refuse(
            f"Pacemaker cannot stop {listed(forecast.left_running) or 'its resources'} on {listed(forecast.blocked)}, so its "
            "shutdown would hang, and can end in a fence. See crm_mon -1 for a resource that is unmanaged or blocked, and manage "
            "it again or clean it up",
            forceable=True,
        )
    elif forecast.left_running and step.how is How.STOP and any(node.dependents.runs_pacemaker for node in others):
        verdict.refuse(
            f"{listed(forecast.left_running)} is unmanaged or in maintenance mode, and would keep running on {names}, which is "
            "fenced if that ends while the node is stopped. Manage it again first",
            forceable=True,
        )
    # Stopping the whole cluster is a request to stop its services.
    if (others or step.how is not How.STOP) and (roles := stranded(step)):
        verdict.refuse(_outage(names, roles, step, any(node.running for node in others)), forceable=True, harm=Harm.OUTAGE)
    if moves := list(_moves(forecast)):
        verdict.effects.append(f"Without {names}: {'; '.join(moves)}.")


def _outage(names: str, roles: Collection[Role], step: Stop, has_company: bool) -> str:
    advice = "Check crm_mon -1 --neg-locations for a ban, a failure or a node in standby"
    if not has_company:
        advice = (
            f"No other node is running; start one, or use {'stop --all' if step.how is How.STOP else 'restart --maintenance'}"
        )
    elif any(role.promoted for role in roles):
        advice += ", or wait until a replica has caught up"
    outermost = dict.fromkeys((*role.parents, role.resource)[0] for role in roles)
    return (
        f"without {names}, {listed(role.label for role in roles)} would have nowhere to run. {advice}. To accept the outage, "
        f"add {' '.join(f'--allow-outage {name}' for name in outermost)}"
    )


def _moves(forecast: Forecast) -> Iterator[str]:
    """Yield the roles that move or stop. A clone that only loses the stopping node's instance is not worth a mention."""
    after = {role.label: role.nodes for role in forecast.after}
    for role in forecast.before:
        nodes = after.get(role.label, ())
        gone, new = sorted({*role.nodes} - {*nodes}), sorted({*nodes} - {*role.nodes})
        if gone and new:
            yield f"{role.label} moves to {listed(new)}"
        elif gone and not nodes:
            yield f"{role.label} stops"


def _check_encryption(nodes: Nodes, verdict: Verdict) -> None:
    """Refuse to risk a split under an active Pacemaker. Corosync switches keys without waiting for the other members."""
    views = {node.name: node.view for node in nodes.values() if node.view}
    upstream = [name for name, view in views.items() if not view.corosyncd and len(view.nodes) - len(view.missing) > 1]
    running = (node.dependents for node in nodes.values() if node.running and node.dependents.runs_pacemaker)
    if upstream and not all(each.pacemaker and each.pacemaker.maintenance for each in running):
        verdict.refuse(
            f"a change of the key or the encryption can split a ring with Corosync on {listed(upstream)}, and Pacemaker would "
            "then fence a node. Run crm_attribute --name maintenance-mode --update true first, and undo that afterwards"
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
        verdict.refuse(
            f"the cluster would fence {listed(unseen)}, which it has not seen. Use corosyncctl start --all, "
            f"and stop that node afterwards. To accept the fence, add {' '.join(f'--skip {name}' for name in unseen)}",
            forceable=True,
        )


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
    if is_quorate or any(_ignores_quorum(nodes[number].dependents) for number in running):
        # One that is already running has made its decision.
        return not any(node.dependents.pacemaker or node.dependents.dlm for node in nodes.values())
    return quorum.is_gained(nodes, running)


def _ignores_quorum(dependents: Dependents) -> bool:
    return (dependents.cluster_property("no-quorum-policy") or "").lower() == "ignore"
