"""The rows of a replica's database, and the versions of their format.

Each row is a ``Record`` without its snapshot. Its entries replace those of earlier rows from ``first`` on.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from libcpg.replication.protocol.journal import Record, Vote
from libcpg.replication.protocol.wire import pack_list, unpack_list

VERSION: Final = 4
"""Differs from version 3 only in that the log and the snapshot may have ``log.CHAIN_ENTRIES`` and entry digests."""
STRICT_VERSION: Final = 5
"""Version 4, for a service that is marked as strict."""
VERSIONS: Final = range(VERSION, STRICT_VERSION + 1)
_ROW: Final = struct.Struct("<5Q?")
"""The first item of a row: the Vote, the commit index, the index of the first entry, and ``used``.

The record's digests fill the rest of that item; a row of version 2 has none, and is otherwise the same. The two replica lists of
``Row`` are the next items, and the entries follow.
"""


class Row(NamedTuple):
    record: Record
    used: bool
    voted_with: tuple[int, ...]
    """The replica list under which the promise was made."""
    logged_with: tuple[int, ...]
    """The replica list under which the log was written."""

    def encode(self) -> bytes:
        record = self.record
        digests, *lists = (struct.pack(f"<{len(each)}I", *each) for each in (record.digests, self.voted_with, self.logged_with))
        return pack_list([_ROW.pack(*record.vote, record.commit, record.first, self.used) + digests, *lists, *record.entries])

    @classmethod
    def decode(cls, data: bytes) -> Row:
        head, voted, logged, *entries = unpack_list(data)
        *vote, commit, first, used = _ROW.unpack_from(head)
        digests, *lists = (struct.unpack(f"<{len(each) // 4}I", each) for each in (head[_ROW.size :], voted, logged))
        return cls(Record(Vote(*vote), commit, first, entries, digests=digests), used, *lists)
