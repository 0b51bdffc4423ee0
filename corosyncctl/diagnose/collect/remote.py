"""Observes the daemons, files and records of all nodes, over ssh."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import Final

from corosyncctl.change.edits import shared_settings
from corosyncctl.change.hosts import Agents
from corosyncctl.change.state import State
from corosyncctl.cluster.reload_preview import KEY
from corosyncctl.cluster.restart_scope import needing_all_stopped
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.diagnose.collect.events import events_in, parse, report_skipped, supersedes
from corosyncctl.diagnose.collect.files import daemon_errors
from corosyncctl.diagnose.collect.observe import thoroughly
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.model.case import Case, Daemon, Files
from corosyncctl.logs.hosts import fetch
from corosyncctl.logs.reader import Log
from corosyncctl.ssh import Ssh, TargetHost
from corosyncctl.tool import Failed

_EVENTS: Final = ("corosyncctl", "events", "--json")


def everywhere(config: str) -> Case:
    """Collect the full local observations, and add every node's daemon state, files and flight record. Raises CorosyncError."""
    agents = Agents(config)
    with ThreadPoolExecutor(1) as pool:
        states = pool.submit(survey, config, probe=True, agents=agents)
        case = thoroughly(config)
    with suppress(Failed):  # The list of hosts is unavailable; the finding about the local file gives the reason.
        case = with_states(case, states.result())
    return replace(case, asked=True, records=case.records | records_of(case, agents.ssh))


def other_hosts(case: Case) -> list[TargetHost]:
    """Return all nodes but this one."""
    return [TargetHost(name, node, case.addresses.get(node, "")) for node, name in case.names.items() if node != case.here]


def records_of(case: Case, ssh: Ssh) -> dict[int, list[Event]]:
    """Fetch the flight record of every other node, or its log if Corosync has run there more recently than corosyncd."""
    found = {}
    replies = ssh.run({host: _EVENTS for host in other_hosts(case) if host.id not in case.strangers})
    upstream = {node for node, view in case.views.items() if not view.corosyncd}
    records = {host: [] if host.id in upstream else list(parse(reply.output.split("\n"))) for host, reply in replies.items()}
    logs = fetch(
        ssh, (host for host in replies if not replies[host].unreachable and not (records[host] and host.id in case.views))
    )
    for host, events in records.items():
        log = logs.get(host, "")
        if isinstance(log, Log) and supersedes(logged := events_in([log]), events):
            report_skipped(f"the log of {host.name}", log)
            events = logged
        if events:
            found[host.id] = events
        else:
            reasons = dict.fromkeys(filter(None, (replies[host].error, log if isinstance(log, str) else "")))
            print(f"corosyncctl: no record of {host.name}: {'; '.join(reasons) or 'it has none'}", file=sys.stderr)
    return found


def survey(config: str, *, probe: bool = False, agents: Agents | None = None) -> dict[TargetHost, State | str]:
    """Return the state of every node, or why it is not known. Raises Failed."""
    agents = agents or Agents(config)
    local = agents.local_state()
    if local.snapshot is None:
        return agents.states(local.hosts(), probe=probe, installed=True)
    nodes = local.snapshot.nodes
    hosts = [TargetHost(node.name, node.id, node.links[0].address if node.links else "", node.id == local.node) for node in nodes]
    return agents.states(hosts, probe=probe, installed=True)


def with_states(case: Case, states: Mapping[TargetHost, State | str]) -> Case:
    """Add the agents' replies to the observations. A daemon with another id than the one addressed has no view of this ring."""
    known = {host.id: state for host, state in states.items() if not isinstance(state, str) and state.node in (host.id, None)}
    others = {node: state for node, state in known.items() if node != case.here}
    return replace(
        case,
        asked=True,
        views={node: state.snapshot for node, state in others.items() if state.snapshot},
        strangers={
            host.id: state.snapshot
            for host, state in states.items()
            if not isinstance(state, str) and state.snapshot and host.id not in (*known, case.here)
            if not _is_another_node(case, state.snapshot)
        },
        boots={node: state.boot for node, state in others.items()},
        uptimes={**case.uptimes, **{node: state.uptime for node, state in others.items()}},
        hung=case.hung | {node for node, state in others.items() if state.daemon == Daemon.HUNG.value},
        stopped={node for node, state in others.items() if state.daemon == Daemon.STOPPED.value},
        restarting={*case.restarting, *(node for node, state in known.items() if state.restart_unfinished)},
        files={node: files for node, state in known.items() if (files := _files_in(state))},
    )


def _is_another_node(case: Case, view: Snapshot) -> bool:
    """Return whether a daemon has this cluster's nodelist, so that ssh has merely reached the wrong host."""
    return {node.id: node.name for node in view.nodes} == case.names


def _files_in(state: State) -> Files | None:
    if state.errors:
        errors = daemon_errors(state.errors, privileged=False)
        if not state.version.startswith("corosyncd"):
            errors = [each for each in errors if "the Python package" not in each]  # Corosync needs none.
        return Files(errors) if errors else None
    settings = None
    with suppress(Failed):
        settings = next((shared_settings(*file, version=True) for file in state.files.items()), None)
    pending = [name for name in state.pending if name != KEY and name not in state.refused]
    key_in_force = False if KEY in state.pending else None
    all_stopped = needing_all_stopped(state.needs_restart, settings or {})
    return Files((), pending, state.needs_restart, key_in_force, settings, state.key_digest, all_stopped, state.refused)
