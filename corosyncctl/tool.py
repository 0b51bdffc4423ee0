"""Errors, exit statuses and text formatting that all commands share."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable
from typing import Final, TypeVar

from coroipc.errors import TryAgain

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


def retry_while_busy(ask: Callable[[], T], attempts: int) -> T:
    """Call ``ask`` up to ``attempts`` times, a second apart, while it raises TryAgain. The last attempt's error propagates."""
    for _ in range(attempts - 1):
        try:
            return ask()
        except TryAgain:
            time.sleep(1)
    return ask()


def printable(text: str) -> str:
    """Escape control characters, so that text from a file or another node cannot control the terminal."""
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in text)


def printable_lines(text: str) -> str:
    """Escape control characters other than line breaks."""
    return "\n".join(map(printable, text.split("\n")))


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
