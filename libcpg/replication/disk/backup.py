"""Writes a replica's state to a file of its own."""

from __future__ import annotations

import errno
import os
import re
import stat
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final
from uuid import uuid4

from coroipc.errors import InvalidParameter
from libcpg.replication.disk.file_names import service_name
from libcpg.replication.disk.rows import STRICT_VERSION, VERSION, Row
from libcpg.replication.disk.storage_v1 import sync_directory
from libcpg.replication.protocol.journal import Record

_in_progress: Final = set[str]()
"""The names of the temporary files that this process is writing."""


def write_backup(
    path: Path, record: Record, *, group: bytes, node: int, replicas: Collection[int], state_directory: str | None
) -> None:
    """Write a database with a record's snapshot. It takes the place of ``path``, or of a link's target, only once it is complete.

    The temporary file is named after the replica, so that its next backup can delete one that an interruption has left.
    Raises OSError and InvalidParameter.
    """
    from libcpg.replication.disk.database import Owner, write_file

    target, service, nodes = _target(path, state_directory), service_name(group), tuple(sorted(replicas))
    temporary = target.with_name(f".{service}.{node}.{uuid4().hex}.partial")
    _in_progress.add(temporary.name)
    try:
        _delete_leftovers(target.parent, re.compile(rf"\.{re.escape(service)}\.{node}\.[0-9a-f]{{32}}\.partial"))
        version = STRICT_VERSION if record.is_strict_service else VERSION
        write_file(temporary, version, record.snapshot or b"", Row(record, True, nodes, nodes).encode(), Owner(service, 0))
        os.replace(temporary, target)
    finally:
        _in_progress.discard(temporary.name)
        with suppress(OSError):
            temporary.unlink()
    try:
        sync_directory(target.parent)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP, errno.EACCES):  # Not every file system or drop box allows that.
            raise


def _target(path: Path, state_directory: str | None) -> Path:
    if path.is_dir():
        raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), str(path))
    with suppress(FileNotFoundError):
        if not stat.S_ISREG(path.stat().st_mode):
            raise InvalidParameter(f"backup: expected an ordinary file, got {path}")
    target = path.resolve()
    if state_directory is not None and target.parent == Path(state_directory).resolve():
        raise InvalidParameter(f"backup: expected a file outside the state directory, got {target}")
    return target


def _delete_leftovers(folder: Path, pattern: re.Pattern[str]) -> None:
    with suppress(OSError):
        for name in filter(pattern.fullmatch, os.listdir(folder)):
            if name not in _in_progress:
                (folder / name).unlink(missing_ok=True)
