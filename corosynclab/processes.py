"""Finds a node's processes, and their files in /dev/shm."""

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
"""The prefix of a process title. The executive uses "corosync", and its children "corosyncd"."""
_CONNECTION: Final = re.compile(r"qb-(\d+)-(\d+)-\d+-.{6}")
_OWN: Final = re.compile(r"(?:(?:sem\.)?corosyncd|qb-corosync)-(\d+)-.*")


def working_in(folder: Path) -> dict[int, str]:
    """Map the pid of each process whose working directory is within ``folder`` to the role in its process title."""
    found = {}
    for entry in os.listdir("/proc"):
        if not entry.isdecimal():
            continue
        with contextlib.suppress(OSError):  # The process may exit at any time.
            where = os.readlink(f"/proc/{entry}/cwd")
            if where != str(folder) and not where.startswith(f"{folder}/"):
                continue
            title = Path(f"/proc/{entry}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace").strip()
            if title:  # A zombie has no title.
                found[int(entry)] = _TITLE.sub("", title)
    return found


def family(leader: int) -> set[int]:
    """Return the running processes among ``leader``, the members of its process group, and their descendants."""
    parents, found = {}, set()
    for entry in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError):  # The process may exit at any time.
            state, parent, group = Path(f"/proc/{entry}/stat").read_bytes().rpartition(b") ")[2].split()[:3]
            if state != b"Z":
                parents[int(entry)] = int(parent)
                if leader in (int(entry), int(group)):
                    found.add(int(entry))
    while children := {pid for pid, parent in parents.items() if parent in found} - found:
        found |= children
    return found


class SharedFile(NamedTuple):
    """An entry in /dev/shm: a client connection, or a daemon's own file, such as an engine link or a flight recorder."""

    name: str
    server: int
    client: int | None


def shared_files() -> Iterator[SharedFile]:
    """Yield the entries in /dev/shm that belong to daemons and their clients."""
    for name in os.listdir(SHARED_MEMORY):
        if match := _CONNECTION.fullmatch(name):
            yield SharedFile(name, int(match[1]), int(match[2]))
        elif match := _OWN.fullmatch(name):
            yield SharedFile(name, int(match[1]), None)


def shared_files_of(pids: Collection[int]) -> list[str]:
    """Return the names in /dev/shm that these processes use, as servers or as clients."""
    return sorted(file.name for file in shared_files() if file.server in pids or file.client in pids)


def remove_shared_files(pid: int) -> None:
    """Delete the connection and flight recorder files that a killed upstream daemon left in /dev/shm."""
    for pattern in (f"qb-{pid}-*", f"qb-*-{pid}-*"):
        for path in SHARED_MEMORY.glob(pattern):
            if path.is_dir():
                shutil.rmtree(path, ignore_errors=True)
            else:
                path.unlink(missing_ok=True)
