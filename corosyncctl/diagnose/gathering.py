"""Collects a ``Case`` from the local daemon, the network and, over ssh, the other nodes."""

from __future__ import annotations

import json
import sys
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from itertools import chain
from pathlib import Path
from typing import Final

from coroipc.errors import LibraryError, TimedOut
from corosyncctl.cluster.flight_record import state_directory
from corosyncctl.cluster.node_list import setting
from corosyncctl.cluster.snapshot import NOT_RESPONDED, Hung, Snapshot, take_probed
from corosyncctl.diagnose.case import Case
from corosyncctl.diagnose.events import Event, events_in, parse, read_named, recorded, report_skipped
from corosyncctl.diagnose.network import examine
from corosyncctl.logs.hosts import fetch
from corosyncctl.logs.reader import Log
from corosyncctl.ssh import Host, Ssh
from corosyncctl.tool import Failed, printable
from corosyncd.config.load import load
from libcmap import Cmap

_EVENTS: Final = ("corosyncctl", "events", "--json")
_STATUS: Final = ("corosyncctl", "status", "--json")
_LOG_DELAY: Final = timedelta(seconds=2)
"""How much later the journal may date an event than the flight record does."""


def observe(config: str = "", *, ssh: bool = False, need_daemon: bool = False) -> Case:
    """Return what can be known now. Without a daemon, the nodes come from ``config``. Raises Failed, CorosyncError."""
    try:
        snapshot = take_probed()
    except (LibraryError, TimedOut, Hung) as error:
        if need_daemon:
            raise
        case, folder = _without_daemon(config, hung=not isinstance(error, LibraryError))
        events = recorded(folder)
    else:
        snapshot, heard, network = examine(snapshot)
        case = Case(snapshot.node, {node.id: node.name for node in snapshot.nodes}, snapshot, heard=heard, network=network)
        case = replace(case, addresses={node.id: node.links[0].address for node in snapshot.nodes if node.links})
        events = recorded(state_directory()) if snapshot.corosyncd else _upstream_log()
    if events:
        case.records[case.here] = events
    if ssh:
        _ask_others(case)
    return replace(case, asked=ssh)


def observe_or_nothing(config: str) -> Case:
    """As ``observe``; a case without nodes if there is neither a daemon nor a usable configuration."""
    try:
        return observe(config)
    except Failed:
        return Case(0, {}, None)


def _upstream_log() -> list[Event]:
    """Upstream has no flight record; one that is there dates from when corosyncd ran."""
    file = ""
    with suppress(OSError), Cmap() as cmap:
        usable = setting(cmap, "logging.to_logfile") == "yes" and setting(cmap, "logging.timestamp") != "off"
        file = str(setting(cmap, "logging.logfile") or "") if usable else ""
    (log,) = fetch(Ssh(), [Host("this host", local=True)], file).values()
    return events_in([log]) if isinstance(log, Log) else []


def _without_daemon(config: str, hung: bool) -> tuple[Case, str]:
    loaded = load(config)
    if loaded.errors or loaded.local is None:
        fault = loaded.errors[0] if loaded.errors else "it does not list this host"
        raise Failed(f"no daemon is responding, and its configuration file cannot be used: {fault}")
    names = {node.node_id: printable(node.name) or f"node {node.node_id}" for node in loaded.nodes}
    here = loaded.local.node_id
    addresses = {node.node_id: next(iter(node.links.values()), "") for node in loaded.nodes}
    return Case(here, names, None, hung={here} if hung else set(), addresses=addresses), loaded.settings["state_dir"]


def other_hosts(case: Case) -> list[Host]:
    """Return all nodes but this one."""
    return [Host(name, node, case.addresses.get(node, "")) for node, name in case.names.items() if node != case.here]


def read_record(case: Case, node: int, path: Path) -> list[Event]:
    """Read a node's events from a file that the user named, which may have other hosts' lines too. Raises Failed, OSError."""
    aliases = {each: list(filter(None, (name, case.addresses.get(each)))) for each, name in case.names.items()}
    return read_named([path], aliases.pop(node), list(chain.from_iterable(aliases.values())))


def _ask_others(case: Case) -> None:
    ssh = Ssh()
    replies = ssh.run(dict.fromkeys(other_hosts(case), _EVENTS))
    reachable = [host for host, reply in replies.items() if not reply.unreachable]
    for host, reply in ssh.run(dict.fromkeys(reachable, _STATUS)).items():
        if NOT_RESPONDED in reply.error:
            case.hung.add(host.id)
        with suppress(ValueError, KeyError, TypeError):  # Its daemon is down.
            view = Snapshot.from_json(json.loads(reply.output))
            if view.node == host.id:
                case.views[host.id] = view
    records = {host: list(parse(reply.output.split("\n"))) for host, reply in replies.items()}
    current = {host for host in reachable if records[host] and host.id in case.views and case.views[host.id].corosyncd}
    logs = fetch(ssh, (host for host in reachable if host not in current))
    for host, events in records.items():
        log = logs.get(host, "")
        if host.id in case.views and not case.views[host.id].corosyncd:
            events = []  # They date from when corosyncd ran there.
        if isinstance(log, Log) and _supersedes(logged := events_in([log]), events):
            report_skipped(f"the log of {host.name}", log)
            events = logged
        if events:
            case.records[host.id] = events
        else:
            reasons = dict.fromkeys(filter(None, (replies[host].error, log if isinstance(log, str) else "")))
            print(f"corosyncctl: no record of {host.name}: {'; '.join(reasons) or 'it has none'}", file=sys.stderr)


def _supersedes(logged: list[Event], recorded: list[Event]) -> bool:
    """Return whether the log has a start that the flight record lacks, which means that upstream has run since."""
    if not recorded:
        return True
    known = max([recorded[-1].time, *(each.time + _LOG_DELAY for each in recorded if each.kind == "start")])
    return any(each.kind == "start" and each.time > known for each in logged)
