"""Reads this host's sbd: its configuration, the header of its disk, and its processes. Source: sbd(8) and sbd-inquisitor.c."""

from __future__ import annotations

import platform
import re
from contextlib import suppress
from typing import Final

from coroipc.library import Deadline
from corosyncctl.cluster import init_system, units
from corosyncctl.cluster.programs import NoReply, output_of
from corosyncctl.guard.facts import Sbd
from corosyncctl.guard.sbd import seconds_of
from corosyncd import sbd_processes
from corosyncd.sbd_settings import find_file, read_settings

SERVICE: Final = "sbd"
_ASK_SECONDS: Final = 10.0
_DEFAULT_TIMEOUT: Final = "15" if platform.machine().startswith("s390") else "5"


def read(deadline: Deadline | None = None) -> Sbd | None:
    """Return sbd's settings, or None if it neither runs nor starts with the daemon. The deadline applies if it runs."""
    running, file = sbd_processes.inquisitor() is not None, find_file()
    try:
        running = running or init_system.is_active(SERVICE)
        if not (running or (file and init_system.is_enabled(SERVICE))):
            return None
    except NoReply:  # The process would have been found. A start needs the init system, and so fails by itself.
        return None
    if (settings := read_settings(file)) is None:
        return Sbd(running)
    variables, options, disks = settings
    outdated, usable = False, len(disks)
    if running:
        with suppress(OSError, ValueError):
            outdated = file is not None and file.stat().st_mtime > sbd_processes.PID_FILE.stat().st_mtime
            usable = sbd_processes.watched_disks(int(sbd_processes.PID_FILE.read_text())) if disks else 0
    # One of two disks is enough. With -z, the cluster's health counts even if the disks work.
    diskless = usable < (2 if len(disks) > 2 else 1) or "-z" in options
    name = options.get("-n", platform.node())
    if disks:
        header = _header(disks, deadline)
        timeout, msgwait = header.get("watchdog"), header.get("msgwait")
    else:
        timeout, msgwait = seconds_of(options.get("-1") or variables.get("SBD_WATCHDOG_TIMEOUT") or _DEFAULT_TIMEOUT), None
    name_may_be_new = outdated and name.lower() != platform.node().lower()
    return Sbd(running, diskless, timeout, outdated, msgwait, name, name_may_be_new, has_edited_unit(deadline))


def has_edited_unit(deadline: Deadline | None = None) -> bool:
    """Return whether sbd's unit may override its file. sbd overwrites its command line, so its process does not tell."""
    shown = units.show([f"{SERVICE}.service"], "FragmentPath", "DropInPaths", ask=lambda command: _ask(command, deadline))
    paths = " ".join(value for unit in shown for value in unit.values()).split()
    return any(path.startswith(("/etc/", "/run/")) and f"/{SERVICE}.service" in path for path in paths)


def _header(disks: list[str], deadline: Deadline | None) -> dict[str, int]:
    """Return the timeouts on the first disk that can be read. sbd requires the same ones on all."""
    dump = next(filter(None, (_ask(["sbd", "-d", disk, "dump"], deadline) for disk in disks)), "")
    return {name: int(value) for name, value in re.findall(r"^Timeout \((\w+)\) *: (\d+)", dump, re.MULTILINE)}


def _ask(command: list[str], deadline: Deadline | None) -> str | None:
    return output_of(command, deadline.left() if deadline else _ASK_SECONDS)
