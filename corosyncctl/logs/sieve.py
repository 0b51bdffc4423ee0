"""Drops the irrelevant lines of a large log with one regular expression, so that Python code never sees them."""

from __future__ import annotations

from collections import deque
from collections.abc import Generator, Iterator
from typing import Final

from corosyncctl.logs.last_lines import REMEMBERED
from corosyncctl.logs.lazy_pattern import LazyPattern
from corosyncctl.logs.remarks import KERNEL_BOOT, OF_PACEMAKER, TAGGED
from corosyncctl.logs.skipped import Reason, Skipped

_SMALL: Final = 32 << 10
"""A log of fewer characters may be a paste, whose damage shows only in all of its lines."""
_SAMPLE: Final = 20
"""The number of first lines that are always passed on. They show whose log it is."""
_HELD: Final = 1 << 18
"""How many of the dropped characters are held back, in case a boot follows."""
_TIME: Final = r"[A-Z2]..[ 0-9]........[:0-9][:0-9].[^ \n]*+ "
_SYSLOG: Final = rf"[^ ]++ (?<!: )(?!{TAGGED})[a-zA-Z(][^ ]*+ (?<=: )"
_PACEMAKER_1: Final = r"\[\d++\] [^ ]++ ++(?!corosync|sbd)[\w-]++: "
_PACEMAKER_2: Final = r"[^ ]++ pacemaker[\w-]*+ *+\[\d++\] \([^)\n]*+\)"
_AUDIT: Final = r"(?:node=[^ ]++ )?type=[^ ]++ msg=audit\("
_IRRELEVANT: Final = rf"{_TIME}(?:{_SYSLOG}|(?:{_PACEMAKER_2}|{_PACEMAKER_1})(?!{OF_PACEMAKER}))|{_AUDIT}"
_CANDIDATE: Final = LazyPattern(rf"(?a)\n(?!{_IRRELEVANT})((?:-- .*\n)?.*)")
"""Any line that may be relevant. A boot marker takes the next line along, for its host and time."""
_BOOT: Final = LazyPattern(rf"-- (?:Boot|Reboot)|{_TIME}(?P<host>[^ ]++ )?kernel: .*(?:{KERNEL_BOOT})")
_TIMED: Final = LazyPattern(_TIME)


class Sieve:
    """Sifts the blocks of one log. The lines that it passes on for the sake of a later one may be out of order."""

    def __init__(self, skipped: Skipped) -> None:
        self._skipped = skipped
        self._dropped: deque[tuple[int, str]] = deque()
        """The latest runs of dropped lines, each with its first line number."""
        self._size = 0

    def sifted(self, block: str, number: int) -> Iterator[tuple[int, str]]:
        """Yield the lines that may be relevant, with their numbers. ``number`` is that of the first."""
        if number == 1:
            *sample, block = block.split("\n", -1 if len(block) < _SMALL else _SAMPLE)
            yield from enumerate(sample, 1)
            number += len(sample)
        block, end = f"\n{block}\n", 0
        for match in _CANDIDATE.finditer(block):  # The last match is the empty line that was just added.
            text = match[1]
            if match.start() > end:
                number = yield from self._drop(block[end + 1 : match.start()], number, text)
            if boot := _BOOT.match(text):
                yield from self.last_dropped(boot["host"] or "")
            end = match.end()
            for line in text.split("\n")[: None if end < len(block) else -1]:
                yield number, line
                number += 1

    def _drop(self, run: str, number: int, following: str) -> Generator[tuple[int, str], None, int]:
        """Drop a run of lines, and return the next line number. Its last line is yielded if it may have been wrapped."""
        end = after = number + run.count("\n") + 1
        if not _TIMED.match(following):
            run, _, last = run.rpartition("\n")
            end -= 1
            yield end, last
        if run:
            self._skipped.add(Reason.OTHER_PROGRAM, number, end - number)
            self._dropped.append((number, run))
            self._size += len(run)
            while self._size - len(self._dropped[0][1]) > _HELD:
                self._size -= len(self._dropped.popleft()[1])
        return after

    def last_dropped(self, host: str = "") -> list[tuple[int, str]]:
        """Take back the last lines of a host, or of any host. Those of other hosts remain, for their own boots."""
        own: deque[tuple[int, str]] = deque(maxlen=REMEMBERED)
        others: deque[tuple[int, str]] = deque()
        for first, run in self._dropped:
            for number, line in enumerate(run.split("\n"), first):
                (own if f" {host}" in line.partition(": ")[0] else others).append((number, line))
        self._dropped, self._size = others, sum(len(line) for _, line in others)
        self._skipped.counts[Reason.OTHER_PROGRAM] -= len(own)  # The reader counts them again.
        return list(own)
