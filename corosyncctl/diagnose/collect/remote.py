"""Observes the daemons, files and records of all nodes, over ssh."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import Final

from corosyncctl.agent.client import Agents
from corosyncctl.agent.state import State
from corosyncctl.cluster.reload_preview import KEY
from corosyncctl.cluster.restart_scope import needing_all_stopped
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.cluster.unconfigured import Outline, Unconfigured
from corosyncctl.config_files.edits import shared_settings
from corosyncctl.diagnose.collect.events import events_in, parse, report_skipped, supersedes
from corosyncctl.diagnose.collect.files import daemon_errors
from corosyncctl.diagnose.collect.observe import thoroughly
from corosyncctl.diagnose.collect.unconfigured import without_tool
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.model.observations import Daemon, Files, Observations
from corosyncctl.logs.hosts import fetch
from corosyncctl.logs.reader import Log
from corosyncctl.pacemaker.workload import Workload
from corosyncctl.ssh import NOT_INSTALLED, Ssh, TargetHost
from corosyncctl.tool import Failed

_EVENTS: Final = ("corosyncctl", "events", "--json")


def everywhere(config: str) -> Observations:
    """Collect the full local observations, and add every node's daemon state, files and flight record. Raises CorosyncError."""
    agents = Agents(config)
    observed, _ = with_survey(config, agents, lambda: thoroughly(config))
    return replace(observed, records=observed.records | records_of(observed, agents.ssh))


def with_survey(config: str, agents: Agents, observe: Callable[[], Observations]) -> tuple[Observations, list[State]]:
    """Ask all nodes while this one is observed. Return the combined observations, and the nodes' replies."""
    with ThreadPoolExecutor(1) as pool:
        asked = pool.submit(survey, config, probe=True, agents=agents)
        observed = replace(observe(), asked=True)
    with suppress(Failed):  # The list of hosts is unavailable; the finding about the local file gives the reason.
        states = asked.result()
        replies = [each for each in states.values() if isinstance(each, State)]
        return with_states(observed, states, None if config else agents.ssh), replies
    return observed, []


def other_hosts(observed: Observations) -> list[TargetHost]:
    """Return all nodes but this one."""
    return [
        TargetHost(name, node, observed.addresses.get(node, "")) for node, name in observed.names.items() if node != observed.here
    ]


def records_of(observed: Observations, ssh: Ssh) -> dict[int, list[Event]]:
    """Fetch the flight record of every other node, or its log if Corosync has run there more recently than corosyncd."""
    found = {}
    replies = ssh.run(
        {host: _EVENTS for host in other_hosts(observed) if host.id not in {*observed.strangers, *observed.unconfigured}}
    )
    upstream = {node for node, view in observed.views.items() if not view.corosyncd}
    records = {host: [] if host.id in upstream else list(parse(reply.output.split("\n"))) for host, reply in replies.items()}
    logs = fetch(
        ssh, (host for host in replies if not replies[host].unreachable and not (records[host] and host.id in observed.views))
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
        return agents.states(local.hosts(), probe=probe, installed=True, workload=True)
    nodes = local.snapshot.nodes
    hosts = [TargetHost(node.name, node.id, node.links[0].address if node.links else "", node.id == local.node) for node in nodes]
    return agents.states(hosts, probe=probe, installed=True, workload=True)


def with_states(observed: Observations, states: Mapping[TargetHost, State | str], ssh: Ssh | None = None) -> Observations:
    """Add the agents' replies to the observations. With ``ssh``, also look at the missing hosts that have no corosyncctl.

    A daemon of another cluster, or with another id than the one addressed, has no view of this ring.
    """
    if observed.here in observed.unconfigured:  # The hosts in an example's nodelist are no peers of this one.
        return replace(observed, asked=True)
    own = next((state for host, state in states.items() if host.id == observed.here and not isinstance(state, str)), None)
    cluster = Outline.of_snapshot(observed.snapshot) if observed.snapshot else own.outline if own else None
    members = {observed.here, *(node.id for node in (observed.snapshot.nodes if observed.snapshot else ()) if node.member)}
    absent = {host: state for host, state in states.items() if host.id not in members}
    unconfigured = _unconfigured(absent, cluster, ssh) if cluster else {}
    states = {host: state for host, state in states.items() if host.id not in unconfigured}
    known = {
        host.id: state
        for host, state in states.items()
        if not isinstance(state, str) and state.node in (host.id, None)
        if host.id in members or not (cluster and state.snapshot and Outline.of_snapshot(state.snapshot).is_foreign_to(cluster))
    }
    others = {node: state for node, state in known.items() if node != observed.here}
    workloads = {observed.here: observed.workload} | {node: state.workload for node, state in others.items()}
    return replace(
        observed,
        asked=True,
        views={node: state.snapshot for node, state in others.items() if state.snapshot},
        strangers={
            host.id: state.snapshot
            for host, state in states.items()
            if not isinstance(state, str) and state.snapshot and host.id not in (*known, observed.here)
            if not _is_another_node(observed, state.snapshot)
        },
        boots={node: state.boot for node, state in others.items()},
        uptimes={**observed.uptimes, **{node: state.uptime for node, state in others.items()}},
        hung=observed.hung | {node for node, state in others.items() if state.daemon == Daemon.HUNG.value},
        stopped={node for node, state in others.items() if state.daemon == Daemon.STOPPED.value}.union(unconfigured),
        unconfigured=unconfigured,
        restarting={*observed.restarting, *(node for node, state in known.items() if state.restart_unfinished)},
        files={node: files for node, state in known.items() if (files := _files_in(state))},
        workload=_workload(observed, others.values()),
        workloads={node: workload for node, workload in workloads.items() if workload and node in members},
        stopped_pacemakers=[
            *observed.stopped_pacemakers,
            *(node for node, state in others.items() if state.pacemaker_stopped and node in members),
        ],
    )


def _unconfigured(absent: Mapping[TargetHost, State | str], cluster: Outline, ssh: Ssh | None) -> dict[int, Unconfigured]:
    found = {
        host.id: each for host, state in absent.items() if isinstance(state, State) and (each := state.unconfigured(cluster))
    }
    bare = [host for host, state in absent.items() if isinstance(state, str) and state.startswith(f"corosyncctl {NOT_INSTALLED}")]
    return found | (without_tool(ssh, bare, cluster) if ssh and bare else {})


def _workload(observed: Observations, others: Iterable[State]) -> Workload | None:
    """Prefer the Pacemaker of a quorate node, since only that one acts."""
    quorate = (state.workload for state in others if state.snapshot and state.snapshot.quorate)
    return next((each for each in quorate if each and not each.unknown), observed.workload)


def _is_another_node(observed: Observations, view: Snapshot) -> bool:
    """Return whether a daemon has this cluster's nodelist, so that ssh has merely reached the wrong host."""
    return {node.id: node.name for node in view.nodes} == observed.names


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
