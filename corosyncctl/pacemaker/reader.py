"""Reads what Pacemaker runs where, whether it is stuck on a fence, and what it would do about the loss of a node."""

from __future__ import annotations

import os
import pwd
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final
from xml.etree.ElementTree import Element

from coroipc.errors import CorosyncError
from coroipc.library import Deadline
from corosyncctl.cluster.credentials import cut
from corosyncctl.cluster.node_list import setting
from corosyncctl.guard.facts import Dependents
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.pacemaker import controller, losses, outages, restrictions, software, tools, view
from corosyncctl.pacemaker.cib import is_true, last_action, state_of
from corosyncctl.pacemaker.forecast import STOP_SECONDS, state_in
from corosyncctl.pacemaker.publication import Placements
from corosyncctl.pacemaker.state import State
from corosyncctl.pacemaker.workload import Failover, Outage, UncleanNode, Workload
from corosyncctl.tool import Failed, listed
from corosyncd import DEFAULT_STATE_DIRECTORY
from libcmap import Cmap

ASK_SECONDS: Final = 2.0
"""How long ``status`` waits for Pacemaker's first reply."""
PATIENT_SECONDS: Final = 5.0
"""How long the other commands wait."""
EXAMINE_SECONDS: Final = 8.0
"""The time for all further questions together.

It must exceed the controller's QUORUM_DELAY_SECONDS.
"""
FAILED_FENCES: Final = 2
"""The number of failed attempts from which a fence counts as blocked, even though Pacemaker is still retrying."""
_CONTROLLERS: Final = ("pacemaker-controld", "crmd")

Place = Callable[[State, Collection[str], Deadline], Sequence[NodeLoss]]
"""A function like ``placements``."""


def fetch(seconds: float) -> tuple[State, Deadline]:
    """Read the status within ``seconds``, and then the CIB. Also return the deadline for further questions. Raises Failed."""
    deadline = Deadline(tools.SERVICE, seconds)
    if (monitor := tools.read_monitor(seconds)) is None:
        refused = "crm_mon failed: Pacemaker is starting or stopping, or this user may not ask it"
        raise Failed(refused if deadline.left() else _too_late(seconds))
    if monitor.find("summary/current_dc[@present='true']") is None:  # Until then, every unseen node is shown as unclean.
        raise Failed("Pacemaker is electing its designated controller")
    deadline = Deadline(tools.SERVICE, EXAMINE_SECONDS)
    if (cib := tools.read_cib(EXAMINE_SECONDS / 2)) is None:  # It makes up to two attempts.
        raise Failed("cibadmin failed" if deadline.left() else _too_late(EXAMINE_SECONDS))
    return State(cib, monitor), deadline


def _too_late(seconds: float) -> str:
    return f"Pacemaker did not reply within {seconds:g} s"


def read(seconds: float = PATIENT_SECONDS, known: Placements | None = None, down: Collection[Outage] = ()) -> Workload:
    """Ask this node's Pacemaker, which must be running. This takes at most ``seconds`` plus EXAMINE_SECONDS.

    The scheduler is run unless the ``known`` forecast is for the same input. That lacks the agents' messages, so it is not
    used to report their failures. ``down`` has the outages of the latest reading.
    """

    def place(state: State, settling: Collection[str], deadline: Deadline) -> Sequence[NodeLoss]:
        if (
            known
            and known.is_current(input_key(state, settling))
            and all(it.is_planned for it in known.losses)
            and not (state.failures and any(obstacle.is_failure for it in known.losses for obstacle in it.obstacles))
        ):
            return known.losses
        return placements(state, settling, deadline)

    try:
        return examine(*fetch(seconds), place, down)
    except Failed as failure:
        return Workload(unknown=str(failure))


def examine(state: State, deadline: Deadline, place: Place, down: Collection[Outage] = ()) -> Workload:
    """Describe a live state. Raises Failed."""
    seconds = round(deadline.left())
    try:
        found = _examined(state, deadline, down)
    except Failed as failure:
        found = Workload(unknown=str(failure))
    if found.unknown or not deadline.left():  # A tool that was killed looks like one that has failed, or a busy controller.
        raise Failed(found.unknown if deadline.left() else _too_late(seconds))
    return replace(found, failover=_failover(state, deadline, place, state.hosts))  # A slow forecast must hide no outage.


def loss_of(name: str, number: int, allowed_outages: Collection[str]) -> NodeLoss:
    """Predict the loss of one node, with as much time as for a stop. What is stopped already has nothing to lose."""
    if (state := tools.read_state()) is None or name not in state.hosts:
        return NodeLoss(name, number, unknown="it does not respond" if state is None else f"{name} has just left")
    stopped = (role.label for role in state.roles if not role.nodes)
    place = partial(placements, nodes=[name], allowed_outages={*allowed_outages, *stopped})
    found = _failover(state, Deadline(tools.SERVICE, STOP_SECONDS), place, [name])
    return next(iter(found.losses), NodeLoss(name, number, unknown=found.unknown))


def placements(
    live: State, settling: Collection[str], deadline: Deadline, nodes: Sequence[str] = (), allowed_outages: Collection[str] = ()
) -> Sequence[NodeLoss]:
    """Run the scheduler for the loss of each host, or of these ``nodes``. Raises Failed."""
    state = state_in(live.cib, deadline)
    _require_predictable(state)
    if state.hosts != live.hosts:
        raise Failed("a node has just joined or left")
    return losses.placements(state, deadline, settling, nodes or state.hosts, allowed_outages)


def unplanned(state: State, reason: str) -> list[NodeLoss]:
    """Return the placements of a forecast that has failed."""
    return [NodeLoss(name, state.id_of(name), unknown=reason, is_planned=False) for name in state.hosts]


def input_key(state: State, settling: Collection[str]) -> str:
    """Identify the input of a forecast. The count of updates begins again when Pacemaker restarts, but then actions are run."""
    versions = (state.cib.get(name, "") for name in ("admin_epoch", "epoch", "num_updates", "dc-uuid", "have-quorum"))
    return " ".join((*versions, str(last_action(state.cib)), *sorted(settling)))


def _failover(state: State, deadline: Deadline, place: Place, nodes: Sequence[str]) -> Failover:
    outlook = Failover(ignores_quorum=state.ignores_quorum, dependents=Dependents(view.for_losses(state)))
    try:
        _require_predictable(state)
    except Failed as failure:
        return replace(outlook, unknown=str(failure))
    settling = restrictions.settling(state, _ring_formed(deadline) if state.offline_members else 0)
    with ThreadPoolExecutor(1) as pool:  # Neither question delays the other.
        fences = pool.submit(losses.fences, state, deadline, nodes)
        try:
            placed = {loss.name: loss for loss in place(state, settling, deadline)}
        except Failed as failure:
            placed = {loss.name: loss for loss in unplanned(state, str(failure))}
    found = []
    for fence in fences.result():
        loss = placed[fence.name]
        found.append(replace(loss, obstacles=[*fence.obstacles, *loss.obstacles], unknown=fence.unknown or loss.unknown))
    host = software.Host(state, state.name_of(own_id()))
    return replace(outlook, losses=software.with_faults(found, host.name, software.faults_in(host.check(host.arriving(found)))))


def own_id() -> int:
    """Return this node's id; 0 if the daemon does not tell it."""
    with suppress(CorosyncError), Cmap(timeout=ASK_SECONDS) as cmap:
        if isinstance(number := cmap.get("runtime.votequorum.this_node_id"), int):
            return number
    return 0


def _require_predictable(state: State) -> None:
    # Every live CIB has dc-version, so its absence shows that the properties are hidden.
    has_acls = is_true(state.properties.get("enable-acl", "")) or "dc-version" not in state.properties
    if has_acls and os.geteuid() and not _is_hacluster():
        raise Failed("Pacemaker's ACLs may hide a part of the CIB from this user")
    if state.unclean:
        raise Failed(f"Pacemaker has yet to fence {listed(state.unclean)}")
    if not state.may_act:
        raise Failed("Pacemaker has no quorum")


def _is_hacluster() -> bool:
    with suppress(KeyError):
        return pwd.getpwnam("hacluster").pw_uid == os.geteuid()
    return False


def _examined(state: State, deadline: Deadline, earlier: Collection[Outage]) -> Workload:
    lost, roles = state.unclean, state.roles
    running = {role.label: nodes for role in roles if (nodes := [node for node in role.nodes if node not in lost])}
    held = {name: [role.label for role in roles if name in role.nodes and role.label not in running] for name in lost}
    active = {*running, *(label for labels in held.values() for label in labels)}
    stopped = []
    for name, nodes in state.placement.items():  # This includes the disabled ones, which may be unmanaged and run.
        if name not in active and nodes and {*lost}.isdisjoint(nodes):
            running[name] = nodes
        elif name not in active:
            stopped.append(name)
    unclean, down = [UncleanNode(name, state.id_of(name), resources=held[name]) for name in lost], []
    if state.may_act and not state.maintenance:
        if lost and state.has("resources//resource[@managed='true']"):  # With nothing to manage, Pacemaker fences no node.
            unclean = _with_fences(unclean, state, deadline)
        elif not lost and any(not role.nodes for role in roles):
            down = outages.find(state, deadline, earlier)
    enabled = {role.resource for role in roles}
    stopped.sort(key=lambda name: name not in enabled)  # A long list is cut short.
    return Workload(running, stopped, unclean, down, state.maintenance)


def _with_fences(nodes: list[UncleanNode], state: State, deadline: Deadline) -> list[UncleanNode]:
    """Decide for each unclean node whether its fence is blocked.

    It is if several attempts have failed, or if the controller is idle nevertheless: it has given up, or has no device to try.
    While a fence is delayed, under way or waiting for a watchdog, the controller is not idle.
    """
    formed, has_device, delay = _ring_formed(deadline), state.has_fence_device, controller.longest_delay(state)
    failed = {node.name: _failed_fences(state, node.name, formed) for node in nodes}
    is_ring_new = 0 <= time.time() - formed < delay
    # Nothing records when quorum was gained in an old ring, so only waiting shows that no first attempt will come.
    wait = delay if has_device and not all(failed.values()) and not is_ring_new else 0
    is_in_doubt = any(len(each) < FAILED_FENCES for each in failed.values()) and state.is_dc_online
    abandoned = _abandoned(state, 0, deadline) if is_in_doubt else set()
    if abandoned and wait:
        abandoned = _abandoned(state, wait, deadline)
    found = []
    for node in nodes:
        attempts = failed[node.name]
        reason = cut(attempts[0].get("exit-reason", "")) if attempts else "" if has_device else "no fence device is configured"
        is_early = has_device and not attempts and is_ring_new
        blocked = len(attempts) >= FAILED_FENCES or (node.name in abandoned and not is_early)
        found.append(UncleanNode(node.name, node.id, blocked, len(attempts), reason, node.resources))
    return found


def _ring_formed(deadline: Deadline) -> int:
    """Return when this node's ring formed, in seconds since the epoch; 0 if that is not known.

    Pacemaker does not record when it lost a node, but corosyncd and Corosync both write the id of each new ring to a file.
    """
    try:
        with Cmap(timeout=deadline.left()) as cmap:
            folder = Path(str(setting(cmap, "system.state_dir") or DEFAULT_STATE_DIRECTORY))
        return max((int(file.stat().st_mtime) for file in folder.glob("ringid_*")), default=0)
    except (CorosyncError, OSError):
        return 0


def _abandoned(state: State, seconds: float, deadline: Deadline) -> set[str]:
    """Return the unclean nodes without a pending fence, if the controller is idle now and for the next ``seconds``."""
    if (later := controller.after_idle(state, seconds, deadline)) is None:
        return set()
    return {*later.unclean} - {each.get("target") for each in later.monitor.iterfind(".//fence_event[@status='pending']")}


def _failed_fences(state: State, name: str, ring_formed: int) -> list[Element]:
    """Return the controller's failed attempts to fence a node in this incident, the newest first.

    The history also has earlier incidents. One has ended if a fence has succeeded, the ring has changed, or an action has run on
    the node. The last is the only sign of a Pacemaker Remote node's return, but a ring's member can rejoin without any action.
    """
    in_service, found = max(ring_formed, last_action(state_of(state.cib, name))), []
    for event in (event for event in state.fences(name) if event.get("status") != "pending"):
        if event.get("status") != "failed" or _completed(event) < in_service:
            break
        if event.get("client", "").startswith(_CONTROLLERS):
            found.append(event)
    return found


def _completed(event: Element) -> float:
    """Return the end of a fence in seconds since the epoch, or 0. Pacemaker puts a space before a numeric time zone."""
    date, _, clock = event.get("completed", "").partition(" ")
    try:
        return datetime.fromisoformat(f"{date} {clock.replace(' ', '')}").timestamp()
    except ValueError:
        return 0
