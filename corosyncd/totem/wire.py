"""The layouts of Totem frames, with their encoders and decoders.

Frames of either byte order are decoded. Outgoing frames are little-endian, the native order of the supported hosts.
Source: docs/protocol/totem.md §1 (layouts), §2.1 (the packed payload), §6 (checks).
"""

from __future__ import annotations

from enum import IntEnum, StrEnum
from functools import lru_cache
from itertools import pairwise
from struct import Struct, unpack_from
from typing import Final, NamedTuple

from corosyncd.named_tuples import maker
from corosyncd.totem.events import RingId
from corosyncd.wire_layout import Layout as Layout

MAGIC: Final = 0xC070
VERSION: Final = 3
ENCAPSULATED: Final = 1
"""An mcast that carries a whole mcast of the old ring (recovery)."""
ORDINARY: Final = 2
MAXIMUM_TOKEN_SIZE: Final = 1500
MAXIMUM_RETRANSMIT_ENTRIES: Final = 30
MAXIMUM_NODES: Final = 384
MAXIMUM_FRAME_SIZE: Final = 65536
MAXIMUM_RING_SEQUENCE: Final = (1 << 64) - (1 << 32)
"""Higher ring sequence numbers are rejected: upstream's would wrap to 0, which no node accepts."""


class FrameType(IntEnum):
    """The type byte of the common header."""

    ORF_TOKEN = 0
    MCAST = 1
    MERGE_DETECT = 2
    MEMB_JOIN = 3
    COMMIT_TOKEN = 4
    TOKEN_HOLD_CANCEL = 5


class Reason(StrEnum):
    """Why a received frame, or a message in it, was dropped. The values name the drop counters."""

    SHORT_HEADER = "short_header"
    MAGIC = "magic"
    VERSION = "version"
    TYPE = "type"
    SHORT_FRAME = "short_frame"
    LONG_FRAME = "long_frame"
    LIST_TOO_LONG = "list_too_long"
    NODE_ID = "node_id"
    RING_SEQUENCE = "ring_sequence"
    PACKING = "packing"
    TOKEN_DISCARDED = "token_discarded"
    TOKEN_FOREIGN = "token_foreign"
    TOKEN_DUPLICATE = "token_duplicate"
    TOKEN_RANGE = "token_range"
    COMMIT_TOKEN = "commit_token"
    FOREIGN_MCAST = "foreign_mcast"
    STALE_RING = "stale_ring"
    NOT_RECOVERING = "not_recovering"
    NOT_OPERATIONAL = "not_operational"
    ORIGINATOR = "originator"
    DUPLICATE_OR_OUTSIDE_WINDOW = "duplicate_or_outside_window"
    JOIN_IGNORED = "join_ignored"
    STALE_JOIN = "stale_join"
    JOIN_FLOOD = "join_flood"
    IGNORED_NODE = "ignored_node"
    NODE_LIST = "node_list"
    FOREIGN_BYTE_ORDER = "foreign_byte_order"
    GROUP = "group"
    THROWN_AWAY = "thrown_away"
    ASSEMBLY_LIMIT = "assembly_limit"


class MalformedFrame(ValueError):
    """A frame failed one of the checks of §6. ``reason`` selects the drop counter."""

    def __init__(self, reason: Reason) -> None:
        super().__init__(reason.value)
        self.reason = reason


HEADER_FIELDS: Final = (
    ("magic", "H"),
    ("version", "B"),
    ("type", "B"),
    ("encapsulated", "B"),
    ("nodeid", "I"),
    ("target_nodeid", "I"),
)
RING_ID_FIELDS: Final = (("ring_representative", "I"), ("ring_sequence", "Q"))

HEADER: Final = Layout(*HEADER_FIELDS)
ORF_TOKEN: Final = Layout(
    *HEADER_FIELDS,
    ("seq", "I"),
    ("token_seq", "I"),
    ("aru", "I"),
    ("aru_addr", "I"),
    *RING_ID_FIELDS,
    ("backlog", "I"),
    ("fcc", "I"),
    ("retrans_flg", "I"),
    ("rtr_list_entries", "I"),
)
RETRANSMIT_ENTRY: Final = Layout(*RING_ID_FIELDS, ("seq", "I"))
MCAST: Final = Layout(
    *HEADER_FIELDS,
    ("system_from", "I"),
    ("seq", "I"),
    ("this_seqno", "I"),
    *RING_ID_FIELDS,
    ("node_id", "I"),
    ("guarantee", "I"),
)
AGREED: Final = 0
SAFE: Final = 1
"""``AGREED`` and ``SAFE`` are the values of an mcast's ``guarantee`` field."""
_GUARANTEE_AT: Final[int] = MCAST.offsets["guarantee"]
PACKED: Final = Layout(("version", "H"), ("type", "H"), ("fragmented", "B"), ("continuation", "B"), ("msg_count", "H"))
"""The head of an ordinary mcast's payload; u16 lengths and the chunks follow."""
ORDINARY_MCAST: Final = Layout(*MCAST.fields, *((f"packed_{name}", code) for name, code in PACKED.fields))
"""The mcast header followed by ``PACKED``: the fixed prefix of an ordinary frame."""
MERGE_DETECT: Final = Layout(*HEADER_FIELDS, ("system_from", "I"), *RING_ID_FIELDS)
MEMB_JOIN: Final[Layout] = Layout(
    *HEADER_FIELDS, ("system_from", "I"), ("proc_entries", "I"), ("failed_entries", "I"), ("ring_seq", "Q")
)
COMMIT_TOKEN: Final = Layout(
    *HEADER_FIELDS, ("token_seq", "I"), *RING_ID_FIELDS, ("retrans_flg", "I"), ("memb_index", "I"), ("addr_entries", "I")
)
COMMIT_ENTRY: Final = Layout(*RING_ID_FIELDS, ("aru", "I"), ("high_delivered", "I"), ("received_flg", "I"))
TOKEN_HOLD_CANCEL: Final = Layout(*HEADER_FIELDS, *RING_ID_FIELDS)


def _signature(kind: FrameType, swapped: bool) -> bytes:
    return MAGIC.to_bytes(2, "big" if swapped else "little") + bytes((VERSION, kind))


SIGNATURES: Final[dict[bytes, tuple[FrameType, bool]]] = {
    _signature(kind, swapped): (kind, swapped) for kind in FrameType for swapped in (False, True)
}
"""Maps a frame's first four bytes to its type and whether it is byte-swapped."""


_ORIGINATOR: Final = tuple(MCAST.partial("system_from", swapped=swapped) for swapped in (False, True))
_SEQ: Final = tuple(MCAST.partial("seq", swapped=swapped) for swapped in (False, True))


def originator(frame: bytes) -> int:
    """Return the id of the node that originated an mcast."""
    node: int = _ORIGINATOR[SIGNATURES[frame[:4]][1]].unpack_from(frame)[0]
    return node


def sequence_of(frame: bytes) -> int:
    """Return an mcast's sequence number."""
    seq: int = _SEQ[SIGNATURES[frame[:4]][1]].unpack_from(frame)[0]
    return seq


def is_safe(frame: bytes) -> bool:
    """Return whether an mcast asks for safe delivery."""
    return frame[_GUARANTEE_AT] == SAFE


class RetransmitRequest(NamedTuple):
    """One entry of the token's retransmit list."""

    ring_representative: int
    ring_sequence: int
    seq: int


class OrfToken(NamedTuple):
    """The regular token (§1.2); ORF stands for ordering, reliability and flow control."""

    encapsulated: int
    nodeid: int
    target_nodeid: int
    seq: int
    token_seq: int
    aru: int
    aru_addr: int
    ring_representative: int
    ring_sequence: int
    backlog: int
    fcc: int
    retrans_flg: int
    rtr: tuple[RetransmitRequest, ...]


make_orf_token: Final = maker(OrfToken)
_TOKEN_SIGNATURE: Final = _signature(FrameType.ORF_TOKEN, False)
_TOKEN_FIELDS: Final = Layout(*ORF_TOKEN.fields[3:-1]).little
"""The fields between the signature and the length of the retransmit list, which is usually empty."""
_pack_token: Final = _TOKEN_FIELDS.pack
_unpack_token: Final = _TOKEN_FIELDS.unpack_from
_NO_REQUESTS: Final = bytes(4)


class MergeDetect(NamedTuple):
    """A representative's announcement of its ring to others (§1.4)."""

    encapsulated: int
    nodeid: int
    target_nodeid: int
    system_from: int
    ring_representative: int
    ring_sequence: int


class MembJoin(NamedTuple):
    """A proposal of membership (§1.4); ``nodeid`` 0 makes it a leave."""

    encapsulated: int
    nodeid: int
    target_nodeid: int
    system_from: int
    ring_seq: int
    proc: tuple[int, ...]
    failed: tuple[int, ...]


_make_join: Final = maker(MembJoin)
_LISTS_AT: Final[int] = MEMB_JOIN.size


class JoinSets:
    """A join's lists as sets."""

    __slots__ = ("candidates", "failed", "proc")

    def __init__(self, proc: tuple[int, ...], failed: tuple[int, ...]) -> None:
        self.proc: Final = frozenset(proc)
        self.failed: Final = frozenset(failed)
        self.candidates: Final = self.proc - self.failed


CACHED_JOINS: Final = 4
"""Distinct pairs of lists that stay parsed. While a gather waits, every node repeats the same lists 20 times per second."""
_cached_sets: Final = lru_cache(CACHED_JOINS)(JoinSets)


def sets_of(join: MembJoin) -> JoinSets:
    """Return the join's sets, which are built only once for a run of joins with the same lists."""
    return _cached_sets(join.proc, join.failed)


NO_WAIT_MARK: Final = 0x4E
"""The value of a join's ``encapsulated`` field that means the sender does not wait for silent members. Upstream ignores it."""


def memb_join(
    *, sender: int, ring_seq: int, proc: tuple[int, ...], failed: tuple[int, ...] = (), marked: bool = False
) -> MembJoin:
    """Build a join. A ``marked`` join carries ``NO_WAIT_MARK``; see ``early_gather``."""
    return MembJoin(NO_WAIT_MARK if marked else 0, sender, 0, sender, ring_seq, proc, failed)


def memb_leave(*, sender: int, ring_seq: int, proc: tuple[int, ...], failed: tuple[int, ...]) -> MembJoin:
    """Build a leave: a join with node id 0 in its header, whose ``failed`` list ends with the sender."""
    return MembJoin(0, 0, 0, sender, ring_seq, proc, failed)


EXIT_MARK: Final = 0x45
"""The value of a leave's ``encapsulated`` field that means the daemon did not shut down cleanly. Upstream ignores it."""


def exit_notice(*, sender: int, ring_seq: int) -> MembJoin:
    """Build the leave that is sent on behalf of a dead daemon; see docs/reference/failover.md."""
    return MembJoin(EXIT_MARK, 0, 0, sender, ring_seq, (), (sender,))


def is_exit_notice(join: MembJoin) -> bool:
    """Return whether the join was built by ``exit_notice``."""
    return not join.nodeid and join.encapsulated == EXIT_MARK


class CommitEntry(NamedTuple):
    """One member's old-ring state in the commit token; all zero until that member fills it in."""

    ring_representative: int
    ring_sequence: int
    aru: int
    high_delivered: int
    received_flg: int


class CommitToken(NamedTuple):
    """The token that forms a ring in two rotations (§1.4). ``addresses`` is in ascending order.

    Upstream forwards ``retrans_flg`` unchanged. Here it counts the members that implement safe delivery.
    """

    encapsulated: int
    nodeid: int
    target_nodeid: int
    token_seq: int
    ring_representative: int
    ring_sequence: int
    retrans_flg: int
    memb_index: int
    addresses: tuple[int, ...]
    entries: tuple[CommitEntry, ...]


class TokenHoldCancel(NamedTuple):
    """A request that the representative release the held token (§3.9)."""

    encapsulated: int
    nodeid: int
    target_nodeid: int
    ring_representative: int
    ring_sequence: int


def header_fault(frame: bytes) -> Reason:
    """Return the reason that a common header matched no signature."""
    if len(frame) < HEADER.size:
        return Reason.SHORT_HEADER
    if int.from_bytes(frame[:2], "little") != MAGIC and int.from_bytes(frame[:2], "big") != MAGIC:
        return Reason.MAGIC
    if frame[HEADER.offsets["version"]] != VERSION:
        return Reason.VERSION
    return Reason.TYPE


def _fixed(layout: Layout, frame: bytes, swapped: bool) -> tuple[int, ...]:
    """Unpack the fixed fields that follow the magic, version and type."""
    if len(frame) < layout.size:
        raise MalformedFrame(Reason.SHORT_FRAME)
    return layout.order(swapped).unpack_from(frame)[3:]


def decode_orf_token(frame: bytes, swapped: bool = False) -> OrfToken:
    """Parse a token. Raises ``MalformedFrame`` if it is truncated, exceeds 1500 bytes or has more than 30 requests."""
    if len(frame) == ORF_TOKEN.size and frame.endswith(_NO_REQUESTS) and not swapped:
        return make_orf_token(_unpack_token(frame, len(_TOKEN_SIGNATURE)) + ((),))  # noqa: RUF005 (without a list in between)
    if len(frame) > MAXIMUM_TOKEN_SIZE:
        raise MalformedFrame(Reason.LONG_FRAME)
    fixed = _fixed(ORF_TOKEN, frame, swapped)
    count = fixed[12]
    if count > MAXIMUM_RETRANSMIT_ENTRIES:
        raise MalformedFrame(Reason.LIST_TOO_LONG)
    end = ORF_TOKEN.size + RETRANSMIT_ENTRY.size * count
    if len(frame) < end:
        raise MalformedFrame(Reason.SHORT_FRAME)
    entries = RETRANSMIT_ENTRY.order(swapped).iter_unpack(frame[ORF_TOKEN.size : end])
    return OrfToken._make((*fixed[:12], tuple(map(RetransmitRequest._make, entries))))


def decode_merge_detect(frame: bytes, swapped: bool = False) -> MergeDetect:
    """Parse a merge detect, ignoring trailing bytes. Raises ``MalformedFrame`` if it is truncated."""
    return MergeDetect._make(_fixed(MERGE_DETECT, frame, swapped))


def decode_memb_join(frame: bytes, swapped: bool = False) -> MembJoin:
    """Parse a join.

    Raises ``MalformedFrame`` if it is truncated, lists over 384 nodes, contains node id 0 or has too high a ring sequence.
    """
    encapsulated, nodeid, target, system_from, proc_entries, failed_entries, ring_seq = _fixed(MEMB_JOIN, frame, swapped)
    if proc_entries > MAXIMUM_NODES or failed_entries > MAXIMUM_NODES:
        raise MalformedFrame(Reason.LIST_TOO_LONG)
    end = _LISTS_AT + 4 * (proc_entries + failed_entries)
    if len(frame) < end:
        raise MalformedFrame(Reason.SHORT_FRAME)
    proc, failed = _join_lists(frame[_LISTS_AT:end], proc_entries, swapped)
    if not system_from:
        raise MalformedFrame(Reason.NODE_ID)
    if ring_seq > MAXIMUM_RING_SEQUENCE:
        raise MalformedFrame(Reason.RING_SEQUENCE)
    return _make_join((encapsulated, nodeid, target, system_from, ring_seq, proc, failed))


@lru_cache(CACHED_JOINS)
def _join_lists(lists: bytes, proc_entries: int, swapped: bool) -> tuple[tuple[int, ...], tuple[int, ...]]:
    nodes = _nodes(lists, 0, len(lists) // 4, swapped)
    if 0 in nodes:
        raise MalformedFrame(Reason.NODE_ID)
    return nodes[:proc_entries], nodes[proc_entries:]


def decode_commit_token(frame: bytes, swapped: bool = False) -> CommitToken:
    """Parse a commit token.

    Raises ``MalformedFrame`` if it is truncated, does not list 1 to 384 ascending node ids or has too high a ring sequence.
    """
    fixed = _fixed(COMMIT_TOKEN, frame, swapped)
    count, ring_sequence = fixed[8], fixed[5]
    if count > MAXIMUM_NODES:
        raise MalformedFrame(Reason.LIST_TOO_LONG)
    start = COMMIT_TOKEN.size + 4 * count
    end = start + COMMIT_ENTRY.size * count
    if len(frame) < end:
        raise MalformedFrame(Reason.SHORT_FRAME)
    nodes = _nodes(frame, COMMIT_TOKEN.size, count, swapped)
    if not nodes or not nodes[0] or any(first >= second for first, second in pairwise(nodes)):
        raise MalformedFrame(Reason.NODE_ID)
    if ring_sequence > MAXIMUM_RING_SEQUENCE:
        raise MalformedFrame(Reason.RING_SEQUENCE)
    entries = COMMIT_ENTRY.order(swapped).iter_unpack(frame[start:end])
    return CommitToken._make((*fixed[:8], nodes, tuple(map(CommitEntry._make, entries))))


def decode_token_hold_cancel(frame: bytes, swapped: bool = False) -> TokenHoldCancel:
    """Parse a hold cancel; unlike upstream, in either byte order. Raises ``MalformedFrame`` if it is truncated."""
    return TokenHoldCancel._make(_fixed(TOKEN_HOLD_CANCEL, frame, swapped))


def _nodes(frame: bytes, offset: int, count: int, swapped: bool) -> tuple[int, ...]:
    return unpack_from(f"{'>' if swapped else '<'}{count}I", frame, offset)


def encode_orf_token(token: OrfToken) -> bytes:
    """Serialise a token."""
    rtr = token.rtr
    fixed = _TOKEN_SIGNATURE + _pack_token(*token[:12])
    if not rtr:
        return fixed + _NO_REQUESTS
    pack = RETRANSMIT_ENTRY.little.pack
    return fixed + len(rtr).to_bytes(4, "little") + b"".join([pack(*entry) for entry in rtr])


def encode_merge_detect(merge: MergeDetect) -> bytes:
    """Serialise a merge detect."""
    return MERGE_DETECT.little.pack(MAGIC, VERSION, FrameType.MERGE_DETECT, *merge)


def encode_memb_join(join: MembJoin) -> bytes:
    """Serialise a join or leave."""
    proc, failed = join.proc, join.failed
    fixed = MEMB_JOIN.little.pack(MAGIC, VERSION, FrameType.MEMB_JOIN, *join[:4], len(proc), len(failed), join.ring_seq)
    return fixed + Struct(f"<{len(proc) + len(failed)}I").pack(*proc, *failed)


def encode_commit_token(token: CommitToken) -> bytes:
    """Serialise a commit token."""
    count = len(token.addresses)
    fixed = COMMIT_TOKEN.little.pack(MAGIC, VERSION, FrameType.COMMIT_TOKEN, *token[:8], count)
    addresses = Struct(f"<{count}I").pack(*token.addresses)
    pack = COMMIT_ENTRY.little.pack
    return b"".join((fixed, addresses, *(pack(*entry) for entry in token.entries)))


def encode_token_hold_cancel(cancel: TokenHoldCancel) -> bytes:
    """Serialise a hold cancel."""
    return TOKEN_HOLD_CANCEL.little.pack(MAGIC, VERSION, FrameType.TOKEN_HOLD_CANCEL, *cancel)


def ring_id(frame: MergeDetect | CommitToken | TokenHoldCancel) -> RingId:
    """Return the ring id in a frame."""
    return RingId(frame.ring_representative, frame.ring_sequence)
