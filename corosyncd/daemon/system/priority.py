"""The scheduling priority of the daemon's processes: real time, as upstream, unless ``system.sched_rr`` is no.

All of them have the same priority, like the threads of upstream's one process. The ring waits for the engines and the counters'
writers, sbd for the votequorum engine, and the clients of a crashed daemon for the fork server, so none of these may be starved.
"""

from __future__ import annotations

import contextlib
import os
from typing import Final

from corosyncd.daemon.system import process
from corosyncd.log.api import Logger

NICE_VALUES: Final = {"max": -20, "min": 19}


class Priority:
    """Sets the executive's scheduling priority."""

    def __init__(self, realtime: bool, nice: str | None, move_to_root_cgroup: str, log: Logger) -> None:
        """``nice`` is ``system.priority`` (a nice value, max or min), which applies without real-time priority.

        ``move_to_root_cgroup`` is yes, no or auto. With auto, the process moves only if real-time priority is denied.
        """
        self.status = "off"
        """When the executive has real-time priority: ``always``, ``off``, or ``denied`` by the kernel."""
        if move_to_root_cgroup == "yes":
            try:
                process.move_to_root_cgroup()
            except OSError as error:
                log.warning("cgroup_move_failed", reason=error.strerror)
        if realtime:
            try:
                _set_realtime(may_move=move_to_root_cgroup == "auto")
                self.status = "always"
                return
            except OSError as error:
                log.warning("realtime_denied", wanted="real-time priority", reason=error.strerror)
                self.status = "denied"
        if realtime or nice is not None:
            wanted = nice or "max"  # Upstream also falls back on the highest ordinary priority.
            value = int(NICE_VALUES.get(wanted, wanted))
            try:
                os.setpriority(os.PRIO_PROCESS, 0, value)
            except OSError as error:
                if nice is not None:
                    log.warning("nice_failed", nice=value, reason=error.strerror)


def inherit_priority(executive: int, *, realtime: bool) -> None:
    """Give the calling process the priority that the executive took after forking it. Raises OSError if real time is denied."""
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, os.getpriority(os.PRIO_PROCESS, executive))
    if realtime:
        # If the executive has what this process is denied, it got it by moving to the root cgroup.
        _set_realtime(may_move=os.sched_getparam(executive).sched_priority > 0)


def _set_realtime(*, may_move: bool) -> None:
    try:
        process.set_realtime(0)
    except OSError:
        if not may_move:
            raise
        process.move_to_root_cgroup()
        process.set_realtime(0)
