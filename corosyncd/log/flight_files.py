"""The two files of the flight record, which are written alternately. corosyncctl reads them with the standard library alone."""

from pathlib import Path
from typing import Final

FILES: Final = ("fdata-events-0.jsonl", "fdata-events-1.jsonl")
"""The file names in the state directory. Support tools collect files there whose names contain "fdata"."""
FILE_LIMIT: Final = 512 * 1024
"""The file size in bytes beyond which recording switches to the other file, truncating it."""


def is_full(path: Path) -> bool:
    """Return whether the next record must go to the other file."""
    return path.exists() and path.stat().st_size > FILE_LIMIT


def newest(folder: Path) -> int:
    """Return the index of the file that is being written. Modification times come last, since the clock may have stepped."""

    def rank(path: Path) -> tuple[bool, float]:
        return (not is_full(path), path.stat().st_mtime) if path.exists() else (False, 0.0)

    return int(rank(folder / FILES[1]) > rank(folder / FILES[0]))
