"""Reads and atomically replaces this host's configuration and key files."""

from __future__ import annotations

import hashlib
import os
import stat
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from corosyncctl.tool import Failed
from corosyncd.config.redaction import holds_key
from corosyncd.config.source import MAXIMUM_FILE_SIZE

PRIVATE: Final = 0o600


def _read(path: str) -> bytes | None:
    try:
        with open(path, "rb") as file:
            data = file.read(MAXIMUM_FILE_SIZE + 1)
    except FileNotFoundError:
        return None
    if len(data) > MAXIMUM_FILE_SIZE:
        raise Failed(f"{path} is larger than {MAXIMUM_FILE_SIZE} bytes")
    return data


def read_text(path: str) -> str | None:
    """Return a file's text, preserving line endings and undecodable bytes, or None if it does not exist."""
    data = _read(path)
    return None if data is None else data.decode(errors="surrogateescape")


def digest(path: str) -> str | None:
    """Return a file's SHA-256, or None if it does not exist."""
    data = _read(path)
    return None if data is None else hashlib.sha256(data).hexdigest()


def replace_file(
    path: str, data: bytes, mode: int | None = None, *, backup: bool = True, owner: tuple[int, int] | None = None
) -> None:
    """Replace a file atomically, by default keeping its mode, user and group. ``backup`` keeps the old file as FILE.bak.

    A file or a backup with an inline key is never left open to other users.
    """
    if problem := why_irreplaceable(path):
        raise Failed(problem)
    target = Path(path).resolve()
    target.parent.mkdir(parents=True, exist_ok=True)
    descriptor, temporary = tempfile.mkstemp(prefix=f".{target.name}.", dir=target.parent)
    try:
        with open(descriptor, "wb") as file:
            if target.exists():
                old = target.stat()
                os.fchown(descriptor, old.st_uid, old.st_gid)
                mode = mode or stat.S_IMODE(old.st_mode)
                if backup:
                    Path(f"{target}.bak").unlink(missing_ok=True)
                    target.chmod(_safe_mode(stat.S_IMODE(old.st_mode), target.read_bytes()))
                    os.link(target, f"{target}.bak")
            if owner:
                os.fchown(descriptor, *owner)
            os.fchmod(descriptor, _safe_mode(mode or 0o644, data))
            file.write(data)
            file.flush()
            os.fsync(descriptor)
        os.replace(temporary, target)
    finally:
        Path(temporary).unlink(missing_ok=True)
    sync_directory(target.parent)


def why_irreplaceable(path: str) -> str | None:
    """Return why a file's mount prevents replacing it, if it does. Writing it in place could leave half a file."""
    target = Path(path).resolve()
    if target.exists() and _mount_id(target) != _mount_id(target.parent):
        return f"{path} is a mount point, and cannot be replaced; mount its directory instead, or edit it outside the container"
    return None


def _mount_id(path: Path) -> list[str]:
    """``os.path.ismount`` misses a bind mount within one file system."""
    descriptor = os.open(path, os.O_PATH)
    try:
        return [line for line in Path(f"/proc/self/fdinfo/{descriptor}").read_text().splitlines() if line.startswith("mnt_id")]
    finally:
        os.close(descriptor)


def _safe_mode(mode: int, data: bytes) -> int:
    """Return ``mode``, or PRIVATE if that would show a key to everyone. A group's access is the administrator's choice."""
    return PRIVATE if mode & stat.S_IRWXO and holds_key(data.decode(errors="surrogateescape")) else mode


def is_private(path: str) -> bool:
    """Return whether a file exists, and is closed to other users."""
    return os.path.isfile(path) and not os.stat(path).st_mode & stat.S_IROTH


def sync_directory(path: Path) -> None:
    """Make the names in a directory survive a power failure."""
    with _directory(str(path)) as directory:
        os.fsync(directory)


@contextmanager
def _directory(path: str) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
