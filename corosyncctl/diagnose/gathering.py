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
from corosyncctl import ssh as remote
from corosyncctl.cluster.flight_record import state_directory
from corosyncctl.cluster.node_list import setting
from corosyncctl.cluster.snapshot import NOT_RESPONDED, Hung, Snapshot, take_probed
from corosyncctl.diagnose.case import Case
from corosyncctl.diagnose.events import Event, parse, read, recorded
from corosyncctl.diagnose.network import examine
from corosyncctl.tool import Failed, printable
from corosyncd.config.load import load
from libcmap import Cmap

_EVENTS: Final = "corosyncctl events --json"
_STATUS: Final = "corosyncctl status --json"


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
    return Case(here, names, None, hung={here} if hung else set()), loaded.settings["state_dir"]


def _ask_others(case: Case) -> None:
    others = {node: name for node, name in case.names.items() if node != case.here}
    lines = [(node, line) for node in others for line in (_EVENTS, _STATUS)]
    replies = remote.run_all({(node, line): remote.command(others[node], line) for node, line in lines})
    case.records.update(_records({node: replies[node, _EVENTS] for node in others}, others))
    for node in others:
        reply = replies[node, _STATUS]
        if NOT_RESPONDED in reply.error:
            case.hung.add(node)
        with suppress(ValueError, KeyError, TypeError, IndexError):  # Its daemon is down, or the host is unreachable.
            view = Snapshot.from_json(json.loads(reply.output.splitlines()[-1]))
            if view.node == node:
                case.views[node] = view


def _records(replies: Mapping[int, remote.Reply], names: Mapping[int, str]) -> Iterator[tuple[int, list[Event]]]:
    for node, (output, error) in replies.items():
        if events := list(parse(output.splitlines())):
            yield node, events
        else:
            print(f"corosyncctl: no record of {names[node]}: {error or 'it has none'}", file=sys.stderr)
