"""Option parsing and error reporting that match upstream's C tools.

Source: getopt(3), docs/protocol/tools.md §1.
"""

from __future__ import annotations

import getopt
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from coroipc.errors import CorosyncError, Status
from corosyncctl.startup import command_line
from corosyncctl.tool import FAILURE, Failed

LARGEST_U32: Final = 0xFFFFFFFF
LARGEST_INT: Final = 0x7FFFFFFF


def run(command: Callable[[Sequence[str]], int], arguments: Sequence[str] | None) -> int:
    """Run a command with these arguments, or those of the process if None, and return its exit status."""
    try:
        return command(command_line(arguments))
    except Failed as error:
        sys.stdout.flush()
        print(error, file=sys.stderr)
        return error.status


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
    """Parse a decimal integer. Return None if ``text`` is malformed or outside the range ``low`` to ``high``."""
    number = int(text) if re.fullmatch(r"[ \t]*[+-]?[0-9]+", text) else None
    return number if number is not None and low <= number <= high else None


def error_name(error: CorosyncError | Status) -> str:
    """Return an error's name in the C API, for example CS_ERR_TRY_AGAIN."""
    status = error if isinstance(error, Status) else error.status
    return "CS_OK" if status == Status.OK else f"CS_ERR_{status.name}"


def error_number(error: CorosyncError) -> int:
    """Return an error's numeric code, which some of upstream's messages print."""
    return int(error.status)


@contextmanager
def failure(text: str, shown: Callable[[CorosyncError], object] = error_name, *, own_status: bool = False) -> Iterator[None]:
    """Convert a CorosyncError into Failed, with ``text`` followed by the error as formatted by ``shown``.

    With ``own_status``, the error's numeric code is also the exit status.
    """
    try:
        yield
    except CorosyncError as error:
        raise Failed(f"{text} {shown(error)}", error_number(error) if own_status else FAILURE) from None
