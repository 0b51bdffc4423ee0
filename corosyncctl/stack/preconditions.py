"""Preconditions of a start or a stop: the command controls the nodes, and their files let them join. Each raises Failed."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Final

from corosyncctl.agent.state import State
from corosyncctl.cluster.restart_scope import needing_all_stopped
from corosyncctl.config_files.edits import settings_of, shared_settings
from corosyncctl.ssh import TargetHost
from corosyncctl.stack.operations import PACEMAKER, Stack
from corosyncctl.tool import Failed, listed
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


def require_resources(stacks: Stacks, names: Collection[str]) -> None:
    """Require that Pacemaker knows these resources, if it is running."""
    roles = [role for stack in stacks.values() if stack.pacemaker for role in stack.pacemaker.roles]
    if roles and (unknown := [name for name in names if not any(role.is_among([name]) for role in roles)]):
        raise Failed(f"--allow-outage: Pacemaker has no enabled resource {listed(unknown)}; see crm_resource --list")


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


def require_stated_encryption(stacks: Stacks) -> None:
    """Require that every node's file tells whether to encrypt, so that corosyncd could start with it."""
    for host, stack in stacks.items():
        if reason := stack.state.unclear_encryption:
            raise Failed(f"the command might install corosyncd, which would not start on {host.name}: {reason}. {_ANYWAY}")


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
