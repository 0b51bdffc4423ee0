"""What the commands that other programs call have in common: they take options, name errors and end as upstream's C programs do.

Source: getopt(3), docs/protocol/tools.md §1.
"""

from __future__ import annotations

import gc
import getopt
import os
import re
import signal
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final, TypeVar

from coroipc.errors import CorosyncError, Status, TryAgain

T = TypeVar("T")

FAILURE: Final = 1
UNREACHABLE: Final = 3
"""Exit status of corosyncctl where the daemon cannot be asked."""
LARGEST_U32: Final = 0xFFFFFFFF
LARGEST_INT: Final = 0x7FFFFFFF


class Failed(Exception):
    """The command ends with this status; the text goes to stderr."""

    def __init__(self, text: str, status: int = FAILURE) -> None:
        """``text`` is upstream's line."""
        super().__init__(text)
        self.status = status


def run(command: Callable[[Sequence[str]], int], arguments: Sequence[str] | None) -> int:
    """Run a command with its arguments (None: those of the process), and return its exit status."""
    try:
        return command(command_line(arguments))
    except Failed as error:
        sys.stdout.flush()
        print(error, file=sys.stderr)
        return error.status


def patiently(ask: Callable[[], T], attempts: int) -> T:
    """Ask up to so many times, a second apart, while the daemon cannot answer yet. Raises what the last attempt raises."""
    for _ in range(attempts - 1):
        try:
            return ask()
        except TryAgain:
            time.sleep(1)
    return ask()


def command_line(arguments: Sequence[str] | None) -> Sequence[str]:
    """The arguments of a command: those given to its ``main``, or the process's own.

    A process of its own is set up as a C program is: SIGINT and SIGPIPE end it, and undecodable text passes unchanged.
    """
    if arguments is not None:
        return arguments
    gc.freeze()  # Or the collector looks through all modules once more before the process ends: a tenth of the command's time.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name) or open(os.devnull, "w")  # noqa: SIM115  # The caller may have closed it.
        stream.reconfigure(encoding="utf-8", errors="surrogateescape")
        setattr(sys, name, stream)
    return sys.argv[1:]


def parse_options(arguments: Sequence[str], short: str, long: Sequence[str] = ()) -> tuple[list[tuple[str, str]], list[str]]:
    """Split a command line into options and parameters, in any order. Raises Failed with getopt's message."""
    try:
        return getopt.gnu_getopt(list(arguments), short, list(long))
    except getopt.GetoptError as error:
        option = error.opt
        if "requires argument" in error.msg:
            text = (
                f"option '--{option}' requires an argument" if len(option) > 1 else f"option requires an argument -- '{option}'"
            )
        elif len(option) > 1 and long:
            text = f"unrecognized option '--{option}'"
        else:
            text = f"invalid option -- '{option[:1] if len(option) == 1 else '-'}'"
        raise Failed(f"{sys.argv[0]}: {text}") from None


def whole_number(text: str, low: int, high: int) -> int | None:
    """The decimal number that ``text`` is, or None where it is none or is outside ``low`` to ``high``."""
    number = int(text) if re.fullmatch(r"[ \t]*[+-]?[0-9]+", text) else None
    return number if number is not None and low <= number <= high else None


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


def error_name(error: CorosyncError | Status) -> str:
    """The name that C programs print for an error, for example CS_ERR_TRY_AGAIN."""
    status = error if isinstance(error, Status) else error.status
    return "CS_OK" if status == Status.OK else f"CS_ERR_{status.name}"


def error_number(error: CorosyncError) -> int:
    """The number of an error, which C programs print in some places."""
    return int(error.status)


@contextmanager
def failure(text: str, shown: Callable[[CorosyncError], object] = error_name, *, own_status: bool = False) -> Iterator[None]:
    """Where the daemon refuses what is asked of it inside, the command ends with this text and the error's name or number.

    ``own_status``: the number is the command's exit status, too.
    """
    try:
        yield
    except CorosyncError as error:
        raise Failed(f"{text} {shown(error)}", error_number(error) if own_status else FAILURE) from None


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
