"""The outcome of one of ``doctor``'s checks."""

from __future__ import annotations

from typing import Final, NamedTuple

from corosyncctl.diagnose.model.findings import Severity


class Result(NamedTuple):
    """The outcome of a check."""

    severity: Severity
    measured: str
    next_step: str = ""
    suggestion: str = ""
    """An improvement that does not affect the severity."""


NO_DAEMON: Final = Result(Severity.SKIP, "no daemon is responding")
