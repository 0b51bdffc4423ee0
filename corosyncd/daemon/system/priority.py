"""The executive's scheduling priority: real-time always, never, or only while the host is overloaded.

Upstream always runs at real-time priority. A token visit takes more CPU time in Python, and a busy ring never pauses, so on a
small host a real-time executive would starve the applications (docs/internals/decisions.md). The default, ``auto``, therefore
uses normal priority until a scheduling delay occurs, and real-time priority for a while afterwards. That first delay can last
seconds. Hosts are busiest at boot, so the executive also starts at real-time priority and keeps it for a while after the node is
ready.

When a member leaves, the engines get real-time priority too. Pacemaker sleeps twice, for a second each time, before it decides to
fence, unless its updates are delivered promptly, which normal priority cannot ensure.

Real-time engines run one level below the executive, except during a synchronisation. The whole ring then waits for them, so they
inherit the executive's priority; otherwise tasks at that priority could starve them while the node remains a member.

The votequorum engine always has the executive's priority, because sbd resets a node if that engine does not reply, and a
real-time executive on an overloaded host could starve it.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Sequence

from corosyncd.daemon.system import process
from corosyncd.log.api import Logger

URGENT_SECONDS = 60.0
"""Seconds of real-time priority after the last scheduling delay."""
START_SECONDS = 15.0
"""Minimum seconds of real-time priority after the node is ready."""
FAILOVER_SECONDS = 45.0
"""Seconds of real-time priority after a member leaves. A quorum device may take 30 s to vote, and fencing follows."""
LATE_FRACTION = 0.05
"""A timer that is late by this fraction of the token timeout indicates an overloaded host."""


class Priority:
    """Manages the executive's scheduling priority. ``mode`` is ``system.sched_rr``: yes, no or auto."""

    def __init__(self, mode: str, nice: str | None, move_to_root_cgroup: str, token_timeout: float, log: Logger) -> None:
        """``nice`` is ``system.priority`` (a nice value, max or min), which applies while not running at real-time priority.

        ``move_to_root_cgroup`` is yes, no or auto. With auto, the process moves only if real-time priority is denied.
        """
        self._mode = mode
        self._may_move = move_to_root_cgroup == "auto"
        self.token_timeout = token_timeout
        self._log = log
        self._until = 0.0
        self._starting = False
        self._realtime = False
        self._denied = False
        self._failover = False
        self._synchronising = False
        self._engines_raised = False
        self.engine_pids: Callable[[], Sequence[int]] = tuple
        """The processes that take part in a failover; set by the node."""
        self.polled_pids: Callable[[], Sequence[int]] = tuple
        """The subset of those processes whose replies clients use as a liveness check for the node."""
        if move_to_root_cgroup == "yes":
            try:
                process.move_to_root_cgroup()
            except OSError as error:
                self._log.warning("cgroup_move_failed", reason=error.strerror)
        if mode == "auto":
            # Ignore a refusal here. A warning is logged later, if the priority is really needed.
            with contextlib.suppress(OSError):
                self._set_realtime()
                self._starting = True
        if mode == "yes":
            self._raise("real-time priority")
        elif nice is not None:
            value = {"max": -20, "min": 19}[nice] if nice in ("max", "min") else int(nice)
            try:
                os.setpriority(os.PRIO_PROCESS, 0, value)
            except OSError as error:
                self._log.warning("nice_failed", nice=value, reason=error.strerror)

    @property
    def status(self) -> str:
        """When the executive has real-time priority: ``always``, ``on demand``, ``off``, or ``denied`` by the kernel."""
        return "denied" if self._denied else {"yes": "always", "auto": "on demand"}.get(self._mode, "off")

    def node_ready(self, now: float) -> None:
        """Handle the end of a synchronisation. The first one marks the end of startup."""
        if self._starting:
            self._starting = False
            self._until = max(self._until, now + START_SECONDS)
        self._synchronising = False
        self._schedule_engines()

    def configuration_changed(self, now: float, *, member_left: bool) -> None:
        """Handle the start of a synchronisation. If a member has left, switch to real-time priority if permitted."""
        if member_left and self._mode == "auto":
            with contextlib.suppress(OSError):
                self._set_realtime()
                self._until = max(self._until, now + FAILOVER_SECONDS)
                self._failover = True
        self._synchronising = True
        self._schedule_engines()

    def timer_came(self, late: float, now: float) -> None:
        """Raise or restore the priority, given that a periodic timer has fired ``late`` seconds after its deadline."""
        if self._mode != "auto":
            return
        if late > self.token_timeout * LATE_FRACTION:
            if not self._starting and now >= self._until and self._raise("real-time priority while the host is overloaded"):
                self._log.warning("realtime_enabled", delay_ms=late * 1000, seconds=URGENT_SECONDS)
                self._schedule_engines()
            self._until = now + URGENT_SECONDS
        elif self._until and not self._starting and now >= self._until:
            self._until = 0.0
            self._realtime = self._failover = False
            self._schedule_engines()
            _set_ordinary(0)

    def _schedule_engines(self) -> None:
        raised = self._realtime and (self._synchronising or self._failover or self._mode == "yes")
        if not (self._realtime or self._engines_raised):
            return
        self._engines_raised = self._realtime
        polled = self.polled_pids() if self._realtime else ()
        for pid in self.engine_pids():
            if raised or pid in polled:
                with contextlib.suppress(OSError):  # An engine may just have died.
                    process.set_realtime(pid, below_maximum=0 if self._synchronising or pid in polled else 1)
            else:
                _set_ordinary(pid)

    def _set_realtime(self) -> None:
        self._denied = True
        try:
            process.set_realtime(0, 0)
        except OSError:
            if not self._may_move:
                raise
            self._may_move = False
            process.move_to_root_cgroup()
            process.set_realtime(0, 0)
        self._realtime, self._denied = True, False

    def _raise(self, what: str) -> bool:
        try:
            self._set_realtime()
        except OSError as error:
            if self._mode == "auto":
                self._mode = "no"
            self._log.warning("realtime_denied", wanted=what, reason=error.strerror)
            return False
        return True


def _set_ordinary(pid: int) -> None:
    # Keep SCHED_RESET_ON_FORK, which set_realtime has set, because clearing it would need CAP_SYS_NICE.
    with contextlib.suppress(OSError):
        os.sched_setscheduler(pid, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
