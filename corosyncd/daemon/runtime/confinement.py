"""Reports each process's confinement in the statistics map and, once, in the log."""

from __future__ import annotations

from collections.abc import Iterable

from corosyncd.confinement.policy import Result
from corosyncd.icmap.values import Value, text
from corosyncd.log.api import Logger


class Confinement:
    """Collects the ``stats.confinement.*`` keys in ``keys``; see docs/reference/statistics.md."""

    def __init__(self, log: Logger) -> None:
        self.keys: dict[str, Value] = {}
        self._log = log
        self._logged: set[str] = set()

    def record_executive(self, result: Result | None) -> None:
        """Record this process's confinement. None means that confinement is turned off."""
        if result is None:
            self._log.notice("confinement_off")
            self.expect(["executive"])
        else:
            self.record(["executive"], result)

    def expect(self, names: Iterable[str]) -> None:
        """List these processes as unconfined until they report otherwise."""
        self.record(names, Result((), {}))

    def record(self, names: Iterable[str], result: Result) -> None:
        """Record the report of a process, which may host several engines."""
        for name in names:
            prefix = f"stats.confinement.{name.replace(' ', '-')}"
            self.keys[f"{prefix}.active"] = text(" ".join(result.active))
            self.keys[f"{prefix}.missing"] = text("; ".join(f"{each}: {reason}" for each, reason in result.missing.items()))
        for mechanism, reason in result.missing.items():
            if mechanism not in self._logged:
                self._logged.add(mechanism)
                self._log.warning("confinement_incomplete", mechanism=mechanism, reason=reason)
