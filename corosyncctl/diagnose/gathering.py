"""Collects a ``Case`` from the local daemon, the network and, over ssh, the other nodes."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from coroipc.errors import LibraryError, TimedOut
from corosyncctl.cluster.flight_record import state_directory
from corosyncctl.cluster.node_list import setting
from corosyncctl.cluster.snapshot import NOT_RESPONDED, Hung, Snapshot, take_probed
from corosyncctl.diagnose.case import Case
from corosyncctl.diagnose.events import Event, parse, read, recorded
from corosyncctl.diagnose.network import examine
from corosyncctl.ssh import Host, Reply, Ssh
from corosyncctl.tool import Failed, printable
from corosyncd.config.load import load
from libcmap import Cmap

_EVENTS: Final = ("corosyncctl", "events", "--json")
_STATUS: Final = ("corosyncctl", "status", "--json")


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
    with suppress(OSError), Cmap() as cmap:
        if setting(cmap, "logging.to_logfile") == "yes" and (path := setting(cmap, "logging.logfile")):
            return read([Path(str(path))])
    return []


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


def _ask_others(case: Case) -> None:
    ssh = Ssh()
    replies = ssh.run(dict.fromkeys(other_hosts(case), _EVENTS))
    case.records.update(_records(replies))
    for host, reply in ssh.run({host: _STATUS for host in replies if not replies[host].unreachable}).items():
        if NOT_RESPONDED in reply.error:
            case.hung.add(host.id)
        with suppress(ValueError, KeyError, TypeError):  # Its daemon is down.
            view = Snapshot.from_json(json.loads(reply.output))
            if view.node == host.id:
                case.views[host.id] = view


def _records(replies: Mapping[Host, Reply]) -> Iterator[tuple[int, list[Event]]]:
    for host, reply in replies.items():
        if events := list(parse(reply.output.splitlines())):
            yield host.id, events
        else:
            print(f"corosyncctl: no record of {host.name}: {reply.error or 'it has none'}", file=sys.stderr)
