"""The daemon's systemd unit, and the units that depend on it. Sources: systemd.unit(5), systemd.service(5)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from corosyncctl.cluster.programs import output_of

UNIT: Final = "corosync.service"
_RESTARTING: Final = ("on-failure", "always")
"""The values of Restart that cover an exit with an error, which is how a client reacts to losing the daemon."""
_RUNNING: Final = ("active", "activating", "reloading")


class Dependent(NamedTuple):
    """A running unit that systemd restarts when it fails, and whose start also starts the daemon."""

    name: str
    requires: bool
    """Whether systemd stops it together with the daemon. Otherwise it only wants the daemon."""


def show(units: Sequence[str], *properties: str, ask: Callable[[list[str]], str | None] = output_of) -> list[dict[str, str]]:
    """Return these properties of each unit. The result is empty if ``ask``, which runs systemctl, returns nothing."""
    output = ask(["systemctl", "show", f"--property={','.join(properties)}", "--", *units]) if units else None
    blocks = (block.splitlines() for block in (output or "").split("\n\n") if block.strip())
    return [{name: value for name, _, value in (line.partition("=") for line in block)} for block in blocks]


def of_daemon(*properties: str) -> dict[str, str]:
    """Return these properties of the daemon's unit. The result is empty if systemd is not running."""
    return next(iter(show([UNIT], *properties)), {})


def restarting_dependents() -> tuple[Dependent, ...]:
    """Return the units through which systemd can start a daemon that has exited without a stop job."""
    relations = ("RequiredBy", "WantedBy", "BoundBy")
    daemon = of_daemon(*relations)
    requiring, wanting, bound = (set(daemon.get(name, "").split()) for name in relations)
    # A unit with BindsTo is stopped when the daemon exits, and so is not restarted.
    candidates = show(sorted((requiring | wanting) - bound), "Id", "ActiveState", "Restart")
    return tuple(
        Dependent(unit["Id"], unit["Id"] in requiring)
        for unit in candidates
        if unit.get("ActiveState") in _RUNNING and unit.get("Restart") in _RESTARTING
    )
