"""Reads events from logs and flight records."""

import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from heapq import merge
from pathlib import Path
from typing import Final

from corosyncctl.cluster.flight_record import files_in
from corosyncctl.diagnose.history.event import Event, event
from corosyncctl.logs.order import in_written_order
from corosyncctl.logs.reader import Log, Reader, distinct, read_file
from corosyncctl.tool import Failed, printable

_LOG_DELAY: Final = timedelta(seconds=2)
"""The longest delay between an event's timestamp in the flight record and its timestamp in the journal."""
RECENT_BYTES: Final = 128 << 10
"""How much of each flight record file ``recent`` reads: some 400 events."""


def parse(lines: Iterable[str]) -> Iterator[Event]:
    """Yield the events in lines of a log or flight record. Other lines are skipped."""
    return (event(*line.entry) for line in Reader().read(enumerate(lines, 1)).lines)


def events_in(logs: Iterable[Log], *, with_hosts: bool = False) -> list[Event]:
    """Merge logs by time, keeping each host's lines in the order of writing.

    ``with_hosts`` names each event's host, if there are several.
    """
    streams = [stream for log in logs for stream in in_written_order(log.lines)]
    # Consecutive rotated files may share a timestamp, so order the streams first.
    streams.sort(key=lambda lines: (lines[0].entry.time, lines[-1].entry.time))
    lines = list(merge(*streams, key=lambda line: line.entry.time))
    if with_hosts and len(distinct({line.host for line in lines})) > 1:
        return [replace(event(*line.entry), host=line.host) for line in lines]
    return [event(*line.entry) for line in lines]


def read(paths: Iterable[Path]) -> list[Event]:
    """Return all events in these logs and flight records, in chronological order. Raises Failed, OSError."""
    return events_in(map(read_file, paths))


def reported(path: Path, log: Log) -> Log:
    """Report the skipped lines, and return the log. Raises Failed for a file that has text but no events."""
    if not log.lines and (notes := log.skipped.notes()):
        raise Failed(f"{path}: no line is a Corosync log message with a timestamp: {'; '.join(notes)}")
    if not log.lines:
        print(printable(f"corosyncctl: {path} has no entries"), file=sys.stderr)
    report_skipped(str(path), log)
    return log


def report_skipped(source: str, log: Log) -> None:
    """Print to standard error what the reader left out."""
    for note in log.skipped.notes():
        print(printable(f"corosyncctl: {source}: {note}"), file=sys.stderr)


def recent(folder: str) -> list[Event]:
    """Return the last events of the flight record, in bounded time. The result is empty if the record cannot be read."""
    found: list[Event] = []
    with suppress(OSError):
        for path in reversed(files_in(folder)):
            with path.open("rb") as file:
                skipped = file.seek(max(0, path.stat().st_size - RECENT_BYTES))
                found[:0] = parse(file.read(RECENT_BYTES).decode(errors="replace").split("\n"))
            if skipped:
                break  # Events from the older file would not be contiguous with these.
    return found


def recorded(folder: str) -> list[Event]:
    """Return the whole flight record, in the order of writing."""
    return [event(*line.entry) for path in files_in(folder) for line in read_file(path).lines]


def supersedes(logged: list[Event], recorded: list[Event]) -> bool:
    """Return whether a log has a start that the flight record lacks, which means that Corosync has run since."""
    if not recorded:
        return True
    known = max([recorded[-1].time, *(each.time + _LOG_DELAY for each in recorded if each.kind == "start")])
    return any(each.kind == "start" and each.time > known for each in logged)
