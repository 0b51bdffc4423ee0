"""Reads the volumes that should be mounted from fstab(5), and those that are from proc_pid_mountinfo(5)."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import NamedTuple


class FstabEntry(NamedTuple):
    source: str
    point: Path
    file_system: str
    options: dict[str, str]

    @property
    def is_bind(self) -> bool:
        return not {"bind", "rbind"}.isdisjoint([self.file_system, *self.options])


class Mount(NamedTuple):
    device_number: str
    root: Path
    """The directory of the file system that is mounted."""
    point: Path
    file_system: str
    source: str
    options: dict[str, str]
    """The options of the file system, such as the subvolume that contains ``root``."""

    def shows(self, other: Mount, path: Path) -> bool:
        """Return whether this mount's root is the directory that ``other`` has at ``path``."""
        is_same_volume = (self.device_number, self.source) == (other.device_number, other.source)
        return is_same_volume and path.is_relative_to(other.point) and self.root == other.root / path.relative_to(other.point)


def read_fstab(table: Path) -> list[FstabEntry]:
    """Return the entries that have a mount point."""
    rows = ([*row, "", ""] for row in _rows(table) if len(row) > 1 and row[1].startswith("/"))
    return [FstabEntry(row[0], Path(row[1]), row[2], _options(row[3])) for row in rows]


def read_mounts(table: Path) -> list[Mount]:
    mounts = []
    for row in _rows(table):
        file_system, *source, options = row[row.index("-", 5) + 1 :]  # The source may be empty.
        mounts.append(Mount(row[2], Path(row[3]), Path(row[4]), file_system, "".join(source), _options(options)))
    return mounts


def _rows(table: Path) -> list[list[str]]:
    """Split a table into its fields. One that cannot be read is empty."""
    try:
        rows = map(bytes.split, table.read_bytes().splitlines())
    except OSError:
        return []
    return [list(map(_unescape, row)) for row in rows if row and not row[0].startswith(b"#")]


def _unescape(field: bytes) -> str:
    return os.fsdecode(re.sub(rb"\\([0-3][0-7]{2})", lambda octal: bytes([int(octal[1], 8)]), field))


def _options(field: str) -> dict[str, str]:
    return {name: value.strip('"') for name, _, value in (option.partition("=") for option in field.split(","))}
