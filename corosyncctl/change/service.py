"""Starts and stops this host's daemon through its init system."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from typing import Final

from coroipc.errors import Busy, LibraryError, NotExist, TryAgain
from corosyncctl.cluster import shutdown
from corosyncctl.cluster.snapshot import time_limit
from corosyncctl.cluster.versions import has_corosyncd
from corosyncctl.tool import Failed
from libcmap import Cmap

SERVICE_SECONDS: Final = 90.0
OUTPUT_BYTES: Final = 1 << 14
"""How much of the end of a command's output is kept."""
_ALREADY_RUNNING: Final = 18
"""The exit status with which corosyncd and Corosync report that a daemon is already running."""


def start(config: str, *, running: bool) -> str:
    """Start the daemon and enable it at boot. Return a description of what was done. Raises Failed."""
    if shutil.which("systemctl"):
        status, output = run("systemctl", "enable", "--now", "corosync")
        if status == 0:
            return "started and enabled"
        if os.path.isdir("/run/systemd/system"):
            raise Failed(f"systemctl could not start corosync; see journalctl -u corosync: {_brief(output)}")
    if shutil.which("rc-service"):
        status, output = run("sh", "-c", "rc-update add corosync && rc-service corosync start")
        how = "started and enabled"
    else:
        daemon = (sys.executable, "-P", "-m", "corosyncd.daemon") if has_corosyncd() else ("corosync",)
        status, output = (0, "") if running else run(*daemon, *(("-c", config) if config else ()))
        how = "started; without an init system it will not start at boot"
    if status not in (0, _ALREADY_RUNNING):
        raise Failed(f"the daemon did not start (status {status}): {_brief(output)}")
    return how


def shut_down() -> None:
    """Shut the daemon down unless a client objects, and wait for its exit. Raises Failed."""
    try:
        with time_limit(SERVICE_SECONDS):
            with suppress(LibraryError):
                shutdown.shut_down(force=False)
            while _is_listening():
                time.sleep(0.1)
    except Busy:
        raise Failed("a client objects to the shutdown, for example Pacemaker; stop it on this node first") from None


def stop() -> None:
    """Shut the daemon down unless a client objects, and disable it at boot. Raises Failed."""
    shut_down()
    if shutil.which("systemctl"):
        run("systemctl", "disable", "--now", "corosync")
    if shutil.which("rc-service"):
        run("sh", "-c", "rc-service corosync stop; rc-update del corosync")


def _is_listening() -> bool:
    try:
        with suppress(TryAgain, NotExist):  # An exiting daemon may remove a connection's files during the handshake.
            Cmap().close()
    except LibraryError:
        return False
    return True


def run(*command: str, seconds: float = SERVICE_SECONDS) -> tuple[int, str]:
    """Return a command's exit status and last output. The output goes to a file, because a daemon would keep a pipe open."""
    with tempfile.TemporaryFile() as output:
        try:
            status = subprocess.call(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True, timeout=seconds
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            return -1, str(error)
        output.seek(max(os.fstat(output.fileno()).st_size - OUTPUT_BYTES, 0))
        return status, output.read(OUTPUT_BYTES).decode(errors="replace")


def _brief(output: str) -> str:
    return " ".join(output.split())[-400:]
