"""The logging API of the daemon and the engines: named events with fields, built on structlog.

    log.info("link_down", node=2, link=0, ...)

``corosyncd.log.catalog`` has the subsystem and the text of each event. Loggers are passed explicitly and ignore structlog's
global configuration, because the simulator runs many nodes in one process.
"""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Final, Self

from structlog import BoundLoggerBase, DropEvent
from structlog.processors import format_exc_info
from structlog.typing import Processor

from corosyncd.log.event import Emit, LogEvent
from corosyncd.log.levels import BY_WORD, WORDS, Priority
from corosyncd.log.processors import THROTTLE, LevelFilter, Throttle, add_subsystem, render
from corosyncd.log.rate_limit import RateLimit

THROTTLE_SECONDS: Final = 60.0


class Logger(BoundLoggerBase):
    """A structlog logger with syslog's levels.

    Each method takes an event name and its fields. ``message=`` sets the text, and ``exc_info=`` appends a traceback.
    """

    def throttled(self, now: float, subject: object = "") -> Self:
        """Return a logger that is rate-limited per event name and ``subject``. ``now`` is monotonic, in seconds."""
        return self.bind(**{THROTTLE: (now, subject)})

    def log(self, level: str, event: str, /, **fields: object) -> None:
        """Log at a level chosen at run time. An unknown level counts as ``error``."""
        self._log(WORDS[BY_WORD.get(level, Priority.ERROR)], event, fields)

    def forward(self, event: LogEvent) -> None:
        """Pass on an event that another logger has already processed."""
        getattr(self._logger, event.level)(event)

    def alert(self, event: str, /, **fields: object) -> None:
        """Log a condition that needs immediate action."""
        self._log("alert", event, fields)

    def crit(self, event: str, /, **fields: object) -> None:
        """Log a failure of the node or of an engine."""
        self._log("crit", event, fields)

    def error(self, event: str, /, **fields: object) -> None:
        """Log a failed operation."""
        self._log("error", event, fields)

    def warning(self, event: str, /, **fields: object) -> None:
        """Log a condition that an operator should investigate."""
        self._log("warning", event, fields)

    def notice(self, event: str, /, **fields: object) -> None:
        """Log a normal but significant event; the lowest level that the flight recorder keeps."""
        self._log("notice", event, fields)

    def info(self, event: str, /, **fields: object) -> None:
        """Log routine information."""
        self._log("info", event, fields)

    def debug(self, event: str, /, **fields: object) -> None:
        """Log detail that is written only with ``logging.debug``."""
        self._log("debug", event, fields)

    def _log(self, level: str, event: str, fields: dict[str, object]) -> None:
        """Process and emit an event. Unlike ``_proxy_to_logger``, take the fields as a dict so none collides with a parameter."""
        if "event" in fields or "event" in self._context:
            fields["event_"] = fields.pop("event", self._context.get("event"))
        try:
            arguments, _ = self._process_event(level, event, fields)
        except DropEvent:
            return
        getattr(self._logger, level)(*arguments)


def make_logger(emit: Emit, *, enabled: Callable[[str, str], bool] | None = None, burst: int = 1) -> Logger:
    """Return a logger that passes each event to ``emit``.

    ``enabled(subsystem, level)`` filters events. A throttled event passes ``burst`` times per ``THROTTLE_SECONDS``.
    """
    processors: list[Processor] = [add_subsystem]
    if enabled is not None:
        processors.append(LevelFilter(enabled))
    processors += [Throttle(RateLimit(burst, THROTTLE_SECONDS)), format_exc_info, render]
    return Logger(SimpleNamespace(**dict.fromkeys(WORDS, emit)), processors, {})
