"""Undoes what mail programs and ``grep`` do to an excerpt of a log, and drops the lines that cannot be restored."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, pairwise
from typing import Final

from corosyncctl.logs.lazy_pattern import LazyPattern
from corosyncctl.logs.skipped import Reason, Skipped

_MAIL: Final = range(68, 82)
"""The widths at which mail programs wrap."""
_WIDEST_SCREEN: Final = 240
_SAMPLE: Final = 128 << 10
"""How many characters are examined for the width of a paste."""
_COINCIDENCE: Final = 2
"""So many different messages may tie for the longest line by chance."""
_LONGEST_JOINED: Final = 500
_STAMP: Final = r"(?:\w{3} +\d\d? |\d{4}-\d\d-\d\d[T ])\d\d:\d\d:"
_PREFIX: Final = LazyPattern(rf"(?: *>)+ *|(?!{_STAMP})(?:[\w./-]{{1,255}}[:-](?:\d+:)?| *\d+\t)(?={_STAMP})")
_TIMED: Final = LazyPattern(rf"\s*{_STAMP}")
_NEW_ENTRY: Final = LazyPattern(rf"\d\d:\d\d:\d\d.{{0,300}}[]:] |^\s*(?:{_STAMP}|--(?: |$)|\{{|\.\.\.|$)")
_SHORTENED: Final = LazyPattern(r"[^<]{60,240}[^-=<]>$|.{40,240}(?:\w\.\.\.|…)\w")
"""The marks of journalctl's pager and of systemctl status."""
_OF_THE_CLUSTER: Final = LazyPattern(r" (?:corosync|pacemaker-\w+|stonith-ng|crmd|pengine|pve-ha-crm)\[\d+\]: ")
"""The programs whose lines change their meaning if a node is cut off. Others use those marks in intact lines too."""
_DROPPED_SPACES: Final = 2
"""Wrapping drops a run of spaces, such as that before Corosync's subsystem."""

_Lines = Iterable[tuple[int, str]]


def restored(lines: _Lines, skipped: Skipped) -> Iterator[tuple[int, str]]:
    """Remove quotation marks, file names and line numbers, and join wrapped lines."""
    bare = _without_prefixes(lines)
    sample = list(_beginning(bare))
    texts = [text for _, text in sample]
    width = max((len(text) for text in texts if _TIMED.match(text)), default=0)
    whole = _without_shortened(chain(sample, bare), skipped)
    if _is_cut(texts, width):
        return _narrower(whole, width, skipped)
    return _joined(whole, range(width, _WIDEST_SCREEN) if _is_wrapped(texts, width) else _MAIL)


def _without_prefixes(lines: _Lines) -> Iterator[tuple[int, str]]:
    for number, line in lines:
        prefix = _PREFIX.match(line)
        yield number, line[prefix.end() :] if prefix else line


def _beginning(lines: _Lines) -> Iterator[tuple[int, str]]:
    size = 0
    for number, line in lines:
        yield number, line
        size += len(line) + 1
        if size > _SAMPLE:
            return


def _breaks(texts: Sequence[str]) -> list[tuple[str, str]]:
    """Return each log line that is followed by something else than another entry, with that text."""
    return [(line, rest) for line, rest in pairwise(texts) if _TIMED.match(line) and not _NEW_ENTRY.search(rest)]


def _is_wrapped(texts: Sequence[str], width: int) -> bool:
    """In wrapped text, most breaks come where the next word would not have fitted. An author's comments come anywhere."""
    breaks = _breaks(texts)
    forced = sum(_width_with_word(len(line), rest) > width for line, rest in breaks)
    return width < _WIDEST_SCREEN and forced > len(breaks) / 2


def _is_cut(texts: Sequence[str], width: int) -> bool:
    """Return whether different messages all end at one column, regardless of their words, and without a pager's mark."""
    if width > _WIDEST_SCREEN:
        return False
    if _is_wrapped(texts, width) and any(len(line) < width - 1 for line, _ in _breaks(texts)):
        return False
    widest = [text for text in texts if len(text) == width and not text.endswith(">")]
    messages = {re.sub(r"\b[\da-f]+\b|\d", "", text.partition(": ")[2] or text) for text in widest}
    # Lines that differ only in a name have the same beginning or the same end.
    beginnings, ends = {text[:25] for text in messages}, {text[-10:] for text in messages}
    return min(len(beginnings), len(ends)) > _COINCIDENCE


def _narrower(lines: _Lines, width: int, skipped: Skipped) -> Iterator[tuple[int, str]]:
    """Drop the lines that reach the edge. One that was cut after a space may have lost that too."""
    for number, line in lines:
        if width - 1 <= len(line) <= width:
            skipped.add(Reason.DAMAGED, number)
        else:
            yield number, line


def _without_shortened(lines: _Lines, skipped: Skipped) -> Iterator[tuple[int, str]]:
    for number, line in lines:
        has_mark = line.endswith(">") or "..." in line or "…" in line
        if has_mark and _TIMED.match(line) and _OF_THE_CLUSTER.search(line) and _SHORTENED.match(line):
            skipped.add(Reason.DAMAGED, number)
        else:
            yield number, line


def _joined(lines: _Lines, widths: range) -> Iterator[tuple[int, str]]:
    first, last, width, held = 0, 0, 0, ""
    for number, line in lines:
        if number == last + 1 and _continues(held, width, line, widths):
            is_hyphenated = held.endswith("-") and held[-2].isalnum()
            held = held.rstrip() + ("" if is_hyphenated else " ") + line.strip()
        else:
            if held:
                yield first, held
            first, held = number, line
        last, width = number, len(line)
    if held:
        yield first, held


def _continues(held: str, width: int, line: str, widths: range) -> bool:
    """Return whether a line's first word would not have fitted on the previous line, which had ``width`` characters."""
    if width >= widths.stop or len(held) > _LONGEST_JOINED or not _TIMED.match(held) or _NEW_ENTRY.search(line):
        return False
    return _width_with_word(width, line) >= widths.start - _DROPPED_SPACES


def _width_with_word(width: int, line: str) -> int:
    return width + 1 + len(line.split(maxsplit=1)[0])
