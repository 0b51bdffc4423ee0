"""The structlog processors that turn a logging call into a ``LogEvent``. They read no clock and do no I/O."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from structlog import DropEvent
from structlog.typing import EventDict

from corosyncd.log.catalog import CATALOG
from corosyncd.log.event import Fields, LogEvent
from corosyncd.log.origin import caller
from corosyncd.log.rate_limit import RateLimit
from corosyncd.log.template import fill
from corosyncd.log.text import one_line

THROTTLE: Final = "_throttle"
"""The context key under which ``Logger.throttled`` passes the time and the subject to ``Throttle``."""


def add_subsystem(_logger: object, _level: str, event: EventDict) -> EventDict:
    """Take the subsystem from the catalog, unless the caller has set it."""
    entry = CATALOG.get(event["event"])
    event.setdefault("subsystem", entry.subsystem if entry else "MAIN")
    return event


@dataclass(frozen=True, slots=True)
class LevelFilter:
    """Drops events for which ``enabled(subsystem, level)`` is false."""

    enabled: Callable[[str, str], bool]

    def __call__(self, _logger: object, level: str, event: EventDict) -> EventDict:
        if not self.enabled(event["subsystem"], level):
            raise DropEvent
        return event


@dataclass(frozen=True, slots=True)
class Throttle:
    """Drops throttled events that exceed the limit. The next event that passes reports the number dropped in ``suppressed``."""

    limit: RateLimit

    def __call__(self, _logger: object, _level: str, event: EventDict) -> EventDict:
        if THROTTLE in event:
            now, subject = event.pop(THROTTLE)
            suppressed = self.limit.admit(f"{event['event']} {subject}", now)
            if suppressed is None:
                raise DropEvent
            if suppressed:
                event["suppressed"] = suppressed
        return event


def render(_logger: object, level: str, event: EventDict) -> tuple[tuple[LogEvent], dict[str, object]]:
    """The last processor: build the ``LogEvent``. Only a traceback may span lines, so that a field cannot forge a log line."""
    name, subsystem = event.pop("event"), event.pop("subsystem")
    exception = event.pop("exception", None)
    text = one_line(str(event.pop("message")) if "message" in event else _message(name, event))
    if "suppressed" in event:
        text += f" (similar messages suppressed: {event['suppressed']})"
    if exception:
        text += f":\n{exception}"
    return (LogEvent(subsystem, level, text, name, event, caller(name)),), {}


def _message(name: str, fields: Fields) -> str:
    # A loadable engine's events have no template, and a mistake in a logging call must not stop the node.
    with contextlib.suppress(KeyError, TypeError, ValueError):
        return fill(CATALOG[name].template, fields)
    return " ".join([name, *(f"{key}={value!r}" for key, value in fields.items() if key != "suppressed")])
