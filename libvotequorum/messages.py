"""The IPC requests, responses and events of the votequorum service.

Source: votequorum_overview(3), docs/protocol/client-api.md §5 and §11.
"""

from enum import IntEnum, IntFlag
from typing import Annotated, Final, NamedTuple

from coroipc.errors import InvalidParameter, Status
from coroipc.layouts import (
    REQUEST,
    RESPONSE,
    U32,
    U64,
    Buffer,
    Data,
    Field,
    Flag,
    ListField,
    PackedU32,
    Words,
    decode,
    decode_event_of,
    decode_text,
    encode,
    encode_text,
    message,
    number_of_elements,
    records,
)

QDEVICE_NAME_SIZE: Final = 255
"""The size of a quorum device's name field, including the NUL (VOTEQUORUM_QDEVICE_MAX_NAME_LEN)."""
EXTRA_INFO_SIZE: Final = 4096
"""The maximum size of a quorum device's extra information in bytes (VOTEQUORUM_QDEVICE_EXTRA_NODEINFO_MAXSIZE)."""
C_LIBRARY: Final = "libvotequorum.so.8"
C_EXTRA_INFO_FUNCTION: Final = "votequorum_set_qdevice_extra_info"
"""A C library without this function predates Corosync 3.2, and fails on an ``ExtraInfoNotification``."""
PackedData = Annotated[bytes, ListField(number_of_elements("I"), 1, bytes, bytes)]
"""Length-prefixed bytes, without padding."""


class Request(IntEnum):
    """Request ids."""

    GETINFO = 0
    SETEXPECTED = 1
    SETVOTES = 2
    TRACKSTART = 3
    TRACKSTOP = 4
    QDEVICE_REGISTER = 5
    QDEVICE_UNREGISTER = 6
    QDEVICE_UPDATE = 7
    QDEVICE_POLL = 8
    QDEVICE_MASTER_WINS = 9
    SET_EXTRA_INFO = 10
    GET_EXTRA_INFO = 11


class Response(IntEnum):
    """Response and event ids; every request but GETINFO and GET_EXTRA_INFO is answered with STATUS."""

    STATUS = 0
    GETINFO = 1
    QUORUM = 3
    EXPECTED_VOTES = 4
    NODELIST = 5
    GET_EXTRA_INFO = 6
    EXTRA_INFO = 7


class NodeState(IntEnum):
    """A node's votequorum state; 0 for the quorum device."""

    DEVICE = 0
    MEMBER = 1
    DEAD = 2
    LEAVING = 3


class Track(IntFlag):
    """Flags for ``trackstart``: the current state, the state and later changes, or changes only."""

    CURRENT = 1
    CHANGES = 2
    CHANGES_ONLY = 4


class InfoFlag(IntFlag):
    """The flags of an Info. The first six describe the local daemon, and the rest describe the requested node."""

    TWO_NODE = 1
    QUORATE = 2
    WAIT_FOR_ALL = 4
    LAST_MAN_STANDING = 8
    AUTO_TIE_BREAKER = 16
    ALLOW_DOWNSCALE = 32
    QDEVICE_REGISTERED = 64
    QDEVICE_ALIVE = 128
    QDEVICE_CAST_VOTE = 256
    QDEVICE_MASTER_WINS = 512
    QDEVICE_HAS_EXTRA_INFO = 1024


def _pack_name(name: str) -> tuple[bytes]:
    text = encode_text(name)
    if not text or len(text) >= QDEVICE_NAME_SIZE or b"\0" in text:
        raise InvalidParameter(f"quorum device name {name!r}")
    return (text,)


QdeviceName = Annotated[str, Field("255sx", _pack_name, decode_text)]


@message(REQUEST, Request.GETINFO, "votequorum_getinfo")
class GetinfoRequest(NamedTuple):
    """Request a node's votes; nodeid 0 is the local node."""

    nodeid: U32


@message(REQUEST, Request.SETEXPECTED, "votequorum_setexpected")
class SetexpectedRequest(NamedTuple):
    """Change the expected votes."""

    expected_votes: U32


@message(REQUEST, Request.SETVOTES, "votequorum_setvotes")
class SetvotesRequest(NamedTuple):
    """Change the votes of a node; nodeid 0 is the quorum device."""

    votes: PackedU32
    nodeid: PackedU32


@message(REQUEST, Request.TRACKSTART, "votequorum_trackstart")
class TrackstartRequest(NamedTuple):
    """Subscribe to events. Each echoes ``context``; ``flags`` are Track bits."""

    context: U64
    flags: U32


@message(REQUEST, Request.TRACKSTOP, "votequorum_trackstop")
class TrackstopRequest(NamedTuple):
    """Unsubscribe from events."""


@message(REQUEST, Request.QDEVICE_REGISTER, "votequorum_qdevice_register")
class QdeviceRegisterRequest(NamedTuple):
    """Register a quorum device."""

    name: QdeviceName


@message(REQUEST, Request.QDEVICE_UNREGISTER, "votequorum_qdevice_unregister")
class QdeviceUnregisterRequest(NamedTuple):
    """Unregister a quorum device."""

    name: QdeviceName


@message(REQUEST, Request.QDEVICE_UPDATE, "votequorum_qdevice_update")
class QdeviceUpdateRequest(NamedTuple):
    """Rename a quorum device. There is no padding between the names."""

    old_name: Annotated[str, Field("255s", _pack_name, decode_text)]
    new_name: Annotated[str, Field("255s2x", _pack_name, decode_text)]


@message(REQUEST, Request.QDEVICE_POLL, "votequorum_qdevice_poll")
class QdevicePollRequest(NamedTuple):
    """Report that the device is alive. The ring id identifies the membership that its vote applies to."""

    name: QdeviceName
    cast_vote: Flag
    ring_nodeid: U32
    ring_sequence: U64


@message(REQUEST, Request.QDEVICE_MASTER_WINS, "votequorum_qdevice_master_wins")
class QdeviceMasterWinsRequest(NamedTuple):
    """Set whether the device's vote alone makes a partition quorate."""

    name: QdeviceName
    allow: Flag


def _cut_name(name: str) -> tuple[bytes]:
    return (encode_text(name)[: QDEVICE_NAME_SIZE - 1],)


@message(RESPONSE, Response.GETINFO, "votequorum_getinfo")
class Info(NamedTuple):
    """A node's votes and the resulting quorum. ``state`` is a NodeState, and ``flags`` are InfoFlag bits.

    Error replies also have the full size, because C clients always copy the name.
    """

    nodeid: PackedU32 = 0
    state: PackedU32 = 0
    votes: PackedU32 = 0
    expected_votes: PackedU32 = 0
    highest_expected: PackedU32 = 0
    total_votes: PackedU32 = 0
    quorum: PackedU32 = 0
    flags: PackedU32 = 0
    qdevice_votes: PackedU32 = 0
    qdevice_name: Annotated[str, Field("255s5x", _cut_name, decode_text)] = ""

    def encode(self, status: int = Status.OK) -> bytes:
        """Return the IPC message."""
        return encode(self, status)

    @classmethod
    def decode(cls, message: Buffer) -> "Info":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


class Node(NamedTuple):
    """One entry of a quorum notification: ``state`` is a NodeState; nodeid 0 is a registered quorum device."""

    nodeid: int
    state: int


@message(RESPONSE, Response.QUORUM, "votequorum quorum event", order=("quorate", "context", "nodes"))
class QuorumNotification(NamedTuple):
    """The quorum decision and all known nodes, including failed ones."""

    context: U64
    quorate: Flag
    nodes: Annotated[tuple[Node, ...], records(Node, "=II")]

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(self)

    @classmethod
    def decode(cls, message: Buffer) -> "QuorumNotification":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(RESPONSE, Response.EXPECTED_VOTES, "votequorum expected votes event")
class ExpectedVotesNotification(NamedTuple):
    """The local node's expected votes have changed."""

    context: U64
    expected_votes: U32

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(self)

    @classmethod
    def decode(cls, message: Buffer) -> "ExpectedVotesNotification":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(RESPONSE, Response.NODELIST, "votequorum nodelist event")
class NodeListNotification(NamedTuple):
    """The members of the ring being synchronised, before quorum is computed for it."""

    context: U64
    ring_nodeid: U32
    ring_sequence: U64
    members: Words

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(self)

    @classmethod
    def decode(cls, message: Buffer) -> "NodeListNotification":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(REQUEST, Request.SET_EXTRA_INFO, "votequorum_set_qdevice_extra_info", size=24)
class SetExtraInfoRequest(NamedTuple):
    """Replace the local quorum device's extra information."""

    data: PackedData


@message(REQUEST, Request.GET_EXTRA_INFO, "votequorum_get_qdevice_extra_info")
class GetExtraInfoRequest(NamedTuple):
    """Request a node's extra information."""

    nodeid: U32


@message(RESPONSE, Response.GET_EXTRA_INFO, "votequorum_get_qdevice_extra_info", size=32)
class ExtraInfoResponse(NamedTuple):
    """A node's extra information; empty if it has none."""

    data: PackedData


@message(RESPONSE, Response.EXTRA_INFO, "votequorum extra info event")
class ExtraInfoNotification(NamedTuple):
    """A node's quorum device has set or cleared its extra information."""

    context: U64
    nodeid: U32
    data: Data


Event = QuorumNotification | ExpectedVotesNotification | NodeListNotification | ExtraInfoNotification


def decode_event(octets: Buffer) -> Event:
    """Decode an event. Raises MessageError if its id is unknown or it is truncated."""
    event: Event = decode_event_of(
        (QuorumNotification, ExpectedVotesNotification, NodeListNotification, ExtraInfoNotification), octets
    )
    return event
