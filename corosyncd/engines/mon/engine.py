"""The mon service engine. It samples memory use and load into the map, and marks a resource as failed above its ``max``.

The wd engine acts on failures. Source: docs/protocol/services.md §6.5.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import ClassVar, Final

from coroipc.map_values import ValueType
from corosyncd.config.defaults import default_number
from corosyncd.engines.engine import Description, Engine, Host, KeyChange
from corosyncd.engines.resources import FAILED, NANOSECONDS, PREFIX, RUNNING, STOPPED, leading_number, poll_period, publish
from corosyncd.icmap.values import number, text, uint64

PERIOD_MS: Final = default_number("resources.system.memory_used.poll_period")
SYSTEM: Final = f"{PREFIX}system."


@dataclass(slots=True)
class Resource:
    """A resource and its monitoring state. It is monitored only if it has a ``limit``."""

    name: str
    read: Callable[[], float]
    first: ValueType
    """The type of the ``current`` key before the first sample. Samples have the type ``kind``."""
    kind: ValueType
    limit: float | None = None
    period_ms: int = PERIOD_MS
    state: str = STOPPED

    @property
    def prefix(self) -> str:
        """The prefix of the resource's keys."""
        return f"{SYSTEM}{self.name}."


class MonEngine(Engine):
    """Samples each resource that has a limit, once per poll period."""

    description: ClassVar[Description] = Description(
        name="mon",
        service_id=6,
        load_name="corosync_mon",
        title="corosync resource monitoring service",
        tracked=(f"{SYSTEM}memory_used.", f"{SYSTEM}load_15min."),
    )

    def __init__(self, host: Host, saved_state: bytes | None = None) -> None:
        """Create the engine. It saves no state, so a restarted engine starts from scratch."""
        super().__init__(host, saved_state)
        self._resources = [
            Resource("memory_used", host.machine.memory_used, ValueType.INT32, ValueType.UINT32),
            Resource("load_15min", host.machine.load_15min, ValueType.DOUBLE, ValueType.DOUBLE),
        ]

    def start(self) -> None:
        """Create the keys of every resource, monitored or not."""
        for resource in self._resources:
            prefix = resource.prefix
            pairs = [(prefix + "current", number(resource.first, 0)), (prefix + "last_updated", uint64(0))]
            if leading_number(self.host.key(prefix + "poll_period")) is None:
                pairs.append((prefix + "poll_period", uint64(PERIOD_MS)))
            publish(self.host, *pairs, (prefix + "state", text(STOPPED)))
            self._configure(resource)

    def keys_changed(self, changes: list[KeyChange]) -> None:
        """Apply a changed limit or poll period immediately."""
        changed = {change.name for change in changes}
        for resource in self._resources:
            if changed & {resource.prefix + "max", resource.prefix + "poll_period"}:
                self._configure(resource)

    def timer(self, token: Hashable) -> None:
        """Sample the resource whose timer has expired."""
        for resource in self._resources:
            if resource.name == token:
                self._poll(resource)

    def _configure(self, resource: Resource) -> None:
        """Apply a resource's limit and poll period. As in Corosync, only a change to one of them clears a failure."""
        period = poll_period(self.host, resource.prefix, resource.period_ms)
        limit = leading_number(self.host.key(resource.prefix + "max"))
        if (limit, period) == (resource.limit, resource.period_ms):
            return
        resource.limit, resource.period_ms = limit, period
        if limit is None:
            self.host.cancel(resource.name)
            self._enter(resource, STOPPED)
        else:
            self._enter(resource, RUNNING)
            self._poll(resource)

    def _poll(self, resource: Resource) -> None:
        try:
            current = resource.read()
        except OSError as error:
            self.host.logger.error("resource_unreadable", resource=resource.name, reason=str(error))
        else:
            now = uint64(int(self.host.now() * NANOSECONDS))
            reading = number(resource.kind, current)
            publish(self.host, (resource.prefix + "current", reading), (resource.prefix + "last_updated", now))
            if resource.limit is not None and current > resource.limit:
                self._enter(resource, FAILED)
        self.host.after(resource.period_ms / 1000, resource.name)

    def _enter(self, resource: Resource, state: str) -> None:
        if state != resource.state:
            self.host.logger.info("resource_state_changed", resource=resource.name, previous=resource.state, state=state)
            resource.state = state
            publish(self.host, (resource.prefix + "state", text(state)))
