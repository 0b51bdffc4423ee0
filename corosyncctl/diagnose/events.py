"""``corosyncctl events``: what has happened to this node, from its flight recorder or from a log of Corosync's."""

import argparse
import json
import os
import re
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from corosyncctl.cluster.flight_record import FILES, read_entry, state_directory
from corosyncctl.diagnose.text_logs import recognise, validated
from corosyncctl.tool import Failed, printable
from corosyncd.log.event import NO_FIELDS, Fields

POLL_SECONDS: Final = 0.5
KINDS: Final = {
    "daemon_starting": "start",
    "daemon_exiting": "stop",
    "membership_formed": "ring",
    "token_lost": "token lost",
    "peer_exited": "token lost",
    "token_late": "token late",
    "process_paused": "pause",
    "quorum_lost": "no quorum",
    "quorum_gained": "quorate",
    "link_down": "link down",
    "link_up": "link up",
    "node_killed": "killed",
    "node_shut_down": "left",
    "kill_requested": "left",
    "node_quarantined": "quarantined",
    "local_node_quarantined": "quarantined",
    "node_readmitted": "readmitted",
    "local_node_readmitted": "readmitted",
    "reload_requested": "reload",
    "config_reloaded": "reload",
}
"""The kind under which an event is listed. Any other event is listed under its subsystem."""
_IMPLIED: Final = re.compile(
    r"^(?:Corosync Cluster Engine exiting|A new membership \S+ was formed\.|A processor failed, forming new configuration\.?"
    r"|Token has not been received in|Killed by node|Node(?! \d+ (?:\(this node\) )?is (?:no longer )?quarantined)"
    r"|Config reload requested by|Configuration was reloaded)"
)
"""Openings that only repeat the kind, and are omitted from the display."""
_LOG_LINE: Final = (
    r"(?P<time>\w{3} [ \d]\d \d\d:\d\d:\d\d(?:\.\d+)?|\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d\S*) "
    r"(?:\S+ corosyncd?\[\d+\]: |\[\d+\] \S+ corosync )?(?:(?P<json>\{.*)|"
    r" *(?P<level>\w*) *\[(?P<subsystem>\w+) *\] (?:\w+\.(?:c|py):(?:\S+:)?\d+ )?(?P<text>.*))"
)
"""A line of a log file, of syslog or of the journal, with a traditional or an ISO 8601 time."""
RECENT_BYTES: Final = 128 << 10
"""How much of each flight record file ``recent`` reads: some 400 events."""


@dataclass(frozen=True, slots=True)
class Event:
    """One thing that happened, with local time."""

    time: datetime
    subsystem: str
    level: str
    kind: str
    text: str
    """The whole text as it was logged."""
    detail: str
    """The part of it that ``kind`` does not say."""
    ring: str | None = None
    boot: str = ""
    """Names the time since the host was started, in the flight recorder only."""
    name: str = ""
    """The event name (``corosyncd.log.catalog``); empty for unrecognised text."""
    fields: Fields = field(default_factory=dict, compare=False)

    def is_notable(self) -> bool:
        """Whether it is of a known kind, or a warning or worse."""
        return self.name in KINDS or self.level not in ("notice", "info", "debug")

    def line(self) -> str:
        """For people."""
        kind = f"{self.kind} {self.ring}" if self.ring else self.kind
        return printable(f"{self.time:%m-%d %H:%M:%S}.{self.time.microsecond // 100_000}  {kind:12} {self.detail}".rstrip())

    def as_json(self) -> str:
        """For programs; ``parse`` reads it."""
        entry = {"time": self.time.isoformat(), "kind": self.kind, "ring": self.ring, "text": self.text}
        entry |= {"subsystem": self.subsystem, "level": self.level, "boot": self.boot, "event": self.name or None}
        return json.dumps(entry | {name: value for name, value in self.fields.items() if name not in entry})


def event(
    moment: datetime, subsystem: str, level: str, text: str, boot: str = "", name: str = "", fields: Fields = NO_FIELDS
) -> Event:
    """Classify a log entry by its event name. Only an entry without usable fields is recognised by its text."""
    known = validated(name, fields) if name else None
    if known is None:
        name, known = recognise(text) or ("", {})
    elif name == "engine_fatal":  # Carries upstream's "Killed by node", whose wording is fixed.
        name, known = recognise(text) or (name, known)
    kind = KINDS.get(name, subsystem.lower())
    detail = _IMPLIED.sub("", text).strip(" :") if name in KINDS else text
    if name == "process_paused":
        detail = f"{known['pause_ms']} ms"
    ring = known["ring"] if name == "membership_formed" else None
    return Event(moment, subsystem, level, kind, text, detail, ring, boot, name, known)


def parse(lines: Iterable[str]) -> Iterator[Event]:
    """Events from lines of the flight recorder or of a log file; a line that is neither, or was cut short, is skipped."""
    for line in lines:
        if line.startswith("{"):
            if entry := read_entry(line):
                yield event(*entry)
        elif match := re.match(_LOG_LINE, line):
            if match["json"]:
                yield from parse([match["json"]])
            elif moment := _log_time(match["time"]):
                yield event(moment, match["subsystem"], match["level"] or "notice", match["text"])


def _log_time(text: str) -> datetime | None:
    """Parse a timestamp. One without a year is the latest such date that is not in the future."""
    with suppress(ValueError, OverflowError):
        return datetime.fromisoformat(text).astimezone()
    tomorrow = datetime.now().astimezone() + timedelta(days=1)
    form = "%Y %b %d %H:%M:%S.%f" if "." in text else "%Y %b %d %H:%M:%S"
    for year in range(tomorrow.year, tomorrow.year - 5, -1):  # February 29 needs a leap year.
        with suppress(ValueError):
            if (moment := datetime.strptime(f"{year} {text}", form).astimezone()) <= tomorrow:
                return moment
    return None


def read(paths: Iterable[Path]) -> list[Event]:
    """Everything in these logs and flight records, in the order of time. Raises OSError."""
    return sorted((each for path in paths for each in _events_of(path)), key=lambda each: each.time)


def _events_of(path: Path) -> Iterator[Event]:
    with path.open(errors="replace", newline="\n") as file:
        yield from parse(line.rstrip("\r\n") for line in file)


def read_named(paths: Iterable[Path]) -> list[Event]:
    """As ``read``, for files that the user named. Raises Failed for one that has text but no events."""
    found = []
    for path in paths:
        events = read([path])
        if not events and path.stat().st_size:
            raise Failed(f"{path}: no line is a Corosync log message with a timestamp (logging.timestamp must not be off)")
        found += events
    return sorted(found, key=lambda each: each.time)


def recent(folder: str) -> list[Event]:
    """Return the end of the flight record, in bounded time; nothing if it cannot be read."""
    found: list[Event] = []
    with suppress(OSError):
        for path in sorted(Path(folder).glob(FILES), key=os.path.getmtime, reverse=True):
            with path.open("rb") as file:
                skipped = file.seek(max(0, path.stat().st_size - RECENT_BYTES))
                found[:0] = parse(file.read(RECENT_BYTES).decode(errors="replace").split("\n"))
            if skipped:
                break  # The older file would leave a gap.
    return found


def recorded(folder: str) -> list[Event]:
    """Everything that the flight recorder has, in order."""
    return read(Path(folder).glob(FILES))


def since(text: str) -> datetime:
    """A moment as people write it: ``10:00`` (today), ``2026-12-17 10:00``, or ``30m``, ``2h``, ``1d`` ago."""
    now = datetime.now().astimezone()
    age = re.fullmatch(r"(\d+)([smhd])", text)
    if age:
        return now - timedelta(seconds=int(age[1]) * {"s": 1, "m": 60, "h": 3600, "d": 86400}[age[2]])
    try:
        if re.fullmatch(r"\d\d?:\d\d(:\d\d)?", text):
            text = f"{now:%Y-%m-%d} {text.zfill(5) if text.count(':') == 1 else text.zfill(8)}"
        return datetime.fromisoformat(text).astimezone()
    except ValueError:
        raise argparse.ArgumentTypeError(f"invalid time {text!r}; expected 10:00, 2026-12-17 10:00, 30m, 2h or 1d") from None


def add_events(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``events``."""
    parser.add_argument("files", nargs="*", type=Path, metavar="FILE", help="logs or flight records (default: this node's)")
    parser.add_argument(
        "--since", type=since, metavar="TIME", help="show only later events: 10:00, 2026-12-17 10:00, 30m, 2h or 1d"
    )
    parser.add_argument("--follow", action="store_true", help="keep printing new events until interrupted")
    parser.add_argument("--all", action="store_true", help="show all recorded events, not only notable ones")
    parser.add_argument("--json", action="store_true", help="print all events as JSON, one object per line")
    parser.set_defaults(run=events)


def events(options: argparse.Namespace) -> int:
    """Print what has happened; 1 where there is no record."""
    folder = "" if options.files else state_directory()
    found = read_named(options.files) if options.files else recorded(folder)
    if not found and not options.files and not options.follow:
        raise Failed(f"there is no flight record in {folder}; specify a daemon log file instead")
    earliest = options.since
    while True:
        for each in found:
            if (earliest is None or each.time >= earliest) and (options.all or options.json or each.is_notable()):
                print(each.as_json() if options.json else each.line(), flush=options.follow)
        if not options.follow:
            return 0
        if found:
            earliest = found[-1].time + timedelta(microseconds=1)
        time.sleep(POLL_SECONDS)
        found = read(options.files) if options.files else recorded(folder)
