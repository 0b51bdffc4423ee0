"""The messages between replicas. Each starts with its sender's Report, so each is also a heartbeat and an acknowledgement."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from enum import IntEnum
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

from libcpg.replication.compiling import mypyc_attr

MAGIC: Final = b"RSM1"
"""Identifies the protocol."""
VERSION: Final = 3
"""The protocol version, which every REPORT announces. Raise it for a change that needs the cooperation of other replicas."""
OLDEST_VERSION: Final = 3
"""The lowest version that this replica works beside, which it announces too. One that announces none counts as 0."""
LEASE_MAGIC: Final = b"RSML"
"""Starts a message that has only the checksum of the replica list and lease items."""

READY: Final = 1
"""Report flag: the sender is part of a working majority, which an election would disturb."""
CREATE: Final = 2
"""Report flag: a new history may be created if all replicas are present and none has state."""
FORCE: Final = 4
"""Report flag: a new history may be created from the newest state present."""
RESTARTED: Final = 16
"""Report flag: the sender's state directory shows that the service has run before, so this is not its first start."""
FORMER: Final = 64
"""Report flag: the sender's state is complete, but belongs to another list of replicas."""
CHANGE: Final = 128
"""Report flag: enough of the sender's former list is present for a new history to lose nothing, if all replicas vote."""

HEADER: Final = struct.Struct("<4sIB7QIB")
"""A message header: MAGIC, the checksum of the replica list, the Kind and the sender's Report."""
ENTRY: Final = struct.Struct("<IQQ")
"""Node id, incarnation and batch number of a log entry. A list of commands follows."""
NUMBER: Final = struct.Struct("<Q")
VOTER: Final = struct.Struct("<IQQ")
"""A participant in a ballot: its node id, incarnation and promised epoch."""
FETCH: Final = struct.Struct("<qQQ")
"""A fetch request: the last index held (-1 without usable state), the snapshot id (0 before a transfer) and the offset."""
CHUNK: Final = struct.Struct("<IQQQQ")
"""A chunk's header: the recipient's node id, the snapshot's id, log index and size, and the offset. The data follows."""
REPORT_PREFIX: Final = b"\1"
"""Starts the body of a REPORT."""
CHECKPOINT: Final = struct.Struct("<QI")
"""A log index, and the sender's digest at that index."""
_ENTRY_DIGEST: Final = 1 << 63
"""Added to the index of a CHECKPOINT with an entry digest."""
_LEASE_ITEM: Final = 1 << 62
"""Marks a CHECKPOINT that holds a LeaseItem."""
LEASE_VALUES: Final = 1 << 56
"""The index of such a CHECKPOINT is that mark, plus this times the kind, plus the value. Its digest is the subject."""
_VERSION_INDEX: Final = 1 << 61
_OLDEST_INDEX: Final = _VERSION_INDEX + 1
ANNOUNCEMENT: Final = CHECKPOINT.pack(_VERSION_INDEX, VERSION) + CHECKPOINT.pack(_OLDEST_INDEX, OLDEST_VERSION)
"""The versions in a REPORT."""
_TRACES_INDEX: Final = _VERSION_INDEX + 2
TRACES: Final = CHECKPOINT.pack(_TRACES_INDEX, 0)
"""In a REPORT: the sender has no state, but files that seem to have some, such as a damaged backup."""
_ORIGIN_INDEX: Final = _VERSION_INDEX + 3
_SMALL_TOKENS_INDEX: Final = _VERSION_INDEX + 4
SMALL_TOKENS: Final = CHECKPOINT.pack(_SMALL_TOKENS_INDEX, 0)
"""In a REPORT: the sender has lost its state, but nothing in its directory points to scaled fencing tokens."""
_UPDATE_MARK: Final = b"\3"
"""Follows the list of an entry that has an ``UpdateCommand``.

A leader of 3.0.0 still admits a replica of 2.0.0. That one rejects a marked entry, but would skip the update in an unmarked one.
"""
_COUNT: Final = struct.Struct("<I")

MALFORMED: Final = (ValueError, struct.error)
"""The exceptions that decoding can raise."""


@mypyc_attr(native_class=False)
class UpdateCommand(bytes):
    """A dictionary's ``update``, whose entry gets the _UPDATE_MARK."""

    __slots__ = ()


class Kind(IntEnum):
    """The message type, which determines the body."""

    REPORT = 0
    """REPORT_PREFIX, then each CHECKPOINT of ``Published``."""
    ELECT = 1
    """The id of the history to create, or 0, then a VOTER for each participant."""
    REQUEST = 2
    """An entry for the leader to append."""
    APPEND = 3
    """An index, then a list of consecutive entries."""
    FETCH = 4
    CHUNK = 5
    READ = 6
    """An ENTRY that identifies a batch of reads."""
    READ_REPLY = 7
    """The same."""


class Origin(IntEnum):
    """Where a replica's state comes from, until it is part of a history again. The values are also stored."""

    OWN = 0
    COPY = 1
    """A replica's database, without its other files."""
    BACKUP = 2


class Report(NamedTuple):
    """A replica's protocol state."""

    incarnation: int
    """Random id of this process. A restarted replica has a new one."""
    history: int
    """The id of the history that the replica has followed without data loss. It is 0 until recovery, even with stale state."""
    promised: int
    """The highest epoch promised. The replica accepts nothing from lower epochs."""
    leader: int
    """The incarnation of the candidate that received that promise."""
    log_epoch: int
    """The epoch of the leader whose log this replica holds a prefix of; 0 if it has no state."""
    last: int
    """The last index that the replica acknowledges. With a state directory, that is the last one on disk."""
    commit: int
    digest: int
    """The full digest: a checksum of all entries and results up to ``commit``."""
    flags: int


Checkpoint = tuple[int, int]
"""A decoded CHECKPOINT."""


class LeaseKind(IntEnum):
    """The type of a LeaseItem. See ``leases``."""

    REQUEST = 0
    """The value is a serial number, and the subject a duration in milliseconds. Every REPORT of a dictionary has one."""
    ECHO = 1
    """The value is the serial number of the latest request of the node that is the subject."""
    SILENCE = 3
    """The value is the number of milliseconds since the latest request of the node that is the subject."""
    QUERY = 4
    """Asks the other replicas to report without waiting for their next heartbeat."""


class LeaseItem(NamedTuple):
    kind: int
    value: int
    subject: int


class Published(NamedTuple):
    """The body of a REPORT."""

    history: int
    version: int
    """The sender's protocol VERSION."""
    oldest_version: int
    full: list[Checkpoint]
    """The full digests at the commit indexes of the replicas that differ."""
    entries: list[Checkpoint]
    """The entry digests at those indexes, and lastly at the sender's own. A strict replica sends none."""
    leases: list[LeaseItem]
    body: bytes
    has_traces: bool = False
    origin: int = 0
    """The Origin of the sender's state or, if it has none, of its traces."""
    has_small_tokens: bool = False

    @classmethod
    def decode(cls, sender: Report, body: bytes) -> Published:
        """Raises MALFORMED."""
        if not body.startswith(REPORT_PREFIX):
            return cls(sender.history, 0, 0, [], [], [], body)
        version, oldest, full, entries, leases = 0, 0, [], [], []
        has_traces, origin, has_small_tokens = False, 0, False
        for index, digest in CHECKPOINT.iter_unpack(body[len(REPORT_PREFIX) :]):
            if index >= _ENTRY_DIGEST:
                entries.append((index - _ENTRY_DIGEST, digest))
            elif index >= _LEASE_ITEM:
                leases.append(_lease_item(index, digest))
            elif index == _VERSION_INDEX:
                version = digest
            elif index == _OLDEST_INDEX:
                oldest = digest
            elif index == _TRACES_INDEX:
                has_traces = True
            elif index == _ORIGIN_INDEX:
                origin = digest
            elif index == _SMALL_TOKENS_INDEX:
                has_small_tokens = True
            else:
                full.append((index, digest))
        return cls(sender.history, version, oldest, full, entries, leases, body, has_traces, origin, has_small_tokens)


def _lease_item(index: int, subject: int) -> LeaseItem:
    return LeaseItem(*divmod(index - _LEASE_ITEM, LEASE_VALUES), subject)


def unpack_lease_items(data: bytes) -> list[LeaseItem]:
    """Raises MALFORMED."""
    return [_lease_item(*each) for each in CHECKPOINT.iter_unpack(data)]


def pack_origin(origin: int) -> bytes:
    return CHECKPOINT.pack(_ORIGIN_INDEX, origin)


def pack_checkpoints(checkpoints: Iterable[Checkpoint]) -> bytes:
    return b"".join([CHECKPOINT.pack(index, digest) for index, digest in checkpoints])


def pack_entry_checkpoints(checkpoints: Iterable[Checkpoint]) -> bytes:
    return b"".join([CHECKPOINT.pack(index + _ENTRY_DIGEST, digest) for index, digest in checkpoints])


def pack_lease_items(items: Iterable[LeaseItem]) -> bytes:
    return b"".join([CHECKPOINT.pack(_LEASE_ITEM + kind * LEASE_VALUES + value, subject) for kind, value, subject in items])


def pack_list(items: Sequence[bytes]) -> bytes:
    """Encode a count, the lengths, and then the items."""
    return b"".join([struct.pack(f"<{len(items) + 1}I", len(items), *map(len, items)), *items])


def pack_commands(commands: Sequence[bytes]) -> bytes:
    """Encode the part of an entry that follows its ENTRY header."""
    packed = pack_list(commands)
    return packed + _UPDATE_MARK if UpdateCommand in map(type, commands) else packed


def command_bounds(data: bytes, offset: int) -> list[int]:
    """Return the boundaries of the commands in ``data[offset:]``, including both ends. Raises MALFORMED.

    They end before ``data`` does if the entry has the _UPDATE_MARK.
    """
    return _bounds(data, offset, _UPDATE_MARK)


def unpack_list(data: bytes, offset: int = 0) -> list[bytes]:
    """Decode the list that fills ``data`` from ``offset`` on. Raises MALFORMED."""
    return [data[start:end] for start, end in pairwise(_bounds(data, offset, b""))]


def _bounds(data: bytes, offset: int, optional_end: bytes) -> list[int]:
    (count,) = _COUNT.unpack_from(data, offset)
    lengths = struct.unpack_from(f"<{count}I", data, offset + 4)
    bounds = list(accumulate(lengths, initial=offset + 4 + 4 * count))
    if bounds[-1] != len(data) and not (optional_end and data[bounds[-1] :] == optional_end):
        raise ValueError(f"a list ends at byte {bounds[-1]} of {len(data)}")
    return bounds
