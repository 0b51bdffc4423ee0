"""The rows of a replica's database, and the versions of their format.

Each row is a ``Record`` without its snapshot. Its entries replace those of earlier rows from ``first`` on.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from libcpg.replication.protocol.journal import Record, Vote
from libcpg.replication.protocol.wire import Origin, pack_list, unpack_list

VERSION: Final = 4
"""Differs from version 3 only in that the log and the snapshot may have ``log.CHAIN_ENTRIES`` and entry digests."""
STRICT_VERSION: Final = 5
"""Version 4, for a service that is marked as strict."""
VERSIONS: Final = range(VERSION, STRICT_VERSION + 1)
_ROW: Final = struct.Struct("<5QB")
"""The first item of a row: the Vote, the commit index, the index of the first entry, and flags.

The record's digests fill the rest of that item; a row of version 2 has none, and is otherwise the same. The two replica lists of
``Row`` are the next items, and the entries follow.
"""
_USED: Final = 1
"""The other flags need this one, since releases up to 3.0.0 take any flag for it."""
_LISTS_FAILURES: Final = 2
"""A _FAILURE for each of the record's failures precedes its one digest. Releases up to 3.0.0 ignore all but that digest."""
_FAILURE: Final = struct.Struct("<QI")
_ORIGIN_SHIFT: Final = 2
"""The Origin is in the bits above those flags."""


class Row(NamedTuple):
    record: Record
    used: bool
    voted_with: tuple[int, ...]
    """The replica list under which the promise was made."""
    logged_with: tuple[int, ...]
    """The replica list under which the log was written."""
    origin: int = Origin.OWN

    def encode(self) -> bytes:
        record = self.record
        digests, *lists = (struct.pack(f"<{len(each)}I", *each) for each in (record.digests, self.voted_with, self.logged_with))
        flags, failures = (_USED | self.origin << _ORIGIN_SHIFT) if self.used else 0, b""
        if self.used and record.failures is not None and len(record.digests) == 1:
            flags |= _LISTS_FAILURES
            failures = b"".join(_FAILURE.pack(*position) for position in record.failures)
        head = _ROW.pack(*record.vote, record.commit, record.first, flags) + failures + digests
        return pack_list([head, *lists, *record.entries])

    @classmethod
    def decode(cls, data: bytes) -> Row:
        head, voted, logged, *entries = unpack_list(data)
        *vote, commit, first, flags = _ROW.unpack_from(head)
        rest, failures = head[_ROW.size :], None
        if flags & _LISTS_FAILURES:
            rest, failures = rest[-4:], list(_FAILURE.iter_unpack(rest[:-4]))
        digests, voted_with, logged_with = (struct.unpack(f"<{len(each) // 4}I", each) for each in (rest, voted, logged))
        record = Record(Vote(*vote), commit, first, entries, digests=digests, failures=failures)
        return cls(record, bool(flags & _USED), voted_with, logged_with, flags >> _ORIGIN_SHIFT)
