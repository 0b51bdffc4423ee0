"""Reads version 1 of a state directory: a ledger with the highest epoch promised, and a snapshot from the last clean close.

The snapshot is current only while the ledger holds its seal, a hash of the file's identity and change time and of the replica
list. Later versions leave a ledger with their version number, which makes earlier releases refuse the directory, and with the
range of the service's fencing tokens.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Collection
from hashlib import sha256
from pathlib import Path
from typing import Final

from coroipc.errors import NotSupported
from libcpg.replication.protocol.journal import Record, Vote
from libcpg.replication.protocol.log import logger
from libcpg.replication.protocol.wire import unpack_list

_FRAME: Final = struct.Struct("<4sI32s")
"""The header of a stored record: the magic number, the format version, and the SHA-256 of the version and the rest."""
_LEDGER: Final = struct.Struct("<Q32s")
"""The ledger's contents: the promised epoch and the snapshot's seal."""
_SMALL_TOKENS: Final = b"small tokens".ljust(32, b"\0")
"""In place of the seal: the service's fencing tokens come from the clock, unscaled."""
_SLOTS: Final = (0, 4096)
"""The offsets of the ledger's two copies."""
_SNAPSHOT: Final = struct.Struct("<5Q")
"""A snapshot's header: the promised epoch, history, log epoch, commit index, and the size of the list of uncommitted entries.

The state follows that list.
"""


class EarlierFiles:
    """The files ``STEM.epoch`` and ``STEM.snapshot``. Methods raise OSError."""

    def __init__(self, folder: Path, stem: str, version: int) -> None:
        """Read the ledger. Raises NotSupported if it is from a later format than ``version``."""
        self._stem, self._current = stem, version
        self._ledger, self._snapshot = folder / f"{stem}.epoch", folder / f"{stem}.snapshot"
        ledger = _read_if_present(self._ledger)
        self.exists, data = ledger is not None, ledger or b""
        copies = (self._unframe(b"RSME", data[at : at + _FRAME.size + _LEDGER.size]) for at in _SLOTS)
        self.version, self._body = next(filter(None, copies), (0, memoryview(bytes(_LEDGER.size))))
        """The format of the directory; 0 if the ledger is missing or damaged."""
        self.has_small_tokens = not self.exists or _LEDGER.unpack(self._body)[1] == _SMALL_TOKENS
        """False if the service may have issued scaled tokens. Releases up to 3.0.0 did not record that."""

    def read(self, replicas: Collection[int]) -> Record | None:
        """Return what the files of version 1 hold, if anything. The history is 0 if the state may be stale."""
        epoch, seal = _LEDGER.unpack(self._body)
        data = _read_if_present(self._snapshot) or b""
        if (found := self._unframe(b"RSMS", data)) is None:
            if data:
                logger.error("ignoring %s, which is damaged", self._snapshot)
            return Record(Vote(epoch, 0, 0), 0, 1, []) if epoch else None
        body = found[1]
        promised, history, log_epoch, commit, size = _SNAPSHOT.unpack_from(body)
        identity = repr((self._stem, sorted(replicas))).encode()
        if seal != sha256(b"%d%b%b" % (self._snapshot.stat().st_ctime_ns, data[: _FRAME.size], identity)).digest():
            history = 0
            logger.warning("%s may be stale; force_recovery() would use it, and may lose confirmed commands", self._snapshot)
        end = _SNAPSHOT.size + size
        entries = unpack_list(bytes(body[_SNAPSHOT.size : end]))
        return Record(Vote(max(promised, epoch), history, log_epoch), commit, commit + 1, entries, bytes(body[end:]))

    def retire(self, *, has_small_tokens: bool) -> None:
        """Replace the ledger with one of the current version, and delete the snapshot."""
        if (self.version, self.has_small_tokens) != (self._current, has_small_tokens):
            body = _LEDGER.pack(0, _SMALL_TOKENS if has_small_tokens else b"")
            frame = _FRAME.pack(b"RSME", self._current, sha256(self._current.to_bytes(4, "little") + body).digest()) + body
            temporary = self._ledger.with_name(f"{self._ledger.name}.new")
            with open(temporary, "wb", opener=lambda name, flags: os.open(name, flags | os.O_NOFOLLOW, 0o600)) as file:
                file.write(frame.ljust(_SLOTS[1], b"\0") * len(_SLOTS))
                file.flush()
                os.fsync(file.fileno())
            sync_directory(self._ledger.parent)  # The database's name must be on disk before the only other copy goes.
            temporary.replace(self._ledger)
            sync_directory(self._ledger.parent)
            self.version, self.has_small_tokens = self._current, has_small_tokens
        self._snapshot.unlink(missing_ok=True)

    def _unframe(self, magic: bytes, data: bytes) -> tuple[int, memoryview] | None:
        """Verify a frame, and return its version and its body; None if it is damaged."""
        if len(data) < _FRAME.size:
            return None
        found, version, expected = _FRAME.unpack_from(data)
        digest, body = sha256(data[4:8]), memoryview(data)[_FRAME.size :]
        digest.update(body)
        if (found, expected) != (magic, digest.digest()):
            return None
        if version > self._current:
            raise NotSupported(f"{self._ledger} has format version {version}, and this library reads up to {self._current}")
        return version, body


def _read_if_present(path: Path) -> bytes | None:
    """From Python 3.14 on, ``Path.exists`` would take an I/O error for a missing file."""
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None


def sync_directory(folder: Path) -> None:
    """Make the names in a directory durable."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
