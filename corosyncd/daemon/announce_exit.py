"""``corosyncd --announce-exit``: the init system reports a daemon whose processes were all killed."""

from __future__ import annotations

import sys
from typing import Final

from corosyncd.transport import exit_notice

DEFAULT_PID_FILE: Final = "/var/run/corosync.pid"


def announce_exit(pid_file: str) -> int:
    """Send the exit notice of the daemon with that pid file; returns the exit status."""
    path = pid_file + exit_notice.SUFFIX
    try:
        if exit_notice.announce(path):
            return 0
        problem = "a process of the daemon is still running"
    except OSError as error:
        problem = f"{path}: {error.strerror}"
    print(f"corosyncd: exit not announced: {problem}", file=sys.stderr)
    return 1
