"""Parses the timestamps of log lines, and supplies the year where they have none."""

from __future__ import annotations

import time
from calendar import isleap
from datetime import UTC, datetime, timedelta, timezone
from typing import Final, NamedTuple

from corosyncctl.logs.lazy_pattern import LazyPattern
from corosyncctl.logs.skipped import Reason

JITTER: Final = timedelta(seconds=2)
"""How far the time may go back between two lines without a step, because several processes write them."""
NO_YEAR: Final = 4
"""The placeholder for a missing year. It is a leap year, so that February 29 is valid."""
DISORDER_DAYS: Final = 62
"""A backward jump of more days than this starts a new year. Smaller jumps occur when rotated files are concatenated."""

_RING: Final = LazyPattern(r"(?::([0-9]{1,20})|\.([0-9a-f]{1,16}))$")
_CLOCK: Final = r"(?P<clock>\d\d:\d\d:\d\d(?:[.,]\d{1,9})?)"
_STAMPS: Final = tuple(
    LazyPattern(rf"{pattern}[ \t]+")
    for pattern in (
        rf"(?:\w{{3}} )?(?P<month>[^\W\d]{{3,5}}|\d\d?月)\.? +(?P<day>\d\d?) {_CLOCK}(?: (?P<year>20\d\d)(?= ))?",
        rf"(?:[^\W\d]{{2,4}}\.? )?(?P<date>\d{{4}}-\d\d-\d\d)[T ]{_CLOCK}"
        r"(?P<zone>Z| ?[+-]\d\d(?::?\d\d)?| (?:[A-Z]{1,4}T|UTC|MSK))?",
        r"(?P<unix>\d{9,10}\.\d{1,9})",
        r"\[ *(?P<monotonic>\d{1,10}\.\d{6})(?: <[ \d.*]{1,20}>| {1,20})?\]",
    )
)
_MONTH_NAMES: Final = (  # journalctl uses the reader's locale.
    "jan janv ene gen янв",
    "feb févr fev фев",
    "mar mär mrz mars mrt мар",
    "apr avr avril abr апр",
    "may mai mag mei maj май мая",
    "jun juin giu июн",
    "jul juil lug июл",
    "aug août ago авг",
    "sep sept set сен",
    "oct okt ott out окт",
    "nov ноя",
    "dec dez déc dic дек",
)
_MONTHS: Final = {name: month for month, names in enumerate(_MONTH_NAMES, 1) for name in (*names.split(), f"{month}月")}
_ZONE_HOURS: Final = (
    {"UTC": 0, "GMT": 0, "WET": 0, "WEST": 1, "BST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3, "SAST": 2, "MSK": 3}
    | {"HKT": 8, "AWST": 8, "JST": 9, "KST": 9, "AEST": 10, "AEDT": 11, "NZST": 12, "NZDT": 13}
    | {"EDT": -4, "EST": -5, "CDT": -5, "MDT": -6, "MST": -7, "PDT": -7, "PST": -8}
)
"""CST and IST each name several widely used zones, so they are accepted only where they are the local one."""


class Stamp(NamedTuple):
    """A timestamp, or why it is unusable, and the rest of the line. A time without a zone is naive."""

    time: datetime | Reason
    rest: str


def split_time(line: str, booted: datetime | None = None) -> Stamp:
    """Parse the timestamp that begins a line. A monotonic timestamp is relative to ``booted``."""
    for pattern in _STAMPS:
        if match := pattern.match(line):
            try:
                return Stamp(_time(match.groupdict(), booted), line[match.end() :])
            except (KeyError, ValueError):
                return Stamp(Reason.BAD_TIME, line[match.end() :])
    return Stamp(Reason.NO_TIME, line)


def _time(parts: dict[str, str], booted: datetime | None) -> datetime | Reason:
    if "month" in parts:
        month, day = _MONTHS[parts["month"].lower()], parts["day"]
        return datetime.fromisoformat(f"{parts['year'] or NO_YEAR:0>4}-{month:02}-{day:0>2}T{parts['clock']}")
    if "unix" in parts:
        return datetime.fromtimestamp(float(parts["unix"]), UTC)
    if "monotonic" in parts:
        return booted + timedelta(seconds=float(parts["monotonic"])) if booted else Reason.MONOTONIC
    local, zone = f"{parts['date']}T{parts['clock']}", (parts["zone"] or "").strip()
    if zone == "Z" or not zone.isalpha():
        return datetime.fromisoformat(local + zone)
    hours = {time.tzname[1]: -time.altzone / 3600, time.tzname[0]: -time.timezone / 3600}.get(zone, _ZONE_HOURS.get(zone))
    if hours is None:
        return Reason.UNKNOWN_ZONE
    return datetime.fromisoformat(local).replace(tzinfo=timezone(timedelta(hours=hours)))


def ring_sequence(ring: str) -> int:
    """Return the part of a ring id that rises with time, or 0. Before 3.0.3, Corosync logged it in decimal, after a colon."""
    match = _RING.search(ring)
    return 0 if match is None else int(match[1]) if match[1] else int(match[2], 16)


class Years:
    """Counts year rollovers in a log without years. The absolute years are known only at its end."""

    def __init__(self) -> None:
        self._turns = 0
        self._day: int | None = None
        self._newest: tuple[int, datetime] | None = None
        self._leap: int | None = None

    def follow(self, moment: datetime) -> int:
        """Process the next timestamp, which has no year, and return its year relative to that of the first line."""
        day = moment.toordinal()
        if self._day is not None:
            self._turns -= (day - self._day + DISORDER_DAYS) // 366
        self._day = day
        if self._newest is None or (self._turns, moment) > self._newest:
            self._newest = (self._turns, moment)
        if moment.day == 29 and moment.month == 2:
            self._leap = self._turns
        return self._turns

    def first(self, written: datetime) -> int:
        """Return the year of the first line: the latest that makes no line newer than ``written``, allowing for time zones."""
        if self._newest is None:
            return written.year
        limit, (turns, newest) = written + timedelta(days=1), self._newest
        year = limit.year - turns - ((newest.month, newest.day) > (limit.month, limit.day))
        while self._leap is not None and not isleap(year + self._leap):
            year -= 1
        return year
