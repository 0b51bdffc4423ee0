"""The wd service engine, which checks the monitored resources and runs a recovery action when one fails.

A resource is a set of ``resources.<type>.<name>.*`` keys that includes ``state``. mon maintains those of the host, and libsam
those of supervised processes. A resource fails if its state is "failed" or it has not been updated for 1.5 poll periods. Its
``recovery`` key selects the action.

Source: docs/protocol/services.md §6.7.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import ClassVar, Final

from coroipc.map_values import ValueType
from corosyncd.engines.engine import Description, Engine, Host, KeyChange
from corosyncd.engines.resources import FAILED, NANOSECONDS, PREFIX, STOPPED, poll_period, publish
from corosyncd.engines.wd.watchdog_timer import ASK, DEFAULT_TIMEOUT, TIMEOUTS, WatchdogTimer
from corosyncd.icmap.changes import Track
from corosyncd.icmap.values import uint32, uint64
from corosyncd.totem.events import RingId

PERIOD_MS: Final = 6000
FIRST_CHECK_MS: Final = 6000
"""The minimum delay before a new resource's first check, which gives its reporter time to start."""
GRACE: Final = 1.5
"""The number of poll periods that a resource may go without an update."""
DEVICE_KEY: Final = "resources.watchdog_device"
TIMEOUT_KEY: Final = "resources.watchdog_timeout"
NOT_CHECKED: Final = (STOPPED, "waiting for quorum")
"""The states in which no updates are expected.

Corosync does check a process that is waiting for quorum, and resets the machine if the wait is long.
"""
DISABLED: Final = "disabled"

_ARMED: Final = b"armed"
_RESOURCE = re.compile(r"resources\.([^.]+)\.([^.]+)\.([^.]+)")
_TYPES_AT_RUN_TIME: Final = ("process", "system")
"""The resource types that can be added at run time. As in Corosync, others are discovered only at startup."""
_REPORT_LEAVES: Final = ("last_updated", "current")
"""The keys that change with every report, and do not affect how a resource is monitored."""


@dataclass(slots=True)
class Resource:
    """A monitored resource. While it is being checked, it has a timer whose token is its ``prefix``."""

    prefix: str
    name: str
    period_ms: int = PERIOD_MS


class WdEngine(Engine):
    """Monitors all resources, and feeds the watchdog device while the executive is responsive."""

    description: ClassVar[Description] = Description(
        name="wd",
        service_id=7,
        load_name="corosync_wd",
        title="corosync watchdog service",
        tracked=(PREFIX,),
    )

    def __init__(self, host: Host, saved_state: bytes | None = None) -> None:
        """``saved_state`` records that the watchdog was armed, or that it was left to expire.

        In the latter case the device stays closed, since opening it would restart its timer.
        """
        super().__init__(host, saved_state)
        self._may_arm = saved_state is None
        self._was_armed = saved_state == _ARMED
        self._watchdog = WatchdogTimer(host, DEFAULT_TIMEOUT)
        self._resources: dict[str, Resource] = {}
        self._recoveries: dict[str, Callable[[], None]] = {
            "watchdog": self._let_expire,
            "quit": self._let_expire,
            "reboot": host.machine.restart,
            "shutdown": host.machine.power_off,
        }

    def start(self) -> None:
        """Read the timeout and the configured resources."""
        self._read_timeout()
        if self._was_armed:
            self._watchdog.open(self.host.key(DEVICE_KEY))
        for name, _value in list(self.host.keys(PREFIX)):
            match = _RESOURCE.fullmatch(name)
            if match is not None and match[3] == "state":
                self._add(match[1], match[2])

    def configuration_changed(self, transitional: tuple[int, ...], members: tuple[int, ...], ring_id: RingId) -> None:
        """Arm the watchdog once the first ring forms. Arming it earlier would turn a startup failure into a reboot loop."""
        if self._may_arm:
            self._may_arm = False
            self.host.save_state(_ARMED)
            self._watchdog.open(self.host.key(DEVICE_KEY))

    def stop(self) -> None:
        """Disarm the watchdog. The executive stops this engine only in a clean shutdown."""
        self._watchdog.disarm()

    def keys_changed(self, changes: list[KeyChange]) -> None:
        """Apply changes to the watchdog timeout, and add, update or remove resources."""
        for change in changes:
            if change.name == TIMEOUT_KEY:
                if change.event != Track.DELETE:
                    self._read_timeout()
                continue
            match = _RESOURCE.fullmatch(change.name)
            if match is None or match[3] in _REPORT_LEAVES:
                continue
            kind, name, leaf = match.groups()
            resource = self._resources.get(_prefix(kind, name))
            if resource is not None:
                self._changed(resource, leaf, change.event)
            elif leaf == "state" and change.event == Track.ADD and kind in _TYPES_AT_RUN_TIME:
                self._add(kind, name)

    def keys_changed_result(self, token: Hashable, statuses: list[int]) -> None:
        """Handle the executive's reply to a liveness probe; see ``WatchdogTimer``."""
        self._watchdog.answered(token)

    def timer(self, token: Hashable) -> None:
        """Probe the executive or check a resource, depending on the timer."""
        if token == ASK:
            self._watchdog.ask()
            return
        resource = self._resources[str(token)]
        if self._is_healthy(resource):
            self._schedule_check(resource, resource.period_ms)
        else:
            self._fail(resource)

    # Configuration of the watchdog timeout.

    def _read_timeout(self) -> None:
        value = self.host.key(TIMEOUT_KEY)
        seconds = value.python() if value is not None and value.type == ValueType.UINT32 else None
        if isinstance(seconds, int) and seconds in TIMEOUTS:
            if seconds != self._watchdog.timeout:
                self._watchdog.set_timeout(seconds)
            return
        if value is not None:
            self.host.logger.warning(
                "watchdog_timeout_invalid",
                key=TIMEOUT_KEY,
                value=value.python(),
                minimum=TIMEOUTS[0],
                maximum=TIMEOUTS[-1],
                seconds=self._watchdog.timeout,
            )
        publish(self.host, (TIMEOUT_KEY, uint32(self._watchdog.timeout)))

    # Monitoring of resources.

    def _add(self, kind: str, name: str) -> None:
        resource = Resource(_prefix(kind, name), name)
        self._resources[resource.prefix] = resource
        if self.host.key(resource.prefix + "poll_period") is None:
            publish(self.host, (resource.prefix + "poll_period", uint64(PERIOD_MS)))
        resource.period_ms = poll_period(self.host, resource.prefix, PERIOD_MS)
        if self._may_run(resource):
            self._schedule_check(resource, max(2 * resource.period_ms, FIRST_CHECK_MS))

    def _changed(self, resource: Resource, leaf: str, event: int) -> None:
        """Handle a change to a resource's state or settings. This restarts its monitoring, even after a failure."""
        if event == Track.DELETE:
            if leaf == "state":
                self.host.logger.warning("resource_deleted", resource=resource.name)
                self.host.cancel(resource.prefix)
                del self._resources[resource.prefix]
            return
        before = resource.period_ms
        if leaf == "poll_period":
            resource.period_ms = poll_period(self.host, resource.prefix, before)
            if resource.period_ms == before:
                return
        if self._may_run(resource):
            self._schedule_check(resource, max(before, resource.period_ms))

    def _may_run(self, resource: Resource) -> bool:
        """Return whether a resource should be checked. If not, cancel its timer."""
        state = self._text(resource, "state")
        if self._text(resource, "recovery") is None:
            self.host.logger.warning("resource_without_recovery", resource=resource.name)
        elif state is not None and state not in NOT_CHECKED:
            return True
        self.host.cancel(resource.prefix)
        return False

    def _schedule_check(self, resource: Resource, milliseconds: int) -> None:
        self.host.after(milliseconds / 1000, resource.prefix)

    def _is_healthy(self, resource: Resource) -> bool:
        updated = self.host.key(resource.prefix + "last_updated")
        state = self._text(resource, "state")
        if updated is None or updated.type != ValueType.UINT64 or state in (None, DISABLED):
            return False
        stamp = int.from_bytes(updated.data, "little")
        if not stamp:
            return True  # There has been no report yet.
        late_ms = self.host.now() * 1000 - stamp * 1000 / NANOSECONDS - GRACE * resource.period_ms
        if late_ms > 0:
            self.host.logger.error("resource_late", resource=resource.name, late_ms=late_ms, period_ms=resource.period_ms)
            return False
        return state != FAILED

    def _fail(self, resource: Resource) -> None:
        recovery = self._text(resource, "recovery") or ""
        self.host.logger.crit("resource_failed", resource=resource.name, recovery=recovery)
        action = self._recoveries.get(recovery)
        if action is not None:
            try:
                action()
            except OSError as error:
                self.host.logger.alert(
                    "recovery_failed", resource=resource.name, recovery=recovery, reason=error.strerror or str(error)
                )

    def _let_expire(self) -> None:
        self.host.save_state(b"expiring")
        self._watchdog.stop_feeding()

    def _text(self, resource: Resource, leaf: str) -> str | None:
        value = self.host.key(resource.prefix + leaf)
        return str(value.python()) if value is not None and value.type == ValueType.STRING else None


def _prefix(kind: str, name: str) -> str:
    return f"{PREFIX}{kind}.{name}."
