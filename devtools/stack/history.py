"""What the hosts have done, as their agents and power switches have recorded it, and the resources that have run twice.

A host records a start before it uses a resource, and a stop after it has let go. It is recorded as off only once its processes
have ended. So the history cannot hide an overlap, whatever Pacemaker believes.
"""

import time
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple, Self


def now() -> float:
    """Return the current time in seconds, on the clock of the hosts that share this kernel."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Event(NamedTuple):
    """A line of the history."""

    time: float
    host: str
    kind: str
    """``start`` or ``stop`` of a resource, ``off`` for a loss of power, or a word of another observer."""
    subject: str = ""
    """Usually the name of a resource."""


class History(list[Event]):
    """The events, in the order of their recording."""

    @classmethod
    def read(cls, folder: Path, start: int = 0) -> Self:
        """Read a lab's history, without its first ``start`` events."""
        file = folder / "history"
        lines = file.read_text().split("\n")[start:-1] if file.exists() else []
        return cls(Event(float(seconds), *words) for seconds, *words in map(str.split, lines))

    def __str__(self) -> str:
        return "".join(f"{event.time} {event.host} {event.kind} {event.subject}\n" for event in self)

    def find(self, kind: str, subject: str | None = None) -> list[Event]:
        return [event for event in self if event.kind == kind and subject in (None, event.subject)]

    def hosts(self, kind: str) -> list[str]:
        return [event.host for event in self.find(kind)]

    def running(self, resource: str) -> set[str]:
        """Return the hosts that run a resource at the end."""
        return self._successive_hosts(resource)[-1]

    def duplicates(self, clones: Collection[str] = ()) -> list[str]:
        """Return the resources, other than ``clones``, that have ever run on two hosts at once."""
        resources = sorted({event.subject for event in self.find("start")}.difference(clones))
        return [resource for resource in resources if max(map(len, self._successive_hosts(resource))) > 1]

    def _successive_hosts(self, resource: str) -> list[set[str]]:
        sets: list[set[str]] = [set()]
        for _, host, kind, subject in self:
            if (kind, subject) == ("start", resource):
                sets.append(sets[-1] | {host})
            elif kind == "off" or (kind, subject) == ("stop", resource):
                sets.append(sets[-1] - {host})
        return sets
