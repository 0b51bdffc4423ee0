"""Asks what Pacemaker would do about the loss of a node: could it fence the node, and would each resource find a place?

The two questions are independent, because the scheduler assumes that a fence succeeds. Both assume that quorum is kept.

One run of the scheduler shows which resources would run nowhere. Each of them is an obstacle, unless it is marked. Further runs
only look for the cause. They lift the ``restrictions``, one kind after another, and the kind that gives a resource a place
decides whether it is a finding. A bisection then finds the restrictions that matter, so that no other is named.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from copy import deepcopy
from dataclasses import replace
from functools import cache, partial
from typing import Final

from coroipc.library import Deadline
from corosyncctl.guard.facts import Dependents, Role
from corosyncctl.guard.verdict import OUTAGE, NodeLoss, Obstacle
from corosyncctl.pacemaker import fence_devices, restrictions, view
from corosyncctl.pacemaker.forecast import Outcome, forecast
from corosyncctl.pacemaker.restrictions import Kind, Restriction
from corosyncctl.pacemaker.state import MARK, State
from corosyncctl.pacemaker.workload import NO_PACEMAKER
from corosyncctl.tool import Failed, listed

PARALLEL_NODES: Final = 4
"""For how many nodes the scheduler runs at once."""
UNFENCED: Final = ("maintenance-mode", "fencing-disabled")
"""The ids of the choices with which Pacemaker fences no node."""
_QUIET: Final = (Kind.CHOICE, Kind.PASSING, Kind.NO_MEMBER)
_STAGES: Final = (
    (Kind.UNDECIDED, {Kind.UNDECIDED}),
    (Kind.PASSING, {Kind.UNDECIDED, Kind.PASSING}),
    (Kind.FAULT, {Kind.UNDECIDED, Kind.PASSING, Kind.FAULT}),
    *((kind, {earlier for earlier in Kind if earlier <= kind}) for kind in Kind if kind >= Kind.CHOICE),
)
"""The kinds to lift together, each time with the one that then counts as the cause.

Faults are first tried without the choices. Otherwise a third node in permanent standby would explain every fault of the spare.
"""

Lifted = tuple[Restriction, ...]


def placements(
    state: State, deadline: Deadline, settling: Collection[str], nodes: Sequence[str], allowed_outages: Collection[str] = ()
) -> list[NodeLoss]:
    """Predict where the resources run after the loss of each of these online nodes. No node may be unclean."""
    found = [NodeLoss(name, state.id_of(name)) for name in nodes]
    if not state.wanted_roles or state.maintenance or (state.is_fencing_enabled and not state.has_fence_device):
        return found  # Nothing would start.
    allowed = [role for role in state.wanted_roles if role.is_among(allowed_outages) or role.label in allowed_outages]
    roles = [replace(role, may_stop=role.may_stop or role in allowed) for role in state.wanted_roles]
    roles = _without_parked(state, roles, settling, deadline)
    with ThreadPoolExecutor(PARALLEL_NODES) as pool:
        return list(pool.map(partial(_place, state, roles, settling, deadline), found))


def fences(state: State, deadline: Deadline, nodes: Sequence[str]) -> list[NodeLoss]:
    """Predict whether each of these online nodes would be fenced. None need be while Pacemaker has nothing to manage."""
    found, devices = [NodeLoss(name, state.id_of(name)) for name in nodes], cache(partial(fence_devices.read, state, deadline))
    return [_fence(state, devices, deadline, loss) for loss in found] if state.wanted_roles else found


def _fence(state: State, devices: Callable[[], list[fence_devices.Device]], deadline: Deadline, loss: NodeLoss) -> NodeLoss:
    found = []
    if state.maintenance:
        remedy = "When the work is done, run: crm_attribute --name maintenance-mode --delete"
        found.append(
            Obstacle(UNFENCED[0], "Pacemaker is in maintenance mode, in which it recovers nothing", remedy, is_failure=False)
        )
    if not {*state.online_members} - {loss.name}:  # No resource has a place either, which says more.
        return replace(loss, obstacles=found)
    if not state.is_fencing_enabled:
        name = Dependents(view.for_losses(state)).property_name("stonith-enabled")
        reason = "fencing is disabled, so the resources of a node that hangs or is cut off can run twice"
        remedy = f"Configure a fence device, then run: crm_attribute --name {name} --update true"
        return replace(loss, obstacles=[*found, Obstacle(UNFENCED[1], reason, remedy, is_failure=False)])
    try:
        return replace(loss, obstacles=[*found, *filter(None, [fence_devices.obstacle(state, devices(), loss.name, deadline)])])
    except Failed as failure:
        return replace(loss, obstacles=found, unknown=str(failure))


def _without_parked(state: State, roles: Sequence[Role], settling: Collection[str], deadline: Deadline) -> list[Role]:
    """Leave out the roles that are stopped even without any restriction. They wait for a disabled resource or a ticket."""
    with suppress(Failed):  # The next forecast fails too, and says why.
        if stopped := [role for role in roles if not role.nodes and not role.may_stop]:
            parked = _forecast(state, stopped, "", deadline, tuple(restrictions.find(state, "", settling))).without_node(stopped)
            return [role for role in roles if role not in parked]
    return list(roles)


def _forecast(state: State, roles: Collection[Role], lost: str, deadline: Deadline, lifted: Lifted) -> Outcome:
    cib = deepcopy(state.cib)
    for restriction in lifted:
        restriction.lift(cib)
    return forecast(State(cib, state.monitor), deadline, roles, lost)


def _place(state: State, roles: Sequence[Role], settling: Collection[str], deadline: Deadline, loss: NodeLoss) -> NodeLoss:
    required = [role for role in roles if not role.may_stop]
    try:
        outcome = forecast(state, deadline, required, loss.name)
    except Failed as failure:
        return replace(loss, unknown=str(failure), is_planned=False)
    before = {role.label: role.nodes for role in roles}
    moves = {it.label: new for it in outcome.roles if (new := sorted({*it.nodes} - {*before.get(it.label, it.nodes)}))}
    loss = replace(loss, tied=[role.label for role in outcome.without_node(roles) if role.may_stop and role.nodes], moves=moves)
    if not (homeless := outcome.without_node(required)):
        return loss
    lifting = cache(partial(_forecast, state, homeless, loss.name, deadline))
    for kind, own, causes in _explained(homeless, restrictions.find(state, loss.name, settling), lifting):
        if kind is Kind.UNDECIDED:
            loss = replace(loss, unknown=listed(cause.fact for cause in causes) or "an agent decides only after the loss")
        else:
            obstacles = [*loss.obstacles, _obstacle(state, loss.name, own, kind, causes)]
            loss = replace(loss, obstacles=obstacles, stranded=[*loss.stranded, *(role.label for role in own)])
    return loss


def _explained(
    roles: list[Role], found: Sequence[Restriction], lifting: Callable[[Lifted], Outcome]
) -> Iterator[tuple[Kind, list[Role], Lifted]]:
    """Yield the roles that each kind of restriction explains, with their causes. The rest come last, as a setting without any."""
    explained = []
    with suppress(Failed):
        for kind, kinds in (stage for stage in _STAGES if any(restriction.kind is stage[0] for restriction in found)):
            lifted = tuple(restriction for restriction in found if restriction.kind in kinds)
            rest = lifting(lifted).without_node(roles) if roles else []
            explained.append((kind, [role for role in roles if role not in rest], lifted))
            roles = rest
    for kind, own, lifted in (each for each in explained if each[1]):
        causes: Lifted = ()
        with suppress(Failed):
            causes = _needed((), lifted, partial(_places, lifting, own))
        yield kind, own, causes
    if roles:
        yield Kind.SETTING, roles, ()


def _places(lifting: Callable[[Lifted], Outcome], roles: Collection[Role], lifted: Lifted) -> bool:
    return not lifting(lifted).without_node(roles)


def _needed(kept: Lifted, candidates: Lifted, suffice: Callable[[Lifted], bool]) -> Lifted:
    """Return as few candidates as suffice together with the ``kept`` ones. All of them do, and none does not."""
    if len(candidates) == 1:
        return candidates
    first, second = candidates[: len(candidates) // 2], candidates[len(candidates) // 2 :]
    for half in (first, second):
        if suffice(kept + half):
            return _needed(kept, half, suffice)
    first = _needed(kept + second, first, suffice)
    return first + _needed(kept + first, second, suffice)


def _obstacle(state: State, lost: str, roles: Sequence[Role], kind: Kind, causes: Lifted) -> Obstacle:
    reason = f"without {lost}, {listed(role.label for role in roles)} would run nowhere"
    if causes:
        reason += f" ({listed((cause.fact for cause in causes), 3)})"
    remedies = [cause.remedy for cause in causes] or ["To see what keeps it off the other nodes, run: crm_mon -1 --neg-locations"]
    if kind is Kind.SETTING or (kind is Kind.NO_PACEMAKER and {*state.online_members} - {lost}):  # That node may only vote.
        remedies.append(f"If it may stop with {lost}, mark it: {_marking(state, roles)}")
    name = {Kind.NO_PACEMAKER: NO_PACEMAKER, Kind.NO_MEMBER: "node-missing"}.get(kind, OUTAGE)
    return Obstacle(name, reason, "\n".join(dict.fromkeys(remedies)), is_failure=kind not in _QUIET)


def _marking(state: State, roles: Sequence[Role]) -> str:
    """Return the command that marks these roles. It names a group only if that has no other member."""
    stranded = {role.resource for role in roles}
    others = {parent for role in state.roles if role.resource not in stranded for parent in role.parents}
    names = (
        next((it for it in role.parents if it not in others or role.resource not in state.primitives), role.resource)
        for role in roles
    )
    references = "".join(f'<obj_ref id="{name}"/>' for name in dict.fromkeys(names))
    tag = f'<configuration><tags><tag id="{MARK}">{references}</tag></tags></configuration>'
    return f"cibadmin --modify --scope configuration --xml-text '{tag}'"
