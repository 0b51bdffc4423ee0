"""``corosyncctl events``: shows a node's history, from its flight record or from a Corosync log."""

import argparse
import json
import re
import sys
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from heapq import merge
from pathlib import Path
from typing import Final

from corosyncctl.cluster.flight_record import files_in, state_directory
from corosyncctl.logs.levels import ROUTINE
from corosyncctl.logs.order import in_written_order
from corosyncctl.logs.reader import Log, Reader, distinct, read_file, same_host
from corosyncctl.logs.texts import recognise, validated
from corosyncctl.tool import Failed, listed, printable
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
"""Message prefixes that only repeat the kind, and are omitted from the display."""
_LOG_DELAY: Final = timedelta(seconds=2)
"""The longest delay between an event's timestamp in the flight record and its timestamp in the journal."""
RECENT_BYTES: Final = 128 << 10
"""How much of each flight record file ``recent`` reads: some 400 events."""


@dataclass(frozen=True, slots=True)
class Event:
    """One log event, with local time."""

    time: datetime
    subsystem: str
    level: str
    kind: str
    text: str
    """The whole text as it was logged."""
    detail: str
    """The text without the prefix that ``kind`` implies."""
    ring: str | None = None
    boot: str = ""
    """The host's boot id. Only the flight record and the journal have it."""
    name: str = ""
    """The event name (``corosyncd.log.catalog``); empty for unrecognised text."""
    fields: Fields = field(default_factory=dict, compare=False)
    host: str = ""
    """Set only when events of several hosts are listed together."""
    up: float | None = field(default=None, compare=False)
    """Seconds since the boot, which a step of the clock does not affect."""
    pid: int = field(default=0, compare=False)

    def is_notable(self) -> bool:
        """Return whether the event has a known kind, or is a warning or worse."""
        return self.name in KINDS or self.level not in ROUTINE

    def line(self) -> str:
        """Return the human-readable form."""
        kind = f"{self.kind} {self.ring}" if self.ring else self.kind
        head = f"{self.time:%m-%d %H:%M:%S}.{self.time.microsecond // 100_000}{self.host and '  '}{self.host}"
        return printable(f"{head}  {kind:12} {self.detail}".rstrip())

    def as_json(self) -> str:
        """Return the event as one line of JSON, which ``parse`` can read back."""
        entry = {"time": self.time.isoformat(), "kind": self.kind, "ring": self.ring, "text": self.text}
        entry |= {"subsystem": self.subsystem, "level": self.level, "boot": self.boot, "event": self.name or None}
        entry |= {name: value for name in ("host", "up", "pid") if (value := getattr(self, name))}
        return json.dumps(entry | {name: value for name, value in self.fields.items() if name not in entry})


def event(
    moment: datetime,
    subsystem: str,
    level: str,
    text: str,
    boot: str = "",
    name: str = "",
    fields: Fields = NO_FIELDS,
    up: float | None = None,
    pid: int = 0,
) -> Event:
    """Classify a log entry by its event name. Only an entry without usable fields is recognised by its text."""
    known = validated(name, fields) if name else None
    if known is None:
        name, known = recognise(text) or ("", {})
    elif name == "engine_fatal":  # This event may wrap upstream's fixed "Killed by node" message, so check its text too.
        name, known = recognise(text) or (name, known)
    kind = KINDS.get(name, subsystem.lower())
    detail = _IMPLIED.sub("", text).strip(" :") if name in KINDS else text
    if name == "process_paused":
        detail = f"{known['pause_ms']} ms"
    ring = known["ring"] if name == "membership_formed" else None
    return Event(moment, subsystem, level, kind, text, detail, ring, boot, name, known, up=up, pid=pid)


def members_changed(ring: Event) -> tuple[set[int], set[int]]:
    """Return the nodes that joined and those that left in a membership event."""
    return (set(ring.fields["joined"]), set(ring.fields["left"])) if ring.name == "membership_formed" else (set(), set())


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


def read_named(paths: Iterable[Path], names: Collection[str] = (), others: Collection[str] = ()) -> list[Event]:
    """Read one node's events from files that the user named, and report what was skipped. Raises Failed, OSError.

    ``names`` are the node's names and addresses, and ``others`` those of the other nodes.
    """
    return events_in(_one_host(path, names, others) for path in paths)


def _one_host(path: Path, names: Collection[str], others: Collection[str]) -> Log:
    log = read_file(path, names)
    own = [host for host in log.hosts if any(same_host(host, name) for name in names)]
    if len(log.hosts) > 1 and len(own) != 1:
        raise Failed(
            f"{path} has lines of several hosts ({listed(log.hosts, 8)}), and it is unclear which is the node's; "
            f"extract them with: corosyncctl events --json --host HOST {path}"
        )
    if not own and any(same_host(host, name) for host in log.hosts for name in others):
        raise Failed(f"{path} is the log of another node, {log.hosts[0]}")
    return _reported(path, log)


def _reported(path: Path, log: Log) -> Log:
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


def since(text: str) -> datetime:
    """Parse a time: ``10:00`` (today), ``2026-12-17 10:00``, or an age such as ``30m``, ``2h`` or ``1d``."""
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
    parser.add_argument(
        "--host", action="append", default=[], metavar="NAME", help="read only this host's lines of the files; may be repeated"
    )
    parser.add_argument("--follow", action="store_true", help="keep printing new events until interrupted")
    parser.add_argument("--all", action="store_true", help="show all recorded events, not only notable ones")
    parser.add_argument("--json", action="store_true", help="print all events as JSON, one object per line")
    parser.set_defaults(run=events)


def events(options: argparse.Namespace) -> int:
    """Print the events. Raises Failed if there is no record."""
    folder = "" if options.files else state_directory()
    sizes = _sizes(options.files or files_in(folder))
    if options.files:
        found = events_in([_reported(path, _of_hosts(path, options.host)) for path in options.files], with_hosts=True)
    else:
        found = recorded(folder)
    if not found and not options.files and not options.follow:
        raise Failed(f"there is no flight record in {folder}; specify a daemon log file instead")
    _print(found, options)
    newest = _newest(found)
    while options.follow:
        time.sleep(POLL_SECONDS)
        before, sizes = sizes, _sizes(options.files or files_in(folder))
        grown = {path: before.get(path, 0) for path in sizes if sizes[path] != before.get(path)}
        with suppress(FileNotFoundError):  # The file is being rotated.
            logs = [read_file(path, options.host, size if size < sizes[path] else 0) for path, size in grown.items()]
            found = _unseen(events_in(logs, with_hosts=True), newest)
            _print(found, options)
            newest = _newest(newest + found)
    return 0


def _of_hosts(path: Path, hosts: Collection[str]) -> Log:
    log = read_file(path, hosts)
    if hosts and log.hosts and not any(same_host(host, name) for host in log.hosts for name in hosts):
        raise Failed(f"{path} has no lines of {listed(hosts)}, only of {listed(log.hosts, 8)}")
    return log


def _print(found: list[Event], options: argparse.Namespace) -> None:
    for each in found:
        if (options.since is None or each.time >= options.since) and (options.all or options.json or each.is_notable()):
            print(each.as_json() if options.json else each.line(), flush=options.follow)


def _sizes(paths: Iterable[Path]) -> dict[Path, int]:
    found = {}
    for path in paths:
        with suppress(FileNotFoundError):
            found[path] = path.stat().st_size
    return found


def _newest(found: list[Event]) -> list[Event]:
    return [each for each in found if each.time == found[-1].time]


def _unseen(found: list[Event], newest: list[Event]) -> list[Event]:
    """Return the events that have not been seen yet.

    ``newest`` holds the last events seen, whose timestamp new events may share.
    """
    seen = {(each.time, each.text) for each in newest}
    return [each for each in found if not newest or (each.time >= newest[0].time and (each.time, each.text) not in seen)]
