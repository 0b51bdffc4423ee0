"""Writes the lines of a system log that the analysis keeps, as a log that gives the same answers. Bundles carry these."""

from __future__ import annotations

from collections.abc import Iterator

from corosyncctl.diagnose.log_files import thinned
from corosyncctl.logs.formats import OTHER
from corosyncctl.logs.levels import UNKNOWN
from corosyncctl.logs.reader import Log
from corosyncctl.logs.remarks import BOOTED


def excerpt(log: Log) -> str:
    """Return the lines in the layout of syslog."""
    return "".join(f"{line}\n" for line in _lines(log))


def _lines(log: Log) -> Iterator[str]:
    unfiltered = set(log.unfiltered)
    for line in thinned(log.lines):
        entry = line.entry
        head = f"{entry.time.isoformat()} {line.host}"
        if entry.event == BOOTED and entry.subsystem == "journal":
            yield entry.text
            continue
        if line.host in unfiltered:  # Only a log with lines of unrelated programs can show that a shutdown is missing.
            unfiltered.remove(line.host)
            yield f"{head} excerpt: unrelated lines are omitted"
        if line.channel == OTHER:
            yield f"{head} {entry.subsystem}: {entry.text}"
        else:
            level = "" if entry.level == UNKNOWN else entry.level
            yield f"{head} corosync[{entry.pid}]: {level} [{entry.subsystem}] {entry.text}"
