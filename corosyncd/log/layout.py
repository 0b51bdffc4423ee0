"""Formats records as lines, in upstream's exact layouts or as JSON.

Source: docs/protocol/configuration.md §18.1.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable
from datetime import datetime
from enum import Enum

from corosyncd.log.event import Where
from corosyncd.log.levels import WORDS
from corosyncd.log.records import Record
from corosyncd.log.settings import Settings
from corosyncd.log.text import VISIBLE, one_line

PROGRAM = "corosync"
PRIORITY_WIDTH = 7
SUBSYSTEM_WIDTH = 6
MAXIMUM_LINE = 512
"""Maximum bytes of message text per line in the upstream layouts."""
MAXIMUM_LINES = 200
"""Maximum lines per record. Each line of a multi-line text gets its own prefix."""

_MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")


class Target(Enum):
    """A log destination. Each has its own layout."""

    STDERR = "stderr"
    FILE = "file"
    SYSLOG = "syslog"


Render = Callable[[Record, Target], list[str]]


def timestamp(seconds: float, style: str) -> str:
    """Format local time as ``Nov 22 10:56:24``, with English month names, and milliseconds if the style is hires."""
    local = time.localtime(seconds)
    clock = f"{local.tm_hour:02}:{local.tm_min:02}:{local.tm_sec:02}"
    stamp = f"{_MONTHS[local.tm_mon - 1]} {local.tm_mday:02} {clock}"
    return f"{stamp}.{int(seconds * 1000) % 1000:03}" if style == "hires" else stamp


def syslog_timestamp(seconds: float) -> str:
    """Format a timestamp as syslog(3) does, with a space-padded day."""
    local = time.localtime(seconds)
    return f"{_MONTHS[local.tm_mon - 1]} {local.tm_mday:2} {local.tm_hour:02}:{local.tm_min:02}:{local.tm_sec:02}"


def upstream_renderer(settings: Settings, host: str) -> Render:
    """Return a renderer for the upstream layouts. ``host`` is the kernel's host name."""

    def head(record: Record, target: Target) -> str:
        word = f"{WORDS[record.priority]:<{PRIORITY_WIDTH}}"
        subsystem = f"[{one_line(record.subsystem[:SUBSYSTEM_WIDTH]):<{SUBSYSTEM_WIDTH}}]"
        stamped = settings.timestamp != "off"
        if target is Target.SYSLOG:
            return f"{PROGRAM}[{record.pid}]: {'  ' if stamped else ' '}{subsystem}{_where(record.where, settings)}"
        stamp = timestamp(record.seconds, settings.timestamp) + " " if stamped else ""
        if target is Target.FILE:
            # With timestamps off, upstream omits the space between the program name and the priority.
            stamp += f"[{record.pid}] {host} {PROGRAM}{' ' if stamped else ''}"
        return f"{stamp}{word} {subsystem}{_where(record.where, settings)}"

    def render(record: Record, target: Target) -> list[str]:
        begin = head(record, target)
        return [f"{begin} {_cut(line)}" for line in record.text.translate(VISIBLE).split("\n")[:MAXIMUM_LINES]]

    return render


def json_renderer(host: str) -> Render:
    """Return a renderer that emits one line of JSON per record, after the usual prefix for syslog."""

    def render(record: Record, target: Target) -> list[str]:
        event: dict[str, object] = {"dropped": record.dropped} if record.dropped else {}
        event |= {
            "time": datetime.fromtimestamp(record.seconds).astimezone().isoformat(timespec="milliseconds"),
            "host": host,
            "pid": record.pid,
            "priority": WORDS[record.priority],
            "subsystem": record.subsystem,
            "message": record.text,
            **record.structured(),
        }
        if record.where:
            event |= record.where._asdict()
        line = json.dumps(event)
        return [f"{PROGRAM}[{record.pid}]: {line}" if target is Target.SYSLOG else line]

    return render


def renderer(settings: Settings) -> Render:
    """Return the renderer that the settings select."""
    host = os.uname().nodename
    return json_renderer(host) if settings.format == "json" else upstream_renderer(settings, host)


def _where(where: Where | None, settings: Settings) -> str:
    if where is None:
        return ""
    if settings.fileline and settings.function_name:
        return f" {where.file}:{where.function}:{where.line}"
    if settings.fileline:
        return f" {where.file}:{where.line}"
    return f" {where.function}" if settings.function_name else ""


def _cut(line: str) -> str:
    """Truncate a line to MAXIMUM_LINE bytes without splitting a character."""
    data = line.encode("utf-8", "surrogateescape")
    return line if len(data) <= MAXIMUM_LINE else data[:MAXIMUM_LINE].decode("utf-8", "ignore")
