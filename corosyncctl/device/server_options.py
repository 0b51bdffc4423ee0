"""Reads and edits dpd_interval_coefficient in corosync-qnetd's options. Source: corosync-qnetd(8)."""

from __future__ import annotations

import re
from typing import Final

VARIABLE: Final = "COROSYNC_QNETD_OPTIONS"
SETTING: Final = "dpd_interval_coefficient"
_ASSIGNMENT: Final = re.compile(rf"""^[ \t]*(?:export[ \t]+)?{VARIABLE}=("[^"]*"|'[^']*'|[^\n#]*[^\s#]|)""", re.MULTILINE)


def coefficient_in(options: str) -> float | None:
    """Return the coefficient that a command line sets, or None. The last one counts."""
    found = re.findall(rf"{SETTING}=(\d+(?:\.\d*)?)", options, re.IGNORECASE)
    return float(found[-1]) if found else None


def options_in(file: str) -> str:
    """Return the options in the text of the service's environment file, with any quotes."""
    found = _ASSIGNMENT.findall(file)
    return found[-1] if found else ""


def with_coefficient(file: str, coefficient: float) -> str:
    """Return the text of the environment file with the coefficient added. If it already has one, that stays."""
    if coefficient_in(options_in(file)) is not None:
        return file
    option = f"-S {SETTING}={coefficient}"
    if not (assignments := list(_ASSIGNMENT.finditer(file))):
        separator = "\n" if file and not file.endswith("\n") else ""
        return f'{file}{separator}{VARIABLE}="{option}"\n'
    last = assignments[-1]
    quote, others = (last[1][0], last[1][1:-1]) if last[1].startswith(("'", '"')) else ('"', last[1])
    return f"{file[: last.start(1)]}{quote}{option}{' ' * bool(others)}{others}{quote}{file[last.end(1) :]}"
