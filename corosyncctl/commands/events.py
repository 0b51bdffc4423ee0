"""``corosyncctl events``: shows a node's history, from its flight record or from a Corosync log."""

import argparse
import re
import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from corosyncctl.cluster.flight_record import files_in, state_directory
from corosyncctl.diagnose.collect.events import (
    events_in,
    recorded,
    reported,
)
from corosyncctl.diagnose.history.event import Event
from corosyncctl.logs.reader import Log, read_file, same_host
from corosyncctl.tool import Failed, listed

POLL_SECONDS: Final = 0.5


def since(text: str) -> datetime:
    """Parse a time: ``10:00`` (today), ``2026-12-17 10:00``, or an age such as ``30m``, ``2h`` or ``1d``."""
    now = datetime.now().astimezone()
    age = re.fullmatch(r"(\d+)([smhd])", text)
    try:
        if age:
            return now - timedelta(seconds=int(age[1]) * {"s": 1, "m": 60, "h": 3600, "d": 86400}[age[2]])
        if re.fullmatch(r"\d\d?:\d\d(:\d\d)?", text):
            text = f"{now:%Y-%m-%d} {text.zfill(5) if text.count(':') == 1 else text.zfill(8)}"
        return datetime.fromisoformat(text).astimezone()
    except (ValueError, OverflowError):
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
        found = events_in([reported(path, _of_hosts(path, options.host)) for path in options.files], with_hosts=True)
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
