"""The names of a replica's files, and the other files in its directory which show that its service has run before."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from hashlib import sha256
from itertools import count, islice
from pathlib import Path
from typing import Final
from urllib.parse import quote

from libcpg.replication.disk.rows import Row
from libcpg.replication.protocol.wire import MALFORMED

FILES_EXAMINED: Final = 10_000
"""The most files of a directory among which a replica without state looks for traces of its service."""
_OWN_ENDINGS: Final = ("db", "db-wal", "db-shm", "db-journal", "db-serial", "epoch", "epoch.new", "snapshot")
_PAGE: Final = 4096
_BACKUP_START: Final = re.compile(rb"SQLite format 3\0..\x01\x01|\x1f\x8b|BZh|\xfd7zXZ|\x28\xb5\x2f\xfd|PK\x03\x04", re.DOTALL)
"""How a database without a write-ahead log begins, or a file from gzip, bzip2, xz, zstd or zip."""


def service_name(group: bytes) -> str:
    """Return the name of a group as it appears in file names."""
    name = quote(group, safe="")
    return name if len(name) <= 200 else sha256(name.encode()).hexdigest()


def has_own_files(folder: Path, stem: str) -> bool:
    """Return whether any of the files that a replica keeps is there, whatever it contains."""
    return not {f"{stem}.{ending}" for ending in _OWN_ENDINGS}.isdisjoint(os.listdir(folder))


def set_aside(path: Path, label: str, suffixes: Iterable[str]) -> str:
    """Rename those files of a database that exist, and return their new common name. Earlier ones are never replaced."""
    taken = os.listdir(path.parent)
    names = (f"{path.name}.{label}{number if number > 1 else ''}" for number in count(1))
    name = next(each for each in names if not any(other.startswith(each) for other in taken))
    for suffix in suffixes:
        with suppress(FileNotFoundError):
            os.rename(f"{path}{suffix}", path.with_name(name + suffix))
    return name


def traces(folder: Path, service: str, node: int) -> list[str]:
    """Return the names of the files that seem to have the state of a service, although this replica cannot use them.

    Those are its own files under a longer name, such as a damaged or a compressed one, and the service's databases and backups
    under any name.
    """
    stem = f"{service}.{node}"
    by_name = re.compile(rf"{re.escape(stem)}\.(db|epoch|snapshot).+|{_named_after(service)}\.(gz|bz2|xz|zst|zip)")
    own = {f"{stem}.{ending}" for ending in _OWN_ENDINGS}
    with os.scandir(folder) as entries:
        others = [each for each in islice(entries, FILES_EXAMINED) if each.name not in own]
    return sorted(each.name for each in others if by_name.fullmatch(each.name) or _has_state_of(each, service))


def looks_like_backup(folder: Path, name: str) -> bool:
    """Return whether one of the ``traces`` is a backup, even a damaged or compressed one, rather than a replica's own file."""
    path = folder / name
    with suppress(OSError):
        if path.is_file() and not Path(f"{path}-wal").exists():  # Closing a database that is in use would drop its locks.
            with open(path, "rb", buffering=0) as file:
                return _BACKUP_START.match(file.read(_PAGE)) is not None
    return False


def _named_after(service: str) -> str:
    """Return a pattern for the usual names of a service's backups, such as ``jobs.db`` and ``jobs-2027-01-08.db``."""
    return rf"{re.escape(service)}([-_.]\d[-_.:\dTZ]*)?\.db"


def _has_state_of(file: os.DirEntry[str], service: str) -> bool:
    from libcpg.replication.disk.database import Damaged, peek

    replica = re.fullmatch(r"(.+)\.\d+\.db(\..+)?", file.name)
    is_named = re.fullmatch(_named_after(service), file.name) is not None
    try:
        # Open only what can be a database, since closing a file drops the application's locks on it.
        if not file.is_file() or not file.stat().st_size or (file.stat().st_size % _PAGE and not is_named):
            return False
        owner, row = peek(Path(file))
        # A backup of 2.0.0 names no owner, so it may be any service's.
        its_service = owner.service if owner else replica[1] if replica else service
        return its_service == service and bool(Row.decode(row).record.vote.log_epoch)
    except Damaged as error:  # A replica's file may only seem so, because it is in use.
        return is_named and error.is_database and not Path(f"{file.path}-wal").exists()
    except (OSError, *MALFORMED):
        return False
