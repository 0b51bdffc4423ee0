"""Reads from the statistics map how each process of the local daemon is confined."""

from __future__ import annotations

from typing import Final, NamedTuple

from corosyncctl.tool import printable
from libcmap import Cmap

PREFIX: Final = "stats.confinement."


class Confinement(NamedTuple):
    """The confinement of one process, such as ``log`` or ``engine cpg``.

    Both collections are empty if the process has opted out of confinement.
    """

    process: str
    active: tuple[str, ...]
    """The mechanisms in force: any of ``no_new_privs``, ``landlock``, ``capabilities`` and ``seccomp``."""
    missing: dict[str, str]
    """The mechanisms that the host does not allow, each with the reason."""


def confinement(statistics: Cmap) -> list[Confinement]:
    """Return each process's confinement, sorted by name. The list is empty for Corosync."""
    values = {key.removeprefix(PREFIX): printable(str(entry.value)) for key, entry in statistics.items(PREFIX)}
    processes = []
    for name in sorted({key.rpartition(".")[0] for key in values}):
        missing = (entry.partition(": ") for entry in values.get(f"{name}.missing", "").split("; ") if entry)
        active = tuple(values.get(f"{name}.active", "").split())
        processes.append(Confinement(name.replace("-", " "), active, {mechanism: reason for mechanism, _, reason in missing}))
    return processes
