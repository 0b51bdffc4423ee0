"""Tells whether a write-ahead log belongs to the database beside it.

SQLite applies any log that has the database's name. If an operator copies a backup over a database whose process was killed, the
old log therefore undoes the restore, or damages the copy. Nothing in SQLite's format ties the two files together.

So a database carries a *stamp* in its header, as its ``application_id``. Each opening draws a random stamp. The first transaction
after each checkpoint adds one to it, which puts the header into the next log. A log then belongs to a database if its first stamp
follows the database's, or if it contains the database's stamp, because a checkpoint has copied that. Any copy from before the
last checkpoint fails this test.

A newly drawn stamp is negative, and may follow any other. It stays in the log only until the checkpoint that follows it.
Up to version 2.0.0, the stamp is always 0. For such a log, we can tell only that a backup never has one.

The layouts are those of https://sqlite.org/fileformat2.html, sections 1.3 and 4.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

_DATABASE_HEADER: Final = struct.Struct(">18x2s48xi")
"""The versions for writing and reading, and the stamp."""
_WITH_LOG: Final = b"\2\2"
_LOG_HEADER: Final = struct.Struct(">I4xI4x8s8x")
"""The magic number, the page size and the salt. Like a frame's header, it ends with a checksum."""
_FRAME_HEADER: Final = struct.Struct(">I4x8s8x")
"""The page number and the salt."""
_CHECKSUM: Final = struct.Struct(">II")
_BYTE_ORDERS: Final = {0x377F0682: "<", 0x377F0683: ">"}
"""The order of the words in a checksum, by the log's magic number."""
_PAGE_SIZES: Final = {1 << bits for bits in range(9, 17)}


def next_stamp(stamp: int) -> int:
    return abs(stamp) + 1


def stored_stamp(path: Path) -> int | None:
    """Return the stamp in a database's own file; None if that is missing, or is not a database that uses a log."""
    with suppress(FileNotFoundError, struct.error), open(path, "rb", buffering=0) as file:
        versions, stamp = _DATABASE_HEADER.unpack(file.read(_DATABASE_HEADER.size))
        return int(stamp) if versions == _WITH_LOG else None
    return None


def is_stray(log: Path, stamp: int | None) -> bool:
    """Return whether ``log`` exists, and was written for another database than the one with this ``stored_stamp``."""
    with suppress(FileNotFoundError), open(log, "rb", buffering=0) as file:
        if stamp is None:
            return os.fstat(file.fileno()).st_size > 0
        stamps = _stamps(file.fileno())
        first = next(stamps, stamp)
        return first >= 0 and first not in (stamp, next_stamp(stamp)) and stamp not in stamps
    return False


def _stamps(log: int) -> Iterator[int]:
    """Yield the stamp of each copy of the first page in a log, up to one that a crash has torn."""
    with suppress(struct.error):  # The file has ended.
        magic, page_size, salt = _LOG_HEADER.unpack(os.pread(log, _LOG_HEADER.size, 0))
        if magic not in _BYTE_ORDERS or page_size not in _PAGE_SIZES:
            return
        frame_size = _FRAME_HEADER.size + page_size
        for offset in range(_LOG_HEADER.size, os.fstat(log).st_size - frame_size + 1, frame_size):
            number, frame_salt = _FRAME_HEADER.unpack(os.pread(log, _FRAME_HEADER.size, offset))
            if frame_salt != salt:  # The rest is left from before the last checkpoint.
                return
            if number == 1:
                header, page = os.pread(log, _FRAME_HEADER.size, offset), os.pread(log, page_size, offset + _FRAME_HEADER.size)
                before = os.pread(log, _CHECKSUM.size, offset - _CHECKSUM.size - (offset > _LOG_HEADER.size) * page_size)
                if _checksum(before, header[:8] + page, _BYTE_ORDERS[magic]) != header[-_CHECKSUM.size :]:
                    return
                yield _DATABASE_HEADER.unpack_from(page)[1]


def _checksum(before: bytes, data: bytes, byte_order: str) -> bytes:
    """Continue the log's running checksum."""
    low, high = _CHECKSUM.unpack(before)
    for first, second in struct.iter_unpack(f"{byte_order}II", data):
        low = (low + first + high) & 0xFFFFFFFF
        high = (high + second + low) & 0xFFFFFFFF
    return _CHECKSUM.pack(low, high)
