"""What the flight recorder of this node's daemon has written: where its files are, and what an entry says.

Source: docs/operating.md; docs/protocol/tools.md §8.
"""

import json
from datetime import datetime
from typing import Final, NamedTuple

from coroipc.errors import CorosyncError
from libcmap import Cmap

DEFAULT_FOLDER: Final = "/var/lib/corosync"
FILES: Final = "fdata-events-*.jsonl"


class Entry(NamedTuple):
    """One line of the log, with local time. ``boot`` names the time since the host was started."""

    time: datetime
    subsystem: str
    level: str
    text: str
    boot: str


def state_directory() -> str:
    """Where the running daemon keeps its state; where none answers, what the configuration says, or else the default."""
    try:
        with Cmap() as cmap:
            return str(cmap.get("system.state_dir"))
    except CorosyncError:
        return _configured() or DEFAULT_FOLDER


def _configured() -> str:
    from corosyncd.config import problems, source, tree  # Slower to load than a running daemon is to answer.

    found: tree.Node | None = source.read(source.choose()[0], problems.Problems())
    for name in ("system", "state_dir"):
        if not isinstance(found, tree.Mapping):
            return ""
        found = next((value for key, value in found.entries if key.text == name), None)
    return found.text if isinstance(found, tree.Scalar) else ""


def read_entry(line: str) -> Entry | None:
    """The entry of a line; None for one that was cut short."""
    try:
        entry = json.loads(line)
        moment = datetime.fromisoformat(entry["time"]).astimezone()
        subsystem, level, text = (str(entry[name]) for name in ("subsystem", "level", "text"))
        return Entry(moment, subsystem, level, text, str(entry.get("boot", "")))
    except (ValueError, KeyError, TypeError):
        return None
