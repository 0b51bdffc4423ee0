"""A replica's persistent files: a ledger with the highest epoch promised, and a snapshot from the last clean close.

The snapshot is current only while the ledger holds its seal, a hash that identifies the file. The first promise after a start
removes the seal, before the replica acknowledges anything new. The seal covers the file's change time, so a copy restored from a
backup is not current either.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Collection
from hashlib import sha256
from pathlib import Path
from typing import Final
from urllib.parse import quote

from coroipc.errors import NotSupported
from libcpg.replication.log import Log, logger
from libcpg.replication.wire import pack_list, unpack_list
from libcpg.session import Group, group_name

VERSION: Final = 1
_FRAME: Final = struct.Struct("<4sI32s")
"""The header of a stored record: the magic number, VERSION, and the SHA-256 of the rest."""
_LEDGER: Final = struct.Struct("<Q32s")
"""The ledger's contents: the promised epoch and the snapshot's seal."""
_SLOTS: Final = (0, 4096)
"""The offsets of the ledger's two copies. Overwriting in place works on a full disk, and a power failure tears at most one."""
_SNAPSHOT: Final = struct.Struct("<5Q")
"""A snapshot's header: the promised epoch, history, log epoch, commit index, and the size of the list of uncommitted entries.

The state follows that list.
"""
_NO_SEAL: Final = bytes(32)


class StateDirectory:
    """The files of one replica. Several groups and nodes may share a directory. Methods raise OSError."""

    def __init__(self, directory: str | os.PathLike[str], group: Group, node: int, replicas: Collection[int]) -> None:
        """Read or create the ledger. Raises NotSupported for the files of a later version."""
        name = quote(group_name(group), safe="")
        stem = f"{name if len(name) <= 200 else sha256(name.encode()).hexdigest()}.{node}"
        self._folder = Path(directory).absolute()
        self._ledger, self._snapshot = self._folder / f"{stem}.epoch", self._folder / f"{stem}.snapshot"
        self._identity = repr((stem, sorted(replicas))).encode()
        self._folder.mkdir(0o700, parents=True, exist_ok=True)
        if not self._ledger.exists():
            self._replace(self._ledger, _frame(b"RSME", _LEDGER.pack(0, _NO_SEAL)).ljust(_SLOTS[1], b"\0") * len(_SLOTS))
            _sync(self._folder.parent)
        data = self._ledger.read_bytes()
        first, second = (_unframe(b"RSME", data[at : at + _FRAME.size + _LEDGER.size], self._ledger) for at in _SLOTS)
        if not (first or second):
            logger.error("%s is damaged, so this replica has forgotten its epoch", self._ledger)
        epoch, self._seal = _LEDGER.unpack(first or second or bytes(_LEDGER.size))
        self.epoch: int = epoch
        """The highest epoch promised."""
        self.used = bool(epoch) or not (first or second)
        """Whether the replica has taken part in the service before."""

    def promise(self, epoch: int) -> None:
        """Record a promise durably, and mark the snapshot as stale."""
        self._write_ledger(epoch, _NO_SEAL)

    def load(self, log: Log) -> tuple[int, int, int]:
        """Restore the last snapshot, if there is an intact one. Return the promised epoch, the history and the log epoch.

        The history is 0 if the state may be stale.
        """
        try:
            data = self._snapshot.read_bytes()
        except FileNotFoundError:
            return self.epoch, 0, 0
        if (body := _unframe(b"RSMS", data, self._snapshot)) is None:
            logger.error("ignoring %s, which is damaged", self._snapshot)
            return self.epoch, 0, 0
        promised, history, log_epoch, commit, size = _SNAPSHOT.unpack_from(body)
        if self._seal != self._seal_of(data):
            history = 0
            logger.warning("%s may be stale, so only force_recovery() would continue from it", self._snapshot)
        end = _SNAPSHOT.size + size
        log.restore(commit, bytearray(body[end:]))
        for entry in unpack_list(bytes(body[_SNAPSHOT.size : end])):
            log.append(entry)
        return max(promised, self.epoch), history, log_epoch

    def save(self, log: Log, promised: int, history: int, log_epoch: int) -> None:
        """Write a snapshot, and seal it."""
        pending = pack_list(log.pending)
        data = _frame(b"RSMS", _SNAPSHOT.pack(promised, history, log_epoch, log.commit, len(pending)), pending, log.snapshot())
        self._replace(self._snapshot, data)
        self._write_ledger(promised, self._seal_of(data))

    def _seal_of(self, snapshot: bytes) -> bytes:
        return sha256(b"%d%b%b" % (self._snapshot.stat().st_ctime_ns, snapshot[: _FRAME.size], self._identity)).digest()

    def _write_ledger(self, epoch: int, seal: bytes) -> None:
        with open(self._ledger, "r+b") as file:
            for start in _SLOTS:
                file.seek(start)
                file.write(_frame(b"RSME", _LEDGER.pack(epoch, seal)))
                file.flush()
                os.fdatasync(file.fileno())
        self.epoch, self._seal = epoch, seal

    def _replace(self, path: Path, data: bytes) -> None:
        temporary = path.with_name(f"{path.name}.new")
        try:
            with open(temporary, "wb", opener=lambda name, flags: os.open(name, flags | os.O_NOFOLLOW, 0o600)) as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
                temporary.replace(path)
                os.fsync(file.fileno())  # Sync again, because renaming updates the change time, which the seal covers.
        finally:
            temporary.unlink(missing_ok=True)
        _sync(self._folder)


def _frame(magic: bytes, *parts: bytes) -> bytes:
    digest = sha256(VERSION.to_bytes(4, "little"))
    for part in parts:
        digest.update(part)
    return b"".join([_FRAME.pack(magic, VERSION, digest.digest()), *parts])


def _unframe(magic: bytes, data: bytes, path: Path) -> memoryview | None:
    """Verify a frame and return its body, or None if it is damaged. Raises NotSupported for another format version."""
    if len(data) < _FRAME.size:
        return None
    found, version, expected = _FRAME.unpack_from(data)
    digest, body = sha256(data[4:8]), memoryview(data)[_FRAME.size :]
    digest.update(body)
    if (found, expected) != (magic, digest.digest()):
        return None
    if version != VERSION:
        raise NotSupported(f"{path} has format version {version}, and this library reads version {VERSION}")
    return body


def _sync(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
