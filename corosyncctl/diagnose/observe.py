"""The ways to obtain a ``Case``: quickly for ``status``, or thoroughly. Modules that are slow to load are imported on demand."""

from __future__ import annotations

import os
import socket
from dataclasses import replace
from pathlib import Path
from typing import Final, NoReturn

from coroipc.errors import LibraryError, TimedOut
from corosyncctl.cluster.flight_record import DEFAULT_FOLDER, state_directory
from corosyncctl.cluster.snapshot import NOT_RESPONDED, Hung, Snapshot, take_probed
from corosyncctl.diagnose.diagnosis import diagnose
from corosyncctl.diagnose.events import Event, recent
from corosyncctl.diagnose.observations import Case
from corosyncctl.tool import UNREACHABLE, Failed, printable

PROBED_NODES: Final = 4
"""If more nodes are in doubt, ``status`` leaves it to ``explain`` to probe them."""


def of_snapshot(snapshot: Snapshot, events: list[Event]) -> Case:
    """Return what a snapshot and the node's record tell, without sending anything."""
    names = {node.id: node.name for node in snapshot.nodes}
    return Case(snapshot.node, names, snapshot, {snapshot.node: events} if events else {}, probed=False)


def quickly(config: str = "") -> Case:
    """Ask the daemon, and probe the network only if a few nodes are missing or have a link down. Raises CorosyncError."""
    try:
        snapshot = take_probed()
    except (LibraryError, TimedOut, Hung) as error:
        return without_daemon(config, hung=not isinstance(error, LibraryError))
    case = of_snapshot(snapshot, recent(state_directory()) if snapshot.corosyncd else [])
    doubtful = [node for node in snapshot.nodes if not node.member or not all(link.connected for link in node.links)]
    if not 0 < len(doubtful) <= PROBED_NODES:
        return case
    from corosyncctl.diagnose.network import examine

    snapshot, heard, network = examine(snapshot)
    return replace(case, snapshot=snapshot, heard=heard, network=network, probed=True)


def without_daemon(config: str, *, hung: bool = False) -> Case:
    """Return what the file and the flight record tell. The local node has the id 0 if the file does not identify it."""
    from corosyncctl.diagnose.files import files_of
    from corosyncd.config.load import DEFAULT_RUN_DIRECTORY, load

    loaded = load(config, starting=True)
    here = loaded.local.node_id if loaded.local else 0
    names = {node.node_id: printable(node.name) or f"node {node.node_id}" for node in loaded.nodes}
    names.setdefault(here, socket.gethostname())
    events = recent(loaded.settings.get("state_dir") or DEFAULT_FOLDER)
    files = files_of(loaded, None)
    case = Case(here, names, None, {here: events} if events else {}, hung={here} if hung else set())
    pid_file = Path(loaded.settings.get("run_dir") or DEFAULT_RUN_DIRECTORY, "corosync.pid")
    return replace(case, files={here: files} if files else {}, process=_is_locked(pid_file) if loaded.settings else None)


def _is_locked(pid_file: Path) -> bool | None:
    """Test the lock without taking it. None if the file cannot be opened: the daemon may have been given another."""
    try:
        with pid_file.open("rb") as file:
            try:
                os.lockf(file.fileno(), os.F_TEST, 0)
            except (BlockingIOError, PermissionError):
                return True
    except OSError:
        return None
    return False


def thoroughly(config: str = "", *, ssh: bool = False) -> Case:
    """Probe the network and read whole records; with ``ssh`` also the other nodes' records and views. Raises CorosyncError."""
    from corosyncctl.diagnose import gathering

    try:
        case = gathering.observe(config, ssh=ssh)
    except Failed:  # There is neither a daemon nor a usable file.
        return without_daemon(config)
    return case if case.snapshot else replace(case, process=without_daemon(config).process)


def fail_without_daemon(case: Case) -> NoReturn:
    """End a command that needs the daemon, with the diagnosis. Raises Failed."""
    instance = os.environ.get("COROSYNC_INSTANCE")
    daemon = f"no daemon for instance {instance}" if instance else "no cluster daemon"
    lines = [line for each in diagnose(case).findings for line in each.lines()]
    # Over ssh, the last line tells a hung daemon from a stopped one.
    lines = [*lines, NOT_RESPONDED] if case.hung else lines
    raise Failed("\n".join([f"{daemon} is responding on this host", *lines]), UNREACHABLE)
