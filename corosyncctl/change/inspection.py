"""The agent's ``inspect`` operation: reads this host's daemon and files."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from coroipc.errors import LibraryError, TimedOut
from corosyncctl.agent import operations, portable
from corosyncctl.agent.protocol import PROXMOX_FILE
from corosyncctl.agent.state import State
from corosyncctl.cluster import programs, restart_record, versions
from corosyncctl.cluster.pacemaker_presence import runs_pacemaker
from corosyncctl.cluster.prediction import voting_values
from corosyncctl.cluster.reload_preview import PREDICT_SECONDS, DryRun, predict
from corosyncctl.cluster.snapshot import Hung, Snapshot, take, take_probed, time_limit
from corosyncctl.cluster.uptime import uptime
from corosyncctl.config_files.editor import editor
from corosyncctl.config_files.edits import TOTEM
from corosyncctl.config_files.files import digest, is_private, read_text
from corosyncctl.host import cloud, dependents
from corosyncctl.pacemaker import host_files, publication, reader, stored_cib
from corosyncctl.tool import Failed
from corosyncd.config import source
from corosyncd.config.load import USERS_DIRECTORY, load
from corosyncd.config.packaged_example import is_packaged_example
from corosyncd.knet.key import KEY_FILE
from corosyncd.log.boot_id import boot_id
from libcmap import Cmap


def daemon(probe: bool = False) -> tuple[str, Snapshot | None]:
    """Return whether the daemon is "running", "stopped" or "hung", and its snapshot if it is running."""
    try:
        return "running", take_probed() if probe else take()
    except LibraryError:
        return "stopped", None
    except (Hung, TimedOut):
        return "hung", None


def key_file_of(path: str, suffix: str = "") -> str:
    """Return the key file that a configuration file names, or the default. The file may have been renamed with a suffix."""
    with suppress(Failed):
        return editor(path, read_text(path + suffix) or "").get(TOTEM, "keyfile") or KEY_FILE
    return KEY_FILE


def _default_file(config: str, installed: str | None) -> str:
    """Return the path at which to create a configuration on this host, whose init system starts the daemon ``installed``."""
    path = source.choose(config)[0]
    if not config and path in source.DEFAULT_FILES and is_packaged_example(path):
        path = source.DEFAULT_FILES[0]
    needs_conf = (installed or "").startswith(versions.UPSTREAM) or programs.needing_corosync_conf()
    if config or (versions.has_corosyncd() and not (path in source.DEFAULT_FILES and needs_conf)):
        return path
    return source.DEFAULT_FILES[1]


def inspect(config: str, request: operations.Inspect) -> State:
    """Return this host's state."""
    status, snapshot = daemon(request.probe)
    if snapshot and not request.details:  # A change must find the same file whether or not the daemon is running.
        config = source.specified(config) or snapshot.config_file
    paths = [path for path in source.choose(config) if path]
    host = replace(portable.host_facts(), starts_corosync=lambda: versions.starts_corosync(snapshot))
    loaded = load(config, hint=str(snapshot.node) if snapshot else "", host=host)
    pending = DryRun()
    if snapshot and request.compare:
        with time_limit(PREDICT_SECONDS):
            pending = predict(loaded, try_ports=False)
    key_file = request.key_file or key_file_of(source.choose(config)[0])
    installed = versions.installed(snapshot) if request.installed or snapshot is None else None
    state = State(
        version=versions.running(snapshot) if snapshot else installed or "no daemon installed",
        installed=installed,
        daemon=status,
        snapshot=snapshot,
        node=snapshot.node if snapshot else loaded.local.node_id if loaded.local else None,
        files={path: text for path in paths if (text := read_text(path)) is not None},
        default_file=_default_file(config, installed),
        errors=[str(error) for error in loaded.errors],
        pending=[*pending.refused, *(change.name for change in pending.at_once)],
        needs_restart=[change.name for change in pending.after_restart],
        key_file=key_file,
        key_digest=digest(key_file),
        boot=boot_id(),
        uptime=uptime(),
        refused=pending.refused,
        proxmox=os.path.exists(PROXMOX_FILE),
        needing_corosync_conf=programs.needing_corosync_conf(),
        has_only_example=not config and paths == [source.DEFAULT_FILES[1]] and is_packaged_example(paths[0]),
        dependents=dependents.read() if request.details or request.dependents else None,
        restart_unfinished=restart_record.is_pending(config),
        unclear_encryption=loaded.unclear_encryption,
        private=is_private(paths[0]),
        cloud=cloud.provider(),
        workload=dependents.workload(publication.read(snapshot)) if request.workload and snapshot and runs_pacemaker() else None,
        pacemaker_stopped=request.probe and snapshot is not None and stored_cib.is_unserved(reader.PATIENT_SECONDS),
        cib=stored_cib.read() if request.details or request.dependents else None,
        pacemaker_files=host_files.read() if request.details or request.dependents else None,
    )
    return _with_details(state, paths) if request.details else state


def _with_details(state: State, paths: list[str]) -> State:
    """Add what a cluster change needs."""
    voting = None
    if state.snapshot:
        with time_limit(PREDICT_SECONDS), Cmap() as cmap:
            voting = voting_values(cmap)
    previous = {path: text for path in paths if (text := read_text(f"{os.path.realpath(path)}.bak")) is not None}
    return replace(
        state, voting=voting, previous_files=previous, users=users(paths[0]), has_pacemaker=programs.has_pacemaker_cluster()
    )


def users(path: str) -> dict[str, str]:
    """Return the files in the uidgid.d beside a configuration file, by name."""
    files = Path(path).absolute().parent.glob(f"{USERS_DIRECTORY}/*")
    return {file.name: read_text(str(file)) or "" for file in files if file.is_file() and os.access(file, os.R_OK)}
