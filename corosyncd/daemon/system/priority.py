"""The scheduling priority of the daemon's processes: real time, as upstream, unless ``system.sched_rr`` is no.

Engines run one level below the executive, except during a synchronisation. The whole ring then waits for them, so they
inherit the executive's priority; otherwise tasks at that priority could starve them while the node remains a member.

The votequorum engine always has the executive's priority, because sbd resets a node if that engine does not reply, and a
real-time executive on an overloaded host could starve it.

So does the fork server, which must not lose the CPU to sbd while it ends the connections of a crashed daemon. The log process and
the counters' writers run at the engines' level, or a busy daemon would starve them; upstream does their work in real time too.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Sequence
from typing import Final

from corosyncd.daemon.system import process
from corosyncd.log.api import Logger

NICE_VALUES: Final = {"max": -20, "min": 19}


class Priority:
    """Sets the executive's scheduling priority, and keeps the engines' in step with it."""

    def __init__(self, realtime: bool, nice: str | None, move_to_root_cgroup: str, log: Logger) -> None:
        """``nice`` is ``system.priority`` (a nice value, max or min), which applies without real-time priority.

        ``move_to_root_cgroup`` is yes, no or auto. With auto, the process moves only if real-time priority is denied.
        """
        self.status = "off"
        """When the executive has real-time priority: ``always``, ``off``, or ``denied`` by the kernel."""
        self.engine_pids: Callable[[], Sequence[int]] = tuple
        """The processes that take part in a failover; set by the node."""
        self.polled_pids: Callable[[], Sequence[int]] = tuple
        """The subset of those processes whose replies clients use as a liveness check for the node."""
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

    def schedule_engines(self, *, synchronising: bool) -> None:
        """Set the engines' priorities. Call this at the start and at the end of each synchronisation."""
        if self.status != "always":
            return
        polled = self.polled_pids()
        for pid in self.engine_pids():
            with contextlib.suppress(OSError):  # An engine may just have died.
                process.set_realtime(pid, below_maximum=0 if synchronising or pid in polled else 1)


def inherit_priority(executive: int, *, realtime: bool) -> None:
    """Give the calling process the priority that the executive took after forking it. Raises OSError if real time is denied."""
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, os.getpriority(os.PRIO_PROCESS, executive))
    if realtime:
        # If the executive has what this process is denied, it got it by moving to the root cgroup.
        _set_realtime(may_move=os.sched_getparam(executive).sched_priority > 0)


def _set_realtime(*, may_move: bool) -> None:
    try:
        process.set_realtime(0, 0)
    except OSError:
        if not may_move:
            raise
        process.move_to_root_cgroup()
        process.set_realtime(0, 0)
