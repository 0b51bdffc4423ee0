"""Tracks the lines that the log reader has skipped."""

from __future__ import annotations

from collections import Counter
from enum import Enum

from corosyncctl.tool import counted


class Reason(Enum):
    """Why a line was skipped. The value is the text that follows a count such as "3 lines"."""

    MALFORMED = "in an unknown format"
    NO_TIME = "without a timestamp, which logging.timestamp turns on"
    BAD_TIME = "with an invalid date or an unknown month name"
    UNKNOWN_ZONE = "with an ambiguous time zone, which journalctl -o short-iso-precise avoids"
    MONOTONIC = "with only the time since boot, which journalctl -o short-iso-precise avoids"
    DAMAGED = "cut short or broken by a terminal or a pager, which saving the log to a file avoids"
    TOO_LONG = "over the length limit"
    OVER_LIMIT = "over the memory limit, which splitting the log avoids"
    OTHER_HOST = "of other hosts"
    OTHER_PROGRAM = "not from Corosync"


class Skipped:
    """Counts skipped lines by reason."""

    def __init__(self) -> None:
        self.counts: Counter[Reason] = Counter()
        self.damage = ""
        """Why the rest of the file could not be read."""
        self._first: dict[Reason, int] = {}

    def add(self, reason: Reason, number: int, count: int = 1) -> None:
        """Count lines, of which the first has this number."""
        self.counts[reason] += count
        if number < self._first.setdefault(reason, number):
            self._first[reason] = number

    def counted(self) -> list[str]:
        """Return one message for each reason."""
        return [
            f"skipped {counted(self.counts[reason], 'line')} {reason.value} (first: line {self._first[reason]})"
            for reason in Reason
            if self.counts[reason]
        ]

    def notes(self) -> list[str]:
        """Return the counts, and any damage."""
        found = self.counted()
        return [*found, f"skipped the rest of the file, which is damaged: {self.damage}"] if self.damage else found
