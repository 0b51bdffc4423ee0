"""Observes the daemons and files of all nodes, through their agents."""

from __future__ import annotations

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

from corosyncctl.change.edits import shared_settings
from corosyncctl.change.hosts import Agents, Host, State
from corosyncctl.commands.dry_run import KEY
from corosyncctl.diagnose.files import daemon_errors
from corosyncctl.diagnose.observations import Case, Daemon, Files
from corosyncctl.diagnose.observe import thoroughly
from corosyncctl.tool import Failed


def everywhere(config: str) -> Case:
    """Observe thoroughly, and add every node's record, daemon and files. Raises CorosyncError."""
    with ThreadPoolExecutor(1) as pool:
        states = pool.submit(survey, config)
        case = thoroughly(config, ssh=True)
    with suppress(Failed):  # The hosts are not known; the local file's finding says why.
        return with_states(case, states.result())
    return case


def survey(config: str, *, probe: bool = False) -> dict[Host, State | str]:
    """Return the state of every node, or why it is not known. Raises Failed."""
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
    if state.errors:
        errors = daemon_errors(state.errors, privileged=False)
        return Files(errors) if errors else None
    settings = None
    with suppress(Failed):
        settings = next((shared_settings(*file, version=True) for file in state.files.items()), None)
    pending = [name for name in state.pending if name != KEY]
    return Files((), pending, state.needs_restart, False if KEY in state.pending else None, settings, state.key_digest)
