"""The daemon's priority until ``priority`` takes over. This module is loaded before all others, so it imports almost nothing.

A start needs about a second of CPU time, which a busy host can stretch until a restarted daemon rejoins too late.
"""

import os

REALTIME_LEVEL = 1
"""Above every ordinary process, and below sbd and any other real-time one."""
NICE = -20


class StartPriority:
    """Raises the priority of this process and of the children that it forks, and can restore it."""

    def __init__(self) -> None:
        self._realtime = False
        self._former_nice: int | None = None

    def take(self) -> None:
        """Take real-time priority, or else the highest ordinary one, unless the caller has chosen a scheduling policy."""
        try:
            if os.sched_getscheduler(0) != os.SCHED_OTHER:
                return
            # A daemon that is denied its final level must not be left in real time, so try that level first.
            for level in (os.sched_get_priority_max(os.SCHED_RR), REALTIME_LEVEL):
                os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(level))
            self._realtime = True
        except OSError:  # The cgroup has no real-time budget, the user lacks the privilege, or musl lacks these calls.
            self._take_nice()

    def _take_nice(self) -> None:
        former = os.getpriority(os.PRIO_PROCESS, 0)
        try:
            os.setpriority(os.PRIO_PROCESS, 0, NICE)
        except OSError:
            return  # The daemon reports its lack of priority once it has a log.
        self._former_nice = former

    def drop(self) -> None:
        """Undo ``take``."""
        if self._realtime:
            os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
            self._realtime = False
        if self._former_nice is not None:
            os.setpriority(os.PRIO_PROCESS, 0, self._former_nice)
            self._former_nice = None
