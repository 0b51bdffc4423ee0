"""The one way to stop the local daemon: never under a client that would get the node fenced, and so that it stays down.

A daemon that exits by itself leaves systemd without a stop job. corosync-qdevice and Pacemaker then fail and are restarted, which
starts the daemon again, and sbd keeps running with an armed watchdog, since its PartOf follows only jobs (sbd.service).
A stop job alone would ignore a client's veto, so the clients are asked first.
"""

from __future__ import annotations

import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from coroipc.errors import Busy, LibraryError, NotExist, TryAgain
from coroipc.handshake import listener_of
from corosyncctl.cluster import init_system, units
from corosyncctl.cluster.programs import NoReply, output_of, reply_of
from corosyncctl.cluster.snapshot import time_limit
from corosyncctl.host import dlm, sbd
from corosyncctl.pacemaker import tools
from corosyncctl.tool import Failed, listed, polling
from corosyncd import sbd_processes
from corosyncd.environment import for_tools
from libcfg import Cfg, ShutdownFlag
from libcmap import Cmap

DAEMON: Final = "corosync"
PACEMAKER: Final = tools.SERVICE
EXIT_SECONDS: Final = 90.0
SYSTEMD_DIRECTORY: Final = Path("/run/systemd/system")
"""It exists if the host was booted with systemd; see sd_booted(3)."""


def shut_down(*, force: bool, ask_clients: bool = True) -> list[str]:
    """Shut the daemon down, and return warnings about what may start it again. Raises CorosyncError.

    Unless ``force`` is set, raises Busy if a client objects, and Failed if Pacemaker or DLM needs the daemon; nothing is stopped
    then. Without ``ask_clients``, the init system stops even a daemon that is hung.
    """
    if not force:
        require_released()
    if not ask_clients and init_system.is_active(DAEMON):
        init_system.stop(DAEMON)
        return []
    return _request(force)


def shut_down_and_wait(*, ask_clients: bool) -> None:
    """Shut the daemon down if it is running, and wait until it and sbd have exited. Raises Failed."""
    try:
        with time_limit(2 * EXIT_SECONDS):
            with suppress(LibraryError):
                shut_down(force=False, ask_clients=ask_clients)
            while _is_listening():
                time.sleep(0.1)
    except Busy:
        raise Failed("a client objects to the shutdown; stop it on this node first") from None
    # sbd stops with the daemon, but not in order with it. A start would cancel its stop.
    if not _is_named_instance() and all(init_system.is_active(sbd.SERVICE) for _ in polling(EXIT_SECONDS, 0.2)):
        raise Failed("sbd has not stopped with the daemon; see journalctl -u sbd")


def require_released() -> None:
    """Raise Failed while Pacemaker or a lockspace needs the daemon. Either can have started since the guard was asked."""
    if _is_named_instance():
        return
    if tools.is_running() or tools.is_responding():
        raise Failed("Pacemaker is still running, so the daemon was left running; see crm_mon -1")
    if lockspaces := dlm.lockspaces():
        raise Failed(f"the DLM lockspace {listed(lockspaces)} is still in use, so the daemon was left running; unmount it")


def _is_named_instance() -> bool:
    return bool(os.environ.get("COROSYNC_INSTANCE"))


def _is_listening() -> bool:
    try:
        with suppress(TryAgain, NotExist):  # An exiting daemon may remove a connection's files during the handshake.
            Cmap().close()
    except LibraryError:
        return False
    return True


def _request(force: bool) -> list[str]:
    with Cfg() as cfg:
        flag = ShutdownFlag.REGARDLESS if force else ShutdownFlag.REQUEST
        if not (managed := _is_run_by_systemd(cfg)):
            if not force and sbd_processes.inquisitor() is not None and _is_in_unit(cfg):
                raise Failed("systemd does not respond, and without it sbd would reset this host; see systemctl status corosync")
            risks = ["systemd does not respond, and may start the daemon again"] if managed is None and _is_in_unit(cfg) else []
            if risks and not force:
                raise Failed(f"{risks[0]}; see systemctl status corosync")
            cfg.try_shutdown(flag)
            return risks
        dependents = units.restarting_dependents()
        if force:
            # systemd stops Pacemaker before the daemon and sbd, so the resources are down before the watchdog is disarmed.
            if error := _stop_unit():
                cfg.try_shutdown(flag)
        else:
            with _starts_deferred():
                cfg.try_shutdown(flag)
                error = _stop_unit()
    warnings = [f"systemctl stop {units.UNIT} failed, so the units that depend on it were not stopped: {error}"] if error else []
    # A unit that only wants the daemon is meant to run without it, as Proxmox's pve-cluster is, so it is not stopped.
    if remaining := [unit.name for unit in dependents if error or not unit.requires]:
        warnings.append(f"systemd starts the daemon again if it restarts {listed(remaining)}")
    return warnings


def _is_run_by_systemd(cfg: Cfg) -> bool | None:
    """Return whether this connection's daemon is the unit's, not another instance or one started by hand; None on a timeout."""
    try:
        found = units.show([units.UNIT], "MainPID", ask=lambda command: reply_of(command, init_system.QUERY_SECONDS))
    except NoReply:
        return None
    main = found[0].get("MainPID", "0") if found else "0"
    if main == "0":
        return False
    try:
        # corosyncd's sockets need not belong to its main process.
        return _control_groups(cfg) == Path(f"/proc/{main}/cgroup").read_text()
    except OSError:  # The processes are hidden. Without a stop job, sbd would keep its watchdog armed.
        return not _is_named_instance()


def _is_in_unit(cfg: Cfg) -> bool:
    """Return whether the daemon is in the unit's control group. This needs no reply from systemd."""
    try:
        return f"/{units.UNIT}\n" in _control_groups(cfg)
    except OSError:  # The daemon is hidden, so assume that it is where systemd would have put it.
        return SYSTEMD_DIRECTORY.is_dir() and not _is_named_instance()


def _control_groups(cfg: Cfg) -> str:
    with socket.socket(fileno=os.dup(cfg.fileno())) as connection:
        listener, _ = listener_of(connection)
    return Path(f"/proc/{listener}/cgroup").read_text()


def _stop_unit() -> str:
    """Stop the daemon's unit and those that require it. Return the error, or "". The units' own timeouts limit the wait."""
    command = ("systemctl", "--no-ask-password", "stop", units.UNIT)
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", check=False, env=for_tools()
    )
    return (" ".join(done.stderr.split()) or f"status {done.returncode}") if done.returncode else ""


@contextmanager
def _starts_deferred() -> Iterator[None]:
    """Keep systemd from starting the daemon between its exit and the stop job, which cancels any start that is waiting.

    A start job waits for units that are ordered before it. The transient one here is starting for as long as this process lives,
    so a killed command leaves nothing behind. If it cannot be created, the stop job ends a daemon that has begun to start.
    """
    name = f"corosync-leave-{os.getpid()}.service"
    properties = ("Type=oneshot", f"Before={units.UNIT}", "DefaultDependencies=no", "SuccessExitStatus=SIGTERM")
    options = ("--no-ask-password", "--no-block", "--collect", f"--unit={name}", *(f"--property={each}" for each in properties))
    created = output_of(["systemd-run", *options, "tail", f"--pid={os.getpid()}", "-f", "/dev/null"]) is not None
    try:
        yield
    finally:
        if created:
            output_of(["systemctl", "stop", name])
