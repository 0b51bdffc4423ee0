"""The agent's operations on this node's services."""

from __future__ import annotations

import json
import os
import stat
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from corosyncctl.change import inspection, service
from corosyncctl.change.codec import decode, encode
from corosyncctl.change.conversion import convert
from corosyncctl.change.edits import settings_of
from corosyncctl.change.files import read_text, replace_file
from corosyncctl.change.lock import lock_folder
from corosyncctl.change.operations import Done, Inspect
from corosyncctl.change.protocol import Message
from corosyncctl.cluster import programs, versions
from corosyncctl.stack import init_system, operations, pacemaker
from corosyncctl.stack.operations import DAEMON, DEVICE, DLM, PACEMAKER, Record, Stack
from corosyncctl.tool import Failed, listed
from corosyncd.config import source

RECORD_FILE: Final = ".corosyncctl.restart"
LOCKSPACES: Final = Path("/sys/kernel/dlm")
PROXMOX_WATCHDOG: Final = Path("/run/watchdog-mux.active")
"""watchdog-mux keeps this directory while Proxmox VE's HA manager is connected to it."""
OUTPUT_LINES: Final = 20
"""How many lines of a failed command's output are shown."""
SBD_SECONDS: Final = 90.0
_SBD: Final = "sbd"
_START_SECONDS: Final = 660.0
"""A little more than the daemon's unit allows."""


def _inspect(config: str, request: Inspect) -> Stack:
    state = inspection.inspect(config, request)
    known = [DEVICE, DLM, PACEMAKER]
    others = [name for name in init_system.dependents([DAEMON, *known]) if name not in (*known, _SBD)]
    settings = next((settings_of(*file) for file in state.files.items()), {})
    configured = {
        DEVICE: "quorum.device.model" in settings,
        DLM: init_system.is_enabled(DLM),
        PACEMAKER: programs.has_pacemaker_cluster() or init_system.is_enabled(PACEMAKER),
    }
    record, seconds = _read_record(config)
    return Stack(
        state,
        has_init=init_system.is_running(),
        services=[name for name in (*known, *others) if init_system.is_active(name)],
        configured=[name for name in known if configured[name]],
        enabled=init_system.is_enabled(DAEMON),
        pacemaker=pacemaker.status(),
        lockspaces=_lockspaces(),
        sbd=init_system.is_active(_SBD),
        pmxcfs=init_system.is_active("pve-cluster"),
        proxmox_ha=PROXMOX_WATCHDOG.exists(),
        record=record,
        record_seconds=seconds,
    )


def _lockspaces() -> list[str]:
    return sorted(each.name for each in LOCKSPACES.glob("*"))


def _read_record(config: str) -> tuple[Record | None, float]:
    path = Path(lock_folder(config), RECORD_FILE)
    try:
        return decode(Record, json.loads(path.read_bytes())), abs(time.time() - path.stat().st_mtime)
    except FileNotFoundError:
        return None, 0
    except ValueError as error:
        raise Failed(f"{path} is damaged ({error}); delete it, and check the node's services and standby state") from None


def _store(config: str, request: operations.Store) -> Message:
    path = Path(lock_folder(config), RECORD_FILE)
    if request.record is None:
        path.unlink(missing_ok=True)
    else:
        replace_file(str(path), json.dumps(encode(request.record)).encode(), 0o600, backup=False)
    return Message()


def _test(config: str, _request: Message) -> Done:
    snapshot = inspection.daemon()[1]
    status, output = service.run(*versions.daemon_command(snapshot), "-t", *(("-c", config) if config else ()))
    name = versions.installed(snapshot)
    if status or name is None:
        raise Failed(f"{name or 'the installed daemon'} would not start: {' '.join(output.split())[-400:]}")
    return Done(f"{name} accepts the configuration")


def _stop(_config: str, request: operations.Services) -> Done:
    stopped = []
    for name in request.names:
        if name != PACEMAKER:
            _require_released()
        if init_system.is_active(name):
            init_system.stop(name, operations.PACEMAKER_SECONDS + 60 if name == PACEMAKER else service.SERVICE_SECONDS)
            stopped.append(name)
        elif name == DAEMON and inspection.daemon()[0] != "stopped":  # It was started by hand.
            service.shut_down()
            stopped.append(name)
    if DAEMON in request.names:
        _await_sbd()
    return Done(f"stopped {listed(stopped)}" if stopped else "already stopped")


def _require_released() -> None:
    """Refuse to stop the lower layers under a client that would get the node fenced."""
    if init_system.is_active(PACEMAKER) or pacemaker.is_responding():
        raise Failed("Pacemaker is still running, so the daemon was left running; see crm_mon -1")
    if lockspaces := _lockspaces():
        raise Failed(f"the DLM lockspace {listed(lockspaces)} is still in use, so the daemon was left running; unmount it")


def _await_sbd() -> None:
    """Wait for sbd, which stops with the daemon but not in order with it. A start would otherwise cancel its stop."""
    deadline = time.monotonic() + SBD_SECONDS
    while init_system.is_active(_SBD):
        if time.monotonic() > deadline:
            raise Failed("sbd has not stopped with the daemon; see journalctl -u sbd")
        time.sleep(0.2)


def _start(_config: str, request: operations.Services) -> Done:
    started = []
    for name in request.names:
        if not (name == DAEMON and inspection.daemon()[0] != "stopped"):
            init_system.start(name, _START_SECONDS)
            started.append(name)
    return Done(f"started {listed(started)}" if started else "already running")


def _run(config: str, request: operations.Command) -> operations.Ran:
    with suppress(PermissionError):
        os.setsid()  # Outlive an interrupted caller on this host too, so that a rerun waits for the command.
    os.chdir("/")
    status, output = service.run("sh", "-c", request.command, seconds=operations.COMMAND_SECONDS)
    return operations.Ran(status, output.splitlines()[-OUTPUT_LINES:], list(_adapt(config, request.enabled)))


def _adapt(config: str, enabled: bool | None) -> Iterator[str]:
    """Fit the host to the installed daemon, and undo what package scripts have done to its service. Yield what was done."""
    yaml_path, conf_path = source.DEFAULT_FILES
    if source.choose(config)[0] == yaml_path and (versions.installed(None) or "").startswith(versions.UPSTREAM):
        notes = _convert(yaml_path, conf_path)
        yield from (f"converted {yaml_path} to {conf_path}", *notes)
    state = inspection.inspect(config, Inspect(installed=True))
    if state.outdated or state.pending or state.needs_restart:  # For example, it runs with the package's own configuration.
        _stop(config, operations.Services([PACEMAKER, DLM, DEVICE, DAEMON]))
        yield "stopped the daemon, which the command had started too early"
    if enabled is not None and init_system.is_enabled(DAEMON) != enabled:
        init_system.enable(DAEMON, enabled)
        yield f"{'enabled' if enabled else 'disabled'} the daemon at boot again"


def _convert(yaml_path: str, conf_path: str) -> list[str]:
    """Replace the YAML file with a corosync.conf, and return the conversion's notes. Both previous files are kept as FILE.bak."""
    converted = convert(yaml_path, on_this_host=False)
    if converted.errors:
        raise Failed(f"{yaml_path} cannot be converted for Corosync: {converted.errors[0]}")
    if read_text(conf_path) != converted.text:
        replace_file(conf_path, converted.text.encode(errors="surrogateescape"), stat.S_IMODE(os.stat(yaml_path).st_mode))
    os.replace(yaml_path, f"{yaml_path}.bak")
    return converted.notes


HANDLERS: Final = (
    operations.INSPECT.served_by(_inspect),
    operations.TEST.served_by(_test),
    operations.STORE.served_by(_store),
    operations.STOP.served_by(_stop),
    operations.START.served_by(_start),
    operations.RUN.served_by(_run),
    *pacemaker.HANDLERS,
)
