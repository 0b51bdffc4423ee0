"""Reads one log in a single pass and in bounded memory, and resolves what a single line leaves ambiguous.

It determines each line's year, whether the text begins with a function name, whether the host is wanted, and whether the line is
a duplicate.
"""

from __future__ import annotations

import os
import re
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime, timedelta, tzinfo
from itertools import chain, pairwise
from pathlib import Path
from typing import Final, NamedTuple

from corosyncctl.cluster.flight_record import Entry
from corosyncctl.logs.files import lines_of
from corosyncctl.logs.formats import OTHER, Line, Parser
from corosyncctl.logs.last_lines import LastLines
from corosyncctl.logs.levels import ROUTINE, UNKNOWN, level_of
from corosyncctl.logs.remarks import BOOTED
from corosyncctl.logs.skipped import Reason, Skipped
from corosyncctl.logs.texts import is_known
from corosyncctl.logs.times import NO_YEAR, Years

KEPT_BYTES: Final = 32 << 20
"""The memory limit for each class of lines: known events, other problems, routine messages, and remarks that are only quoted.

A flood of lines displaces only lines of its own class.
"""
MAXIMUM_HOSTS: Final = 1024
_FUNCTION: Final = re.compile(r"(?:[a-z_][a-z0-9_]{0,63}|<\w{1,16}>) ")
_OVERLAP: Final = 64 << 10
_PLAUSIBLE: Final = datetime(2010, 1, 1)
"""A modification time before this is assumed to have been set by an archiver or a build tool."""
_ECHO: Final = timedelta(seconds=2)
"""The longest delay between the copies of a message that went to both syslog and standard error."""


class Log(NamedTuple):
    """The lines of a log in the order of writing, with local times and levels."""

    lines: list[Line]
    hosts: list[str]
    """All hosts that have lines in the log, including those that were filtered out."""
    skipped: Skipped
    has_zone: bool = True
    has_year: bool = True
    unfiltered: Collection[str] = ()
    """The hosts whose whole system log this seems to be, even if no line is relevant."""


class _Kept(NamedTuple):
    number: int
    cost: int
    year: int
    """The year, relative to that of the first line."""
    named: bool | None
    """Whether the host was logging function names when it wrote this line; None if no earlier line shows that."""
    line: Line
    is_routine: bool


def read_file(path: Path, hosts: Collection[str] = (), known: int = 0) -> Log:
    """Read a log file or a pipe. Raises Failed, OSError.

    If the first ``known`` bytes were read earlier, reading starts shortly before that offset, because the offset may be in the
    middle of a line.
    """
    reader = Reader(hosts)
    with path.open("rb") as file:
        if known > _OVERLAP:
            file.seek(known - _OVERLAP)
        return reader.read(lines_of(file, str(path), reader.skipped), written_at(os.fstat(file.fileno()).st_mtime))


def written_at(modified: float) -> datetime | None:
    """Return a file's modification time, if it is plausible."""
    return datetime.fromtimestamp(modified) if _PLAUSIBLE.timestamp() < modified < datetime.now().timestamp() else None


def same_host(one: str, other: str) -> bool:
    """Return whether two host names are equal, or one is the other without its domain."""
    short, long = sorted((one.lower(), other.lower()), key=len)
    return short == long or (not short.isdigit() and short == long.partition(".")[0])


def distinct(hosts: Collection[str]) -> list[str]:
    """Return the host names, omitting any that is the short form of another."""
    names = {host.lower() for host in hosts if host}
    return sorted(names - {name.partition(".")[0] for name in names if "." in name})


class Reader:
    """Reads one log."""

    def __init__(
        self, hosts: Collection[str] = (), kept_bytes: int = KEPT_BYTES, *, remarks: bool = False, skipped: Skipped | None = None
    ) -> None:
        """Set the limits. If a log has several hosts and ``hosts`` is not empty, only their lines are kept."""
        self.skipped = skipped or Skipped()
        self._remarks = remarks
        self._has_zone = self._has_year = True
        self._wanted = hosts
        self._limit = kept_bytes
        self._hosts: dict[str, bool] = {}
        """Whether each host is wanted."""
        self._named: dict[str, bool] = {}
        self._first_named: dict[str, bool] = {}
        self._years = Years()
        self._last = LastLines(MAXIMUM_HOSTS)
        self._kept: tuple[deque[_Kept], ...] = (deque(), deque(), deque(), deque())
        self._sizes = [0, 0, 0, 0]

    def read(self, lines: Iterable[tuple[int, str]], written: datetime | None = None, zone: tzinfo | None = None) -> Log:
        """Read numbered lines. ``written`` is the log's modification time (default: now), ``zone`` its zone (default: local)."""
        for number, text, line in self._parsed(lines):
            if line.channel == OTHER and not (self._remarks and line.entry.event):
                self.skipped.add(Reason.OTHER_PROGRAM, number)
                self._last.add(number, line)
            elif self._admits(line.host):
                if line.entry.event == BOOTED:
                    self._keep_last_lines(line)
                self._keep(number, _cost(text), line)
            else:
                self.skipped.add(Reason.OTHER_HOST, number)
        self._last.parse_deferred()
        hosts = distinct(self._hosts)
        found = list(self._settled(self._years.first(written or datetime.now()), zone, len(hosts) > 1))
        steps = sum((one < two) - (one > two) for one, two in pairwise(line.entry.time.timestamp() for line in found))
        if steps < 0 and all(line.channel for line in found):  # The log is in reverse order, as from journalctl --reverse.
            found.reverse()
        return Log(_without_echoes(found), hosts, self.skipped, self._has_zone, self._has_year, self._last.unfiltered)

    def _keep_last_lines(self, boot: Line) -> None:
        for number, line in self._last.before(boot, is_intact=not self.skipped.counts[Reason.DAMAGED]):
            self._keep(number, _cost(line.entry.text), line)

    def _parsed(self, lines: Iterable[tuple[int, str]]) -> Iterator[tuple[int, str, Line]]:
        """Parse the lines. A boot marker gets the host and the time of the next line, or else of the previous one."""
        parser, marker, previous = Parser(), None, None
        latest = 0
        for number, text in lines:
            line = parser.parse(text)
            if isinstance(line, Reason):
                self.skipped.add(line, number)
                if line is Reason.OTHER_PROGRAM:
                    self._last.defer(number, text)
            elif line:
                if marker and (previous is None or same_host(previous.host, line.host)):  # Between hosts, it could be either's.
                    yield _boot(*marker, line)
                marker = None
                if number >= latest:  # The sieve passes on a host's last lines late.
                    previous, latest = line, number
                yield number, text, line
            elif parser.marker and self._remarks:
                marker = number, parser.marker
        if marker and previous:
            yield _boot(*marker, previous, undated=True)

    def _admits(self, host: str) -> bool:
        """Return whether to keep a host's lines. The first host's are always kept, in case it turns out to be the only one."""
        if host not in self._hosts:
            if len(self._hosts) >= MAXIMUM_HOSTS:
                return False
            self._hosts[host] = not self._wanted or any(same_host(host, name) for name in self._wanted)
        return self._hosts[host] or not host or same_host(host, next(filter(None, self._hosts)))

    def _keep(self, number: int, cost: int, line: Line) -> None:
        entry = line.entry
        known = is_known(entry.text)
        named = self._has_function(line.host, entry.text, known) if line.ambiguous else False
        text = entry.text.partition(" ")[2] if named else entry.text
        rank = (
            0 if entry.event or (is_known(text) if named else known) else 2 if (entry.level or level_of(text)) in ROUTINE else 1
        )
        rank = 3 if entry.event.endswith("_trouble") else rank
        year = self._years.follow(entry.time) if entry.time.year == NO_YEAR and not entry.time.tzinfo else 0
        kept = self._kept[rank]
        kept.append(_Kept(number, cost, year, named, line, rank == 2))
        self._sizes[rank] += cost
        while self._sizes[rank] > self._limit:
            oldest = kept.popleft()
            self._sizes[rank] -= oldest.cost
            self.skipped.add(Reason.OVER_LIMIT, oldest.number)

    def _has_function(self, host: str, text: str, known: bool) -> bool | None:
        """Return whether a text begins with a function name. If that is ambiguous, follow the host's last unambiguous line."""
        word = None if known else _FUNCTION.match(text)
        if word is None or level_of(text) != UNKNOWN:
            named = False
        elif is_known(rest := text[word.end() :]) or level_of(rest) != UNKNOWN:
            named = True
        else:
            return self._named.get(host)
        self._named[host] = named
        self._first_named.setdefault(host, named)
        return named

    def _settled(self, first_year: int, zone: tzinfo | None, several_hosts: bool) -> Iterator[Line]:
        previous: datetime | None = None
        for number, _, year, named, line, is_routine in _drained(self._kept):
            if several_hosts and not self._hosts[line.host]:
                self.skipped.add(Reason.OTHER_HOST, number)
                continue
            moment, text = line.entry.time, line.entry.text
            self._has_zone &= moment.tzinfo is not None
            try:
                if moment.year == NO_YEAR and not moment.tzinfo:
                    moment, self._has_year = moment.replace(year=first_year + year), False
                previous = _local(moment, zone, previous)
            except (ValueError, OverflowError):
                self.skipped.add(Reason.BAD_TIME, number)
                continue
            if self._first_named.get(line.host) if named is None else named:
                text = text.partition(" ")[2]
            entry = Entry(previous, line.entry.subsystem, line.entry.level or level_of(text), text, *line.entry[4:])
            yield Line(entry, line.host, line.ambiguous, line.channel, number, is_routine)


def _boot(number: int, text: str, beside: Line, **fields: bool) -> tuple[int, str, Line]:
    entry = Entry(beside.entry.time, "journal", "notice", text, "", BOOTED, fields)
    return number, text, Line(entry, beside.host, channel=OTHER)


def _cost(text: str) -> int:
    """Estimate the bytes that a parsed line occupies. In JSON, each bracket becomes an object."""
    return 500 + 2 * len(text) + 80 * (text.count("{") + text.count("["))


def _drained(classes: Sequence[deque[_Kept]]) -> Iterator[_Kept]:
    """Yield the lines in the order of the file, releasing each."""
    ordered = deque(sorted(chain(*classes), key=lambda kept: kept.number))
    for kept in classes:
        kept.clear()
    while ordered:
        yield ordered.popleft()


def _local(moment: datetime, zone: tzinfo | None, previous: datetime | None) -> datetime:
    """Convert a time to local time.

    A time that occurs twice at the end of daylight saving time is taken as the second occurrence if ``previous`` is already past
    the first.
    """
    if moment.tzinfo or zone:
        return moment.replace(tzinfo=moment.tzinfo or zone).astimezone()
    first = moment.astimezone()
    return moment.replace(fold=1).astimezone() if previous and previous - first > timedelta(minutes=1) else first


def _without_echoes(lines: list[Line]) -> list[Line]:
    """Drop the duplicates that ``to_stderr`` combined with ``to_syslog`` leaves in the journal.

    The first copy is kept, with the log level of the copy from standard error.
    """
    if len({line.channel for line in lines} - {"", OTHER}) < 2:
        return lines
    found: list[Line] = []
    unpaired: dict[tuple[str, str, str], deque[int]] = {}
    for line in lines:
        places = unpaired.setdefault((line.host, line.entry.subsystem, line.entry.text), deque())
        while places and abs(line.entry.time - found[places[0]].entry.time) > _ECHO:
            places.popleft()
        if places and found[places[0]].channel != line.channel:
            first = found[place := places.popleft()]
            if line.channel == "stderr":
                found[place] = first._replace(entry=first.entry._replace(level=line.entry.level))
        else:
            places.append(len(found))
            found.append(line)
    return found
