"""Errors, exit statuses, polling and text formatting that all commands share."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from typing import Final, TypeVar

from coroipc.errors import TryAgain
from corosyncd.escaping import printable as printable

T = TypeVar("T")

FAILURE: Final = 1
UNREACHABLE: Final = 3
"""The exit status of corosyncctl if the daemon is unreachable."""


class Failed(Exception):
    """An error that terminates the command with an exit status and a message on standard error."""

    def __init__(self, text: str, status: int = FAILURE) -> None:
        """Store the message and the exit status."""
        super().__init__(text)
        self.status = status


def polling(seconds: float, interval: float) -> Iterator[None]:
    """Yield immediately, and again after each pause of ``interval``, until an iteration has ended after ``seconds``."""
    deadline = time.monotonic() + seconds
    yield
    while time.monotonic() < deadline:
        time.sleep(interval)
        yield


def retry_while_busy(ask: Callable[[], T], attempts: int) -> T:
    """Call ``ask`` up to ``attempts`` times, a second apart, while it raises TryAgain. The last attempt's error propagates."""
    for _ in range(attempts - 1):
        try:
            return ask()
        except TryAgain:
            time.sleep(1)
    return ask()


def printable_lines(text: str) -> str:
    """Escape control characters other than line breaks."""
    return printable(text, keep="\n")


def aligned(rows: Sequence[Sequence[str]], right: Container[int] = ()) -> list[list[str]]:
    """Pad each cell to the width of its column. ``right`` has the indexes of the right-aligned columns."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [[(cell.rjust if at in right else cell.ljust)(widths[at]) for at, cell in enumerate(row)] for row in rows]


def listed(names: Iterable[str], limit: int = 4) -> str:
    """Join names as ``a, b and c``, or as ``a, b, c and 5 more`` if there are more than ``limit``."""
    words = list(dict.fromkeys(names))
    if len(words) > limit:
        words[limit - 1 :] = [f"{len(words) - limit + 1} more"]
    return " and ".join(filter(None, (", ".join(words[:-1]), *words[-1:])))


def counted(number: int, word: str) -> str:
    """Format a number with its noun, as in ``1 vote`` and ``2 votes``."""
    return f"{number} {word}{'' if number == 1 else 's'}"


def as_text(octets: bytes) -> str:
    r"""Decode UTF-8 reversibly: a backslash becomes ``\\``, and a control character or an invalid byte ``\x0A``."""
    text = octets.decode(errors="surrogateescape").replace("\\", "\\\\")
    return re.sub("[\0-\x1f\x7f\udc80-\udcff]", lambda match: f"\\x{ord(match[0]) & 0xFF:02X}", text)
