"""The executive's scheduling priority: real time always, never, or only while the host is overloaded.

Upstream runs in real time always. A token visit costs a Python process more of the processor than it costs upstream, and a busy
ring rotates without a pause: in real time it would take the programs' share on a small host (docs/internals/decisions.md). So the
default, ``auto``, is ordinary priority until the kernel keeps the executive waiting, and real time for a while after that. The
first of these delays can last seconds. Hosts are busiest when they start, so the executive also starts in real time, and keeps it
for a while after the node is ready.

When a member leaves, the engines join the executive in real time. Pacemaker sleeps for a second, twice, before it decides to
fence, unless its updates come round the ring faster than an ordinary process can be scheduled.

Real-time engines run one step below the executive, except during a synchronisation. The whole ring waits for them then, so they
inherit the executive's priority: otherwise tasks of that priority could starve them while the node stays a member.

The votequorum engine always has the executive's priority. sbd resets a node whose engine does not answer, and a real-time
executive on an overloaded host could starve it.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Sequence

from corosyncd.daemon.system import process
from corosyncd.log.api import Logger

URGENT_SECONDS = 60.0
"""Real time lasts so long behind the last delay."""
START_SECONDS = 15.0
"""Real time lasts at least so long after the node is ready."""
FAILOVER_SECONDS = 45.0
"""Real time lasts so long after a member has left: a quorum device may take 30 s to vote, and fencing follows."""
LATE_FRACTION = 0.05
"""Fraction of the token timeout: a timer that fires so late shows that the host is overloaded."""


class Priority:
    """The executive's scheduling; ``mode`` is the configuration's ``system.sched_rr``: yes, no or auto."""

    def __init__(self, mode: str, nice: str | None, move_to_root_cgroup: str, token_timeout: float, log: Logger) -> None:
        """``nice`` is ``system.priority``: a nice value, max or min, for what does not run in real time.

        ``move_to_root_cgroup`` is the setting of that name: yes, no, or auto, which moves where real time is not permitted.
        """
        self._mode = mode
        self._may_move = move_to_root_cgroup == "auto"
        self.token_timeout = token_timeout
        self._log = log
        self._until = 0.0
        self._starting = False
        self._realtime = False
        self._failover = False
        self._synchronising = False
        self._engines_raised = False
        self.engine_pids: Callable[[], Sequence[int]] = tuple
        """The processes that take part in a failover; set by the node."""
        self.polled_pids: Callable[[], Sequence[int]] = tuple
        """Those of them whose replies clients take as the node's sign of life."""
        if move_to_root_cgroup == "yes":
            try:
                process.move_to_root_cgroup()
            except OSError as error:
                self._log.warning("cgroup_move_failed", reason=error.strerror)
        if mode == "auto":
            with contextlib.suppress(OSError):  # a warning is due when it is needed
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

    def node_ready(self, now: float) -> None:
        """A synchronisation is complete and clients are served. The first one ends the start."""
        if self._starting:
            self._starting = False
            self._until = max(self._until, now + START_SECONDS)
        self._synchronising = False
        self._schedule_engines()

    def configuration_changed(self, now: float, *, member_left: bool) -> None:
        """A synchronisation begins. A failover runs in real time, where that is permitted."""
        if member_left and self._mode == "auto":
            with contextlib.suppress(OSError):
                self._set_realtime()
                self._until = max(self._until, now + FAILOVER_SECONDS)
                self._failover = True
        self._synchronising = True
        self._schedule_engines()

    def timer_came(self, late: float, now: float) -> None:
        """A timer that should have fired ``late`` seconds ago."""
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
        try:
            process.set_realtime(0, 0)
        except OSError:
            if not self._may_move:
                raise
            self._may_move = False
            process.move_to_root_cgroup()
            process.set_realtime(0, 0)
        self._realtime = True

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
    with contextlib.suppress(OSError):  # Clearing the flag that set_realtime has set would need CAP_SYS_NICE.
        os.sched_setscheduler(pid, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))


def lock_memory(log: Logger) -> None:
    """Keep the executive out of swap; one warning where that is not permitted (containers, ordinary users)."""
    try:
        process.lock_memory()
    except OSError as error:
        log.warning("memory_lock_denied", reason=error.strerror)
