"""Locates and parses the local daemon's flight record.

Source: docs/start/install.md; docs/protocol/tools.md §8.
"""

import json
from datetime import datetime
from pathlib import Path
from typing import Final, NamedTuple

from coroipc.errors import CorosyncError
from corosyncctl.cluster.snapshot import Hung, time_limit
from corosyncd import DEFAULT_STATE_DIRECTORY
from corosyncd.log.event import NO_FIELDS, RESERVED, Fields
from corosyncd.log.flight_files import FILES as NAMES
from corosyncd.log.flight_files import newest
from libcmap import Cmap

FILES: Final = "fdata-events-*.jsonl"
ASK_SECONDS: Final = 3.0
_LONGEST_UPTIME: Final = 1e10


class Entry(NamedTuple):
    """One log entry, with local time. ``boot`` is the host's boot id."""

    time: datetime
    subsystem: str
    level: str
    text: str
    boot: str
    event: str = ""
    """The event name; empty for free text, and in records written before events had names."""
    fields: Fields = NO_FIELDS
    up: float | None = None
    """Seconds since the boot, which a step of the clock does not affect. Only the flight record has them."""
    pid: int = 0
    """The process that wrote the entry; 0 if the log omits it."""


def state_directory() -> str:
    """Return the daemon's state directory. If no daemon responds, fall back to the configuration, then to the default."""
    try:
        with time_limit(ASK_SECONDS), Cmap() as cmap:
            return str(cmap.get("system.state_dir"))
    except (CorosyncError, Hung):
        return _configured() or DEFAULT_STATE_DIRECTORY


def files_in(folder: str) -> list[Path]:
    """Return the files of a flight record, in the order of writing. Raises OSError."""
    last = NAMES[newest(Path(folder))]
    return sorted(Path(folder).glob(FILES), key=lambda path: path.name == last)


def _configured() -> str:
    from corosyncd.config import problems, source, tree  # Importing these takes longer than querying a running daemon.

    found: tree.Node | None = source.read(source.choose()[0], problems.Problems())
    for name in ("system", "state_dir"):
        if not isinstance(found, tree.Mapping):
            return ""
        found = next((value for key, value in found.entries if key.text == name), None)
    return found.text if isinstance(found, tree.Scalar) else ""


def read_entry(line: str) -> Entry | None:
    """Parse a line of a flight record or of a JSON log; None if it is truncated."""
    try:
        entry = json.loads(line)
        moment = datetime.fromisoformat(entry["time"]).astimezone()
        names = ("subsystem", "level", "text") if "text" in entry else ("subsystem", "priority", "message")
        subsystem, level, text = (str(entry[name]) for name in names)
        fields = {name: value for name, value in entry.items() if name not in RESERVED}
        up, pid = entry.get("up"), entry.get("pid")
        return Entry(
            *(moment, subsystem, level, text, str(entry.get("boot", "")), str(entry.get("event") or ""), fields),
            up=up if isinstance(up, float) and 0 <= up < _LONGEST_UPTIME else None,
            pid=pid if isinstance(pid, int) else 0,
        )
    except (ValueError, KeyError, TypeError, OverflowError, RecursionError):
        return None
