"""``doctor``'s checks of whether the daemon runs when it must. Each docstring is the reasoning that ``doctor RULE`` prints."""

from __future__ import annotations

from typing import Final

from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.checks.result import NO_DAEMON, Result
from corosyncctl.diagnose.model.findings import Severity
from corosyncctl.tool import counted
from corosyncd.icmap.runtime_keys import MEMORY_LOCKED_KEY, REALTIME_KEY

PAUSES_SECONDS: Final = 86400.0
_UNKNOWN_PROCESS: Final = Result(Severity.SKIP, "the daemon's process is not known")
_GRANTED: Final = {"always": "real time", "off": "normal priority, as system.sched_rr asks"}


def priority(measured: HostMeasurements) -> Result:
    """On a busy host, a daemon without real-time priority can be starved of CPU time until the other nodes remove it.

    Both daemons request it unless ``system.sched_rr`` is no. Container cgroups and kernels with RT_GROUP_SCHED refuse it.
    """
    if measured.snapshot is None:
        return NO_DAEMON
    status = measured.statistics.get(REALTIME_KEY) or _priority_from_outside(measured)
    if status == "denied":
        advice = "Allow it: the capability CAP_SYS_NICE, and kernel.sched_rt_runtime_us or the control group's cpu.rt_runtime_us."
        return Result(Severity.WARN, "the daemon was denied real-time priority", advice)
    if status not in _GRANTED:
        return Result(Severity.SKIP, "the daemon does not report whether it may use real-time priority")
    return Result(Severity.PASS, _GRANTED[str(status)])


def _priority_from_outside(measured: HostMeasurements) -> str:
    """Return the status of Corosync, which does not publish it; empty if it cannot be told."""
    assert measured.snapshot is not None
    if measured.process is None or measured.snapshot.corosyncd:
        return ""
    if measured.process.real_time:
        return "always"
    return "off" if measured.running.get("system.sched_rr") == "no" else "denied"


def locking(measured: HostMeasurements) -> Result:
    """A daemon that has to wait for its pages to be read back from swap or disk can miss the token, and be removed."""
    if measured.snapshot is None:
        return NO_DAEMON
    locked = measured.statistics.get(MEMORY_LOCKED_KEY, measured.process and measured.process.memory_locked)
    if locked is None:
        return _UNKNOWN_PROCESS
    if locked:
        return Result(Severity.PASS, "the daemon's memory is locked")
    advice = "Start it with an unlimited RLIMIT_MEMLOCK: LimitMEMLOCK=infinity, or --ulimit memlock=-1 for a container."
    return Result(Severity.WARN, "the daemon could not lock its memory, so paging can delay it", advice)


def pauses(measured: HostMeasurements) -> Result:
    """A daemon that is not scheduled for longer than the token and consensus timeouts is removed from the ring."""
    delays = []
    for key, at in measured.statistics.items():
        if key.startswith("stats.schedmiss.") and key.endswith(".timestamp") and isinstance(at, int):
            delay = measured.statistics.get(key.removesuffix("timestamp") + "delay")
            if measured.now - at / 1000 <= PAUSES_SECONDS and isinstance(delay, (int, float)):
                delays.append(delay / 1000)
    if measured.snapshot is None:
        return NO_DAEMON
    if not delays:
        return Result(Severity.PASS, "none since the daemon started, or in the last 24 h")
    text = f"the daemon was not scheduled {counted(len(delays), 'time')} in 24 h, for {max(delays):.1f} s at most"
    advice = "Look for snapshots, migrations, swapping or an overloaded host; corosyncctl events shows when."
    return Result(Severity.WARN, text, advice)
