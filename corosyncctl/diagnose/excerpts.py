"""Writes the lines of a system log that the analysis keeps, as a log that gives the same answers. Bundles carry these."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncctl.diagnose.log_files import thinned
from corosyncctl.logs.formats import OTHER
from corosyncctl.logs.levels import UNKNOWN
from corosyncctl.logs.reader import Log
from corosyncctl.logs.remarks import BOOTED, LAST_LINE

_OMISSION: Final = "excerpt: unrelated lines are omitted"
_OMITTED_TEXT: Final = "[text omitted from the cluster's bundle]"
"""It mentions the cluster, so that the reader does not take it as proof of an unfiltered log."""


def excerpt(log: Log) -> str:
    """Return the lines in the layout of syslog."""
    return "".join(f"{line}\n" for line in _lines(log))


def _lines(log: Log) -> Iterator[str]:
    is_marked = False
    for line in thinned(log.lines):
        entry = line.entry
        head = f"{entry.time.isoformat()} {line.host}"
        if entry.fields.get("abrupt") and not is_marked:  # Only a log with unrelated lines can show that a shutdown is missing.
            is_marked = True
            yield f"{head} {_OMISSION}"
        if entry.event == BOOTED and entry.subsystem == "journal":
            yield entry.text
            if "undated" not in entry.fields:  # A boot marker takes its time from the next line.
                yield f"{head} {_OMISSION}"
        elif entry.event == BOOTED and "Command line: " in entry.text:  # It may hold credentials.
            yield f"{head} {entry.subsystem}: Command line: {_OMITTED_TEXT}"
        elif entry.event == LAST_LINE:  # It can say anything, and the analysis needs only its time.
            yield f"{head} {entry.subsystem}: {_OMITTED_TEXT}"
        elif line.channel == OTHER:
            yield f"{head} {entry.subsystem}: {entry.text}"
        else:
            level = "" if entry.level == UNKNOWN else entry.level
            yield f"{head} corosync[{entry.pid}]: {level} [{entry.subsystem}] {entry.text}"
