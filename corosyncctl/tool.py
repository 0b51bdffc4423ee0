"""Errors, exit statuses and text formatting that all commands share."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from typing import Final, TypeVar

from coroipc.errors import TryAgain

T = TypeVar("T")

FAILURE: Final = 1
UNREACHABLE: Final = 3
"""Exit status of corosyncctl where the daemon cannot be asked."""


class Failed(Exception):
    """The command ends with this status; the text goes to stderr."""

    def __init__(self, text: str, status: int = FAILURE) -> None:
        """``text`` is upstream's line."""
        super().__init__(text)
        self.status = status


def retry_while_busy(ask: Callable[[], T], attempts: int) -> T:
    """Ask up to so many times, a second apart, while the daemon cannot answer yet. Raises what the last attempt raises."""
    for _ in range(attempts - 1):
        try:
            return ask()
        except TryAgain:
            time.sleep(1)
    return ask()


def printable(text: str) -> str:
    """Escape control characters, so that text from a file or another node cannot drive the terminal."""
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in text)


def printable_lines(text: str) -> str:
    """As ``printable``, but keep line breaks."""
    return "\n".join(map(printable, text.split("\n")))


def listed(names: Iterable[str], limit: int = 4) -> str:
    """``a``, ``a and b``, ``a, b and c``; beyond ``limit`` names, ``a, b, c and 5 more``."""
    words = list(dict.fromkeys(names))
    if len(words) > limit:
        words[limit - 1 :] = [f"{len(words) - limit + 1} more"]
    return " and ".join(filter(None, (", ".join(words[:-1]), *words[-1:])))


def counted(number: int, word: str) -> str:
    """``1 vote``, ``2 votes``."""
    return f"{number} {word}{'' if number == 1 else 's'}"


def escaped(octets: bytes) -> str:
    r"""Bytes as upstream's tools show them: printable ones as they are, ``\\`` for a backslash, ``\x0A`` for others.

    A byte from 0x80 on has eight digits, since upstream prints it as a negative number.
    """
    return "".join(_escaped_byte(byte) for byte in octets)


def _escaped_byte(byte: int) -> str:
    if byte == 0x5C:
        return "\\\\"
    if 0x20 <= byte < 0x7F:
        return chr(byte)
    return f"\\x{byte if byte < 0x80 else byte | 0xFFFFFF00:02X}"
