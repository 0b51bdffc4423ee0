"""Which processes belong to a node, and what processes have in /dev/shm."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final, NamedTuple

SHARED_MEMORY: Final = Path("/dev/shm")
_TITLE: Final = re.compile(r"^corosyncd?: ")
"""The executive has the shorter prefix, except in version 0.1.0."""
_CONNECTION: Final = re.compile(r"qb-(\d+)-(\d+)-\d+-.{6}")
_OWN: Final = re.compile(r"(?:(?:sem\.)?corosyncd|qb-corosync)-(\d+)-.*")


def working_in(folder: Path) -> dict[int, str]:
    """Every process that works inside a folder: its pid, and its role, which corosyncd's processes have in their title."""
    found = {}
    for entry in os.listdir("/proc"):
        if not entry.isdecimal():
            continue
        with contextlib.suppress(OSError):  # It may end while we look.
            where = os.readlink(f"/proc/{entry}/cwd")
            if where != str(folder) and not where.startswith(f"{folder}/"):
                continue
            title = Path(f"/proc/{entry}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace").strip()
            if title:  # A zombie has none.
                found[int(entry)] = _TITLE.sub("", title)
    return found


class SharedFile(NamedTuple):
    """A name in /dev/shm: a program's connection to a daemon, or what is a daemon's own: an engine's link, a flight recorder."""

    name: str
    server: int
    client: int | None


def shared_files() -> Iterator[SharedFile]:
    """What daemons and their programs have in /dev/shm now."""
    for name in os.listdir(SHARED_MEMORY):
        if match := _CONNECTION.fullmatch(name):
            yield SharedFile(name, int(match[1]), int(match[2]))
        elif match := _OWN.fullmatch(name):
            yield SharedFile(name, int(match[1]), None)


def shared_files_of(pids: Collection[int]) -> list[str]:
    """The names in /dev/shm that these processes use, as servers or as clients."""
    return sorted(file.name for file in shared_files() if file.server in pids or file.client in pids)


def remove_shared_files(pid: int) -> None:
    """Delete what a killed C daemon has left in /dev/shm: its connections and its flight recorder."""
    for pattern in (f"qb-{pid}-*", f"qb-*-{pid}-*"):
        for path in SHARED_MEMORY.glob(pattern):
            if path.is_dir():
                shutil.rmtree(path, ignore_errors=True)
            else:
                path.unlink(missing_ok=True)
