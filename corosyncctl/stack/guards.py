"""Decides from every node's stack whether nodes may stop, and whether they could rejoin. The functions raise Failed if not."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Final

from corosyncctl.change.edits import settings_of, shared_settings
from corosyncctl.change.state import State
from corosyncctl.cluster.prediction import Partition, keys_from
from corosyncctl.cluster.restart_scope import needing_all_stopped
from corosyncctl.cluster.snapshot import VOTING
from corosyncctl.ssh import TargetHost
from corosyncctl.stack.operations import DLM, PACEMAKER, Stack
from corosyncctl.tool import Failed, counted, listed
from corosyncd.config.differences import differences

Stacks = Mapping[TargetHost, Stack]

_MAY_DIFFER: Final = re.compile(r"(logging|resources|system|uidgid)\.|totem\.(?!crypto_|secauth|key)")
"""The live settings in which a node can differ from the others, and still join them."""
_ANYWAY: Final = "To do it anyway, add --force"


def require_accounted(stacks: Stacks) -> None:
    """Require that every member has been inspected."""
    inspected = {host.id for host in stacks}
    for view in filter(None, (stack.state.snapshot for stack in stacks.values())):
        if members := [node.name for node in view.nodes if node.member and node.id not in inspected]:
            raise Failed(f"{listed(members)} is a member, so it can be neither skipped nor missing from this node's file")


def require_finished(stacks: Stacks, *, but: Collection[TargetHost]) -> None:
    """Refuse to take a second node down while an interrupted command has not brought the first one back."""
    if down := [host.name for host, stack in stacks.items() if stack.unfinished and host not in but]:
        raise Failed(f"an interrupted command has not finished with {listed(down)}; rerun it, or run corosyncctl start {down[0]}")


def require_control(stacks: Stacks, hosts: Collection[TargetHost]) -> None:
    """Require an init system on these hosts, and that it is in charge of Pacemaker."""
    for host in hosts:
        if not stacks[host].has_init:
            raise Failed(f"neither systemd nor OpenRC is running on {host.name}")
        if stacks[host].pacemaker and PACEMAKER not in stacks[host].services:
            raise Failed(f"Pacemaker on {host.name} was not started by the init system; stop it first")


def require_safe_stop(stacks: Stacks, stopping: Collection[TargetHost], *, maintenance: bool = False) -> None:
    """Refuse a stop that would get a node fenced or reset, or run a resource twice. ``maintenance`` is about to be turned on."""
    for host in stopping:
        stack, pacemaker = stacks[host], stacks[host].pacemaker
        if stack.proxmox_ha:
            raise Failed(
                f"Proxmox VE's HA watchdog is armed on {host.name}, and resets a node without quorum. Stop pve-ha-lrm on all "
                "nodes, and then pve-ha-crm; afterwards, start them in the same order"
            )
        if stack.lockspaces and not (pacemaker and pacemaker.manages_dlm):
            raise Failed(f"{host.name} uses the DLM lockspace {listed(stack.lockspaces)}; unmount or release it first")
        if pacemaker and (maintenance or pacemaker.maintenance):
            _require_independent_resources(stacks)
        elif pacemaker and (node := pacemaker.nodes.get(host.id)) and node.maintenance and node.resources:
            raise Failed(
                f"{host.name} is in maintenance with {counted(node.resources, 'active resource')}, which Pacemaker would start "
                "a second time elsewhere; end the node's maintenance, or use corosyncctl restart --maintenance"
            )


def require_no_abandoned_resources(stacks: Stacks, stopping: Collection[TargetHost]) -> None:
    """Refuse to leave a node stopped with running resources: Pacemaker would fence it when maintenance mode ends."""
    if any(stack.pacemaker for host, stack in stacks.items() if host not in stopping):
        for host in stopping:
            view = stacks[host].pacemaker
            if view and view.maintenance and (node := view.nodes.get(host.id)) and node.resources:
                raise Failed(
                    f"in maintenance mode, {counted(node.resources, 'resource')} would keep running on {host.name}, and the node "
                    f"would be fenced unless it is started before that mode ends. {_ANYWAY}"
                )


def _require_independent_resources(stacks: Stacks) -> None:
    for host, stack in stacks.items():
        if stack.lockspaces or DLM in stack.services or (stack.pacemaker and stack.pacemaker.manages_dlm):
            raise Failed(f"DLM is in use on {host.name}, and does not survive a restart of the daemon in maintenance mode")
        if stack.pacemaker and (remote := stack.pacemaker.remote_nodes):
            raise Failed(f"the Pacemaker Remote node {listed(remote)} would lose its connection in maintenance mode")


def require_quorum(stacks: Stacks, stopping: Collection[TargetHost], *, force: bool) -> None:
    """Require that every node that stays, and is quorate, keeps quorum in its own view."""
    staying = {host: stack for host, stack in stacks.items() if host not in stopping}
    for stack in staying.values():
        if loss := _loss(stack.state, stopping):
            problem, advice = loss
            if armed := [host.name for host, each in staying.items() if each.sbd or each.proxmox_ha]:
                raise Failed(f"{problem}. A watchdog could then reset {listed(armed)}. {advice}")
            if not force:
                raise Failed(f"{problem}. {advice}. {_ANYWAY}")


def _loss(state: State, stopping: Collection[TargetHost]) -> tuple[str, str] | None:
    """Return which member of a node's quorate partition would lose quorum, and the remedy; None if there is none."""
    view = state.snapshot
    if not (view and view.votes and view.quorate):
        return None
    rest = Partition.of(view, keys_from(state.voting or {})).without([host.id for host in stopping], cleanly=True)
    if not rest.interrupted:
        return None
    (survivor,) = view.named([str(rest.votes.own_id)])
    advice = "Use corosyncctl stop --all and start --all instead"
    if survivor.device not in (None, VOTING):
        advice = f"The quorum device is {survivor.device} there; repair that first"
    elif view.missing:
        advice = f"Bring back {listed(node.name for node in view.missing)} first"
    numbers = f"{counted(rest.total, 'vote')} present, {rest.needed} needed"
    return f"without {listed(host.name for host in stopping)}, {survivor.name} would lose quorum: {numbers}", advice


def require_company(stacks: Stacks, host: TargetHost) -> None:
    """Refuse to restart a node that is quorate alone, as with two_node: after a start, it may wait for the others."""
    view = stacks[host].state.snapshot
    if view and view.quorate and 0 < len(view.missing) == len(view.nodes) - 1:
        missing = listed(node.name for node in view.missing)
        raise Failed(f"{host.name} is the only member, and might not regain quorum without {missing}. {_ANYWAY}")


def require_rejoin(stacks: Stacks, host: TargetHost, others: Collection[TargetHost]) -> None:
    """Require that a node's file and key would let it join the ``others``, which are running or about to start."""
    state = stacks[host].state
    reason = state.errors[0].rstrip(".") if state.errors else _not_in_force(host, state)
    for other in (each for each in others if each != host):
        reason = reason or _disagreement(state, other, stacks[other].state)
        if not state.snapshot:  # Its file is compared with the others' files, which is valid only if those are in force.
            reason = reason or _not_in_force(other, stacks[other].state)
    if reason:
        raise Failed(f"{host.name} could not join the cluster with its files: {reason}. {_ANYWAY}")


def _not_in_force(host: TargetHost, state: State) -> str:
    """Describe the differences between a node's files and its daemon that a starting node must not have."""
    if state.errors or not state.files:
        return ""
    if names := needing_all_stopped(state.needs_restart, settings_of(*next(iter(state.files.items())))):
        return f"{listed(names)} was changed on {host.name}, which needs all nodes stopped; use stop --all and start --all"
    if names := [name for name in state.pending if not _MAY_DIFFER.match(name)]:
        return f"{listed(name.rstrip('.') for name in names)} is not in force on {host.name}; see corosyncctl doctor there"
    return ""


def _disagreement(state: State, host: TargetHost, other: State) -> str:
    if other.errors or not other.files:
        return ""
    ours, theirs = (shared_settings(*next(iter(each.files.items())), version=True) for each in (state, other))
    sync = f"run corosyncctl config sync on {host.name}"
    own, newest = (int(each.get("totem.config_version", 0)) for each in (ours, theirs))
    if running := other.snapshot and other.snapshot.find(str(host.id)):
        newest = running.config_version or 0
    if 0 < own < newest:
        return f"its config_version is {own}, but that of {host.name} is {newest}; {sync}"
    keys = [row.key for row in differences(ours, theirs)]
    if keys := [key for key in keys if not _MAY_DIFFER.match(key) or needing_all_stopped([key], theirs)]:
        return f"{listed(keys)} differs from {host.name}'s; {sync}, if that node's file is the right one"
    is_encrypted = any(ours.get(f"totem.crypto_{name}", "none") != "none" for name in ("cipher", "hash"))
    if is_encrypted and "totem.key" not in ours and state.key_digest != other.key_digest:
        return f"{state.key_file} differs from {host.name}'s; copy the key that is in force"
    return ""
