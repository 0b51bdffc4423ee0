"""Undoes what mail programs and ``grep`` do to an excerpt of a log."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from corosyncctl.logs.lazy_pattern import LazyPattern

_WRAPPED_AT: Final = range(68, 82)
_LONGEST_JOINED: Final = 500
_STAMP: Final = r"(?:\w{3} +\d\d? |\d{4}-\d\d-\d\d[T ])\d\d:\d\d:"
_PREFIX: Final = LazyPattern(rf"(?: *>)+ *|(?!{_STAMP})(?:[\w./-]{{1,255}}:(?:\d+:)?| *\d+\t)(?={_STAMP})")
_TIMED: Final = LazyPattern(rf"\s*{_STAMP}")
_NEW_ENTRY: Final = LazyPattern(r"\d\d:\d\d:\d\d|^\s*(?:-- |\{|\.\.\.|$)")


def restored(lines: Iterable[tuple[int, str]]) -> Iterator[tuple[int, str]]:
    """Remove quotation marks, file names and line numbers, and join wrapped lines."""
    first, last, width, held = 0, 0, 0, ""
    for number, raw in lines:
        line = raw[prefix.end() :] if (prefix := _PREFIX.match(raw)) else raw
        if number == last + 1 and _continues(held, width, line):
            held = f"{held.rstrip()} {line.strip()}"
        else:
            if held:
                yield first, held
            first, held = number, line
        last, width = number, len(line)
    if held:
        yield first, held


def _continues(held: str, width: int, line: str) -> bool:
    """Return whether a line's first word would not have fitted on the previous line, which had ``width`` characters."""
    if width >= _WRAPPED_AT.stop or len(held) > _LONGEST_JOINED or not _TIMED.match(held) or _NEW_ENTRY.search(line):
        return False
    return width + 1 + len(line.split(maxsplit=1)[0]) >= _WRAPPED_AT.start
