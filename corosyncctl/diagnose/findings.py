"""What a rule of ``corosyncctl doctor`` is, and what it returns."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from typing import NamedTuple

from corosyncctl.diagnose.facts import Facts


class Severity(IntEnum):
    """How bad a finding is; from PASS on also the exit status. SKIP, shown as UNKNOWN: the rule could not look."""

    SKIP = -1
    PASS = 0
    WARN = 1
    FAIL = 2


class Finding(NamedTuple):
    """What a rule has found."""

    severity: Severity
    measured: str
    next_step: str = ""
    suggestion: str = ""
    """An improvement that does not affect the severity."""


class Rule(NamedTuple):
    """A rule with its limits and where they come from."""

    check: Callable[[Facts], Finding]
    limit: str
    source: str
