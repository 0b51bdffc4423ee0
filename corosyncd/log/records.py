"""The datagrams that the daemon's processes send to the log process, each with one msgpack-encoded record."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any, NamedTuple

from msgpack import packb, unpackb

from corosyncd.log.event import MAXIMUM_NAME_LENGTH, NO_FIELDS, Fields, Where, serializable
from corosyncd.log.levels import Priority
from corosyncd.log.settings import Settings
from corosyncd.log.text import one_line

MAXIMUM_TEXT = 16 * 1024
"""Maximum characters of a record's text, including any traceback. Longer texts are truncated."""
MAXIMUM_DATAGRAM = 256 * 1024
LATEST_SECONDS = 253_402_300_799
"""The end of the year 9999, the latest time that can be formatted as a date."""

_RECORD, _SETTINGS = 0, 1


class Record(NamedTuple):
    """A log record. ``seconds`` is the time since the epoch."""

    pid: int
    seconds: float
    subsystem: str
    priority: int
    text: str
    where: Where | None = None
    dropped: int = 0
    """The number of records lost before this one. The JSON format shows it as a separate field."""
    event: str = ""
    fields: Fields = NO_FIELDS

    def structured(self) -> dict[str, Any]:
        """Return the event name and the fields, as the JSON formats add them; nothing for free text."""
        return {"event": self.event, **self.fields} if self.event else {}


Message = Record | Settings


def pack(message: Message) -> bytes:
    """Encode a message as a datagram, truncating overlong texts."""
    if isinstance(message, Record):
        text, event = message.text[:MAXIMUM_TEXT], message.event[:MAXIMUM_NAME_LENGTH]
        content: list[Any] = [_RECORD, message._replace(text=text, event=event, fields=serializable(message.fields))]
    else:
        content = [_SETTINGS, asdict(message)]
    packed: bytes = packb(content, unicode_errors="surrogateescape")
    return packed


def parse_where(where: Any) -> Where | None:
    """Return a source location that came from another process. Raises TypeError, ValueError or OverflowError."""
    if not where:
        return None
    file, function, line = where
    return Where(one_line(str(file))[:MAXIMUM_NAME_LENGTH], one_line(str(function))[:MAXIMUM_NAME_LENGTH], int(line) % 2**32)


def parse(datagram: bytes) -> Message:
    """Decode a datagram. Raises ValueError if it is malformed."""
    try:
        kind, body = unpackb(datagram, unicode_errors="surrogateescape")
        if kind == _SETTINGS:
            return Settings.from_document(body)
        pid, seconds, subsystem, priority, text, where, dropped, event, fields = body
        if not 0 <= seconds <= LATEST_SECONDS:
            raise ValueError(f"not a time: {seconds}")
        place = parse_where(where)
        return Record(
            int(pid),
            seconds,
            str(subsystem),
            Priority(priority),
            str(text),
            place,
            int(dropped),
            str(event),
            serializable(fields),
        )
    except (TypeError, KeyError, AttributeError, OverflowError, RecursionError) as error:
        raise ValueError(f"not a log record: {error}") from error
