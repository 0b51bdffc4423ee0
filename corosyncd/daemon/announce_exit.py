"""``corosyncd --announce-exit``, which the init system runs to notify the cluster that the daemon was killed."""

from __future__ import annotations

import os
import sys
from typing import Final

from corosyncd.transport import exit_notice

DEFAULT_PID_FILE: Final = "/var/run/corosync.pid"


def configured_pid_file(config_file: str) -> str:
    """Return the path of the pid file that a configuration selects.

    Nothing else in the file is validated or resolved: the other nodes are waiting, and the file may have become invalid since the
    start.
    """
    from corosyncd.config import source
    from corosyncd.config.problems import Problems
    from corosyncd.config.tree import Scalar, find

    run_dir = find(source.read(source.candidates(config_file)[0], Problems()), "system", "run_dir")
    return os.path.join(run_dir.text, "corosync.pid") if isinstance(run_dir, Scalar) else DEFAULT_PID_FILE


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
