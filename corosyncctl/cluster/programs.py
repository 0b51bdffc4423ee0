"""Finds and runs other software on this host."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from typing import Final

from coroipc.syscalls import memfd_create
from corosyncctl.cluster.pacemaker_presence import PACEMAKER_CIB as PACEMAKER_CIB
from corosyncctl.startup import SYSTEM_DIRECTORIES
from corosyncctl.tool import Failed
from corosyncd.environment import for_tools

RUN_SECONDS: Final = 90.0
OUTPUT_BYTES: Final = 1 << 14
"""How much of the end of a command's output is kept."""
PING_SEND_BUFFER: Final = ("-S", "212992")
"""The option that gives iputils' ping Linux's default send buffer. With its own, it drops pings on a port that queues them."""
_FENCING: Final = {"sbd": "sbd", "pacemakerd": "Pacemaker", "dlm_controld": "DLM"}
_COROSYNC_CONF: Final = {"pcs": "pcs", "crm": "crmsh", "pmxcfs": "pmxcfs"}


class NoReply(Failed):
    """A program has timed out, so what it was asked is not known."""


def relying_on_fencing() -> tuple[str, ...]:
    """Return the installed software that expects a failed node to stay down until it has been fenced."""
    return _installed(_FENCING)


def needing_corosync_conf() -> tuple[str, ...]:
    """Return the installed software that reads corosync.conf and cannot use YAML."""
    return _installed(_COROSYNC_CONF)


def has_pacemaker_cluster() -> bool:
    """Return whether Pacemaker is installed and has been used here. It does not connect to a named instance of the daemon."""
    return not os.environ.get("COROSYNC_INSTANCE") and os.path.exists(PACEMAKER_CIB) and "Pacemaker" in relying_on_fencing()


def may_have_pacemaker_cluster() -> bool:
    """Like ``has_pacemaker_cluster``, but assume that the CIB exists if this user may not look for it."""
    folder = os.path.dirname(PACEMAKER_CIB)
    if any(os.path.isdir(path) and not os.access(path, os.X_OK) for path in (folder, os.path.dirname(folder))):
        return not os.environ.get("COROSYNC_INSTANCE") and "Pacemaker" in relying_on_fencing()
    return has_pacemaker_cluster()


def output_of(command: Sequence[str], seconds: float = 5.0, *, check: bool = True) -> str | None:
    """Return a command's output; None if it is not installed, times out or, with ``check``, fails."""
    try:
        return _captured(command, seconds, check)
    except (OSError, subprocess.SubprocessError):
        return None


def reply_of(command: Sequence[str], seconds: float) -> str:
    """Return a command's output, whatever its exit status; "" if it is not installed. Raises NoReply."""
    try:
        return _captured(command, seconds, False)
    except OSError:
        return ""
    except subprocess.TimeoutExpired:
        raise NoReply(f"{' '.join(command[:2])} did not finish within {seconds:g} s; try again") from None


def _captured(command: Sequence[str], seconds: float, check: bool) -> str:
    return subprocess.run(command, capture_output=True, timeout=seconds, check=check, env=for_tools()).stdout.decode(
        errors="replace"
    )


def run(*command: str, seconds: float = RUN_SECONDS, environment: Mapping[str, str] | None = None) -> tuple[int, str]:
    """Return a command's exit status and last output. By default, it runs in the environment for tools.

    The output goes to a file, because a daemon would keep a pipe open.
    """
    with os.fdopen(memfd_create("output"), "w+b") as output:  # No directory need be writable.
        try:
            status = subprocess.call(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                timeout=seconds,
                env=environment or for_tools(),
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            return -1, str(error)
        output.seek(max(os.fstat(output.fileno()).st_size - OUTPUT_BYTES, 0))
        return status, output.read(OUTPUT_BYTES).decode(errors="replace")


def brief(output: str) -> str:
    """Return the end of a command's output on one line."""
    return " ".join(output.split())[-400:]


def _installed(names_by_command: dict[str, str]) -> tuple[str, ...]:
    path = os.pathsep.join([*os.get_exec_path(), *SYSTEM_DIRECTORIES])
    return tuple(name for command, name in names_by_command.items() if shutil.which(command, path=path))
