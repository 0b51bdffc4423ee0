"""Observes configuration and key files: this host's, and through their agents those of all nodes."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.commands.dry_run import KEY, Change, predict
from corosyncctl.diagnose.observations import Case, Daemon, Files
from corosyncctl.tool import Failed, printable
from corosyncd.config.problems import Outcome

if TYPE_CHECKING:
    from corosyncctl.change.hosts import Host, State

_RIGHTS: Final = re.compile(r"Permission denied|not writable by this user")


def _own_errors(errors: Iterable[object], *, privileged: bool) -> list[str]:
    """An ordinary user's lack of rights says nothing about the daemon's."""
    return [printable(text) for text in map(str, errors) if privileged or not _RIGHTS.search(text)]


def files_of(loaded: Outcome, snapshot: Snapshot | None) -> Files | None:
    """Judge this host's files; None if the caller may not inspect them. Raises CorosyncError."""
    if loaded.errors:
        errors = _own_errors(loaded.errors, privileged=os.geteuid() == 0)
        return Files(errors) if errors else None
    if snapshot is None:
        return Files()
    plan = predict(loaded, try_ports=False)
    key = all(change.name != KEY for change in plan.at_once) if snapshot.corosyncd and loaded.knet_key else None
    pending = [_text(change) for change in plan.at_once if change.name != KEY]
    return Files(plan.refused, pending, [_text(change) for change in plan.after_restart], None if plan.refused else key)


def _text(change: Change) -> str:
    return printable(f"{change.name} ({change})")


def survey(config: str, *, probe: bool = False) -> dict[Host, State | str]:
    """Return the state of every node, or why it is not known. Raises Failed."""
    from corosyncctl.change.hosts import Agents, Host

    agents = Agents(config)
    local = agents.local_state()
    if local.snapshot is None:
        return agents.states(local.hosts(), probe=probe)
    nodes = local.snapshot.nodes
    hosts = [Host(node.name, node.id, node.links[0].address if node.links else "", node.id == local.node) for node in nodes]
    return agents.states(hosts, probe=probe)


def with_states(case: Case, states: Mapping[Host, State | str]) -> Case:
    """Add the agents' replies. One that comes from another node than was asked for is ignored."""
    known = {host.id: state for host, state in states.items() if not isinstance(state, str) and state.node in (host.id, None)}
    others = {node: state for node, state in known.items() if node != case.here}
    return replace(
        case,
        asked=True,
        views={node: state.snapshot for node, state in others.items() if state.snapshot} | case.views,
        hung=case.hung | {node for node, state in others.items() if state.daemon == Daemon.HUNG.value},
        stopped={node for node, state in others.items() if state.daemon == Daemon.STOPPED.value},
        files={node: files for node, state in known.items() if (files := _files_in(state))},
    )


def _files_in(state: State) -> Files | None:
    from corosyncctl.change.edits import shared_settings

    if state.errors:
        errors = _own_errors(state.errors, privileged=False)
        return Files(errors) if errors else None
    settings = None
    with suppress(Failed):
        settings = next((shared_settings(*file, version=True) for file in state.files.items()), None)
    pending = [name for name in state.pending if name != KEY]
    return Files((), pending, state.needs_restart, False if KEY in state.pending else None, settings, state.key_digest)
