"""The IPC requests, responses and events of the cpg service.

Source: cpg_overview(8), docs/protocol/client-api.md §3.1, §3.2 and §11.
"""

from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from coroipc.errors import MessageError, NameTooLong, Status
from coroipc.layouts import (
    REQUEST,
    RESPONSE,
    U32,
    U64,
    Buffer,
    Data,
    Field,
    PackedU32,
    PackedWords,
    decode,
    decode_event_of,
    encode,
    message,
    records,
)

GROUP_NAME_LIMIT: Final = 128
"""The maximum length of a group name in bytes (CPG_MAX_NAME_LENGTH)."""
MEMBERSHIP_SLOTS: Final = 384
"""The fixed number of address slots in a membership response."""
LIST_LIMIT: Final = 128
"""The capacity of each address list of a configuration change in a C client (CPG_MEMBERS_MAX)."""
ATOMIC_MESSAGE_LIMIT: Final = 1048576 - 1024
"""The maximum size of an unfragmented message, or of one fragment, in bytes."""
PING_MAGIC: Final = int.from_bytes(b"cpg ping", "little")
"""A magic number that distinguishes a ping from any request to which a future Corosync might assign the same id."""


class Request(IntEnum):
    """Request ids."""

    JOIN = 0
    LEAVE = 1
    MCAST = 2
    MEMBERSHIP_GET = 3
    LOCAL_GET = 4
    ITERATION_INITIALIZE = 5
    ITERATION_NEXT = 6
    ITERATION_FINALIZE = 7
    FINALIZE = 8
    ZERO_COPY_ALLOCATE = 9
    ZERO_COPY_FREE = 10
    ZERO_COPY_EXECUTE = 11
    PARTIAL_MCAST = 12
    PING = 13
    """A corosyncd extension."""


class Response(IntEnum):
    """Response and event ids, numbered independently of the requests."""

    JOIN = 0
    LEAVE = 1
    MCAST = 2
    MEMBERSHIP_GET = 3
    CONFIGURATION_CHANGE = 4
    DELIVER = 5
    LOCAL_GET = 7
    ITERATION_INITIALIZE = 9
    ITERATION_NEXT = 10
    ITERATION_FINALIZE = 11
    FINALIZE = 12
    TOTEM_CONFIGURATION = 13
    PARTIAL_DELIVER = 17
    PARTIAL_MCAST = 18
    PING = 19


class Guarantee(IntEnum):
    """The requested ordering. UNORDERED and FIFO are delivered as AGREED. SAFE also waits until every node has the message."""

    UNORDERED = 0
    FIFO = 1
    AGREED = 2
    SAFE = 3


class Reason(IntEnum):
    """Why a process joined or left a group."""

    UNDEFINED = 0
    JOIN = 1
    LEAVE = 2
    NODE_DOWN = 3
    NODE_UP = 4
    PROCESS_DOWN = 5


class Iteration(IntEnum):
    """The scope of an iteration: group names, one group's members, or all members."""

    NAME_ONLY = 1
    ONE_GROUP = 2
    ALL = 3


class Fragment(IntEnum):
    """A fragment's position in its message."""

    FIRST = 1
    CONTINUED = 2
    LAST = 3


class JoinFlag(IntEnum):
    """The flags of a join request."""

    INITIAL_TOTEM_CONFIGURATION = 1
    """Deliver a totem configuration after the first configuration change (CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF)."""


def _unpack_name(length: int, value: bytes) -> bytes:
    if length > GROUP_NAME_LIMIT:
        raise NameTooLong(f"cpg group name of {length} bytes")
    return value[:length]


GroupName = Annotated[bytes, Field("I4x128s", lambda name: (len(name), name), _unpack_name)]
GuaranteeField = Annotated[int, Field("8xI4x")]
"""A Guarantee, preceded by padding because these requests use a response-sized header."""


def _unpack_optional_name(length: int, value: bytes) -> bytes | None:
    return value[:length] if length <= GROUP_NAME_LIMIT else None


OptionalGroupName = Annotated[bytes | None, Field("I4x128s", lambda name: (len(name), name), _unpack_optional_name)]
"""A group name that C clients leave uninitialised when it is unused. It decodes as None if its length is invalid."""


class Address(NamedTuple):
    """A group member. ``reason`` is a Reason in the joined and left lists, and otherwise 0."""

    nodeid: int
    pid: int
    reason: int = 0


_ADDRESSES: Final = records(Address, "=I4xI4xI4x")
Addresses = Annotated[tuple[Address, ...], _ADDRESSES]


@message(REQUEST, Request.JOIN, "cpg_join")
class JoinRequest(NamedTuple):
    """Join a group; ``flags`` are JoinFlag bits."""

    group: GroupName
    pid: U32
    flags: U32 = 0


@message(REQUEST, Request.LEAVE, "cpg_leave")
class LeaveRequest(NamedTuple):
    """Leave a group."""

    group: GroupName
    pid: U32


@message(REQUEST, Request.MCAST, "cpg_mcast_joined", order=("guarantee", "data"))
class McastRequest(NamedTuple):
    """Multicast an unfragmented message. There is no response."""

    data: Data
    guarantee: GuaranteeField = Guarantee.AGREED


@message(REQUEST, Request.PARTIAL_MCAST, "cpg_mcast_joined", order=("guarantee", "total", "data", "fragment"))
class PartialMcastRequest(NamedTuple):
    """Send one fragment of a message of ``total`` bytes; ``fragment`` is a Fragment."""

    data: Data
    total: U32
    fragment: U32
    guarantee: GuaranteeField = Guarantee.AGREED


@message(REQUEST, Request.MEMBERSHIP_GET, "cpg_membership_get")
class MembershipRequest(NamedTuple):
    """Request the members of a group."""

    group: GroupName


def _pack_slots(members: tuple[Address, ...]) -> tuple[int, bytes]:
    shown = members[:MEMBERSHIP_SLOTS]
    return len(shown), _ADDRESSES.pack(shown)


def _unpack_slots(count: int, slots: bytes) -> tuple[Address, ...]:
    if count > MEMBERSHIP_SLOTS:
        raise MessageError(f"cpg_membership_get: announces {count} members of at most {MEMBERSHIP_SLOTS}")
    members: tuple[Address, ...] = _ADDRESSES.unpack(slots[: count * _ADDRESSES.element_size])
    return members


@message(RESPONSE, Response.MEMBERSHIP_GET, "cpg_membership_get")
class MembershipResponse(NamedTuple):
    """The current members of a group, truncated to MEMBERSHIP_SLOTS. The response has a fixed size, even on error."""

    members: Annotated[
        tuple[Address, ...], Field(f"I4x{MEMBERSHIP_SLOTS * _ADDRESSES.element_size}s", _pack_slots, _unpack_slots)
    ] = ()


@message(REQUEST, Request.LOCAL_GET, "cpg_local_get")
class LocalRequest(NamedTuple):
    """Request the local node id."""


@message(RESPONSE, Response.LOCAL_GET, "cpg_local_get")
class LocalResponse(NamedTuple):
    """The daemon's node id."""

    nodeid: U32 = 0


@message(REQUEST, Request.PING, "cpg ping")
class PingRequest(NamedTuple):
    """Make the daemon multicast a test message, unless one is already in flight."""

    magic: U64 = PING_MAGIC


@message(RESPONSE, Response.PING, "cpg ping")
class PingResponse(NamedTuple):
    """The number of the daemon's test messages that the ring has delivered."""

    delivered: U64 = 0


@message(REQUEST, Request.ITERATION_INITIALIZE, "cpg_iteration_initialize")
class IterationRequest(NamedTuple):
    """Open an iteration. ``kind`` is an Iteration, and ``group`` applies only to ONE_GROUP."""

    group: OptionalGroupName
    kind: U32


@message(RESPONSE, Response.ITERATION_INITIALIZE, "cpg_iteration_initialize")
class IterationResponse(NamedTuple):
    """The handle of the new iteration."""

    handle: U64 = 0


@message(REQUEST, Request.ITERATION_NEXT, "cpg_iteration_next")
class IterationNextRequest(NamedTuple):
    """Request an iteration's next entry."""

    handle: U64


@message(RESPONSE, Response.ITERATION_NEXT, "cpg_iteration_next")
class IterationNextResponse(NamedTuple):
    """A group member. ``nodeid`` and ``pid`` are 0 in an iteration over group names."""

    group: GroupName = b""
    nodeid: PackedU32 = 0
    pid: PackedU32 = 0

    def encode(self, status: int = Status.OK) -> bytes:
        """Return the IPC message."""
        return encode(self, status)

    @classmethod
    def decode(cls, message: Buffer) -> "IterationNextResponse":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(REQUEST, Request.ITERATION_FINALIZE, "cpg_iteration_finalize")
class IterationFinalizeRequest(NamedTuple):
    """Free an iteration."""

    handle: U64


@message(REQUEST, Request.FINALIZE, "cpg_finalize")
class FinalizeRequest(NamedTuple):
    """Notify the daemon that the client is about to disconnect."""


@message(RESPONSE, Response.CONFIGURATION_CHANGE, "cpg confchg event", order=("group", "members", "joined", "left"))
class ConfigurationChange(NamedTuple):
    """Processes joined or left a group. ``members`` is the list after the change, without reasons."""

    group: GroupName
    members: Addresses
    left: Addresses
    joined: Addresses

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(self)

    @classmethod
    def decode(cls, message: Buffer) -> "ConfigurationChange":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(RESPONSE, Response.DELIVER, "cpg deliver event", order=("group", "data", "nodeid", "pid"))
class Deliver(NamedTuple):
    """A group message, delivered in total order."""

    group: GroupName
    nodeid: U32
    pid: U32
    data: Data

    @property
    def transitional(self) -> bool:
        """Whether this is a safe message that was delivered during a ring change, so that some of the old nodes may lack it."""
        return isinstance(self, TransitionalDeliver)

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(Deliver(*self))

    @classmethod
    def decode(cls, message: Buffer) -> "Deliver":
        """Parse an IPC message. Raises MessageError."""
        return decode(Deliver, message)


class TransitionalDeliver(Deliver):
    """A Deliver with ``transitional`` set.

    It is a subclass rather than a field, so that a Deliver still unpacks to four values.
    """

    __slots__ = ()


@message(RESPONSE, Response.TOTEM_CONFIGURATION, "cpg totem confchg event", size=48)
class TotemConfiguration(NamedTuple):
    """The id and nodes of the ring that orders all later messages."""

    ring_nodeid: U32
    ring_sequence: U64
    members: PackedWords

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(self)

    @classmethod
    def decode(cls, message: Buffer) -> "TotemConfiguration":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(
    RESPONSE, Response.PARTIAL_DELIVER, "cpg partial deliver event", order=("group", "total", "data", "nodeid", "pid", "fragment")
)
class PartialDeliver(NamedTuple):
    """One fragment of a message of ``total`` bytes; ``fragment`` is a Fragment."""

    group: GroupName
    nodeid: U32
    pid: U32
    total: U32
    fragment: U32
    data: Data


WireEvent = ConfigurationChange | Deliver | TotemConfiguration | PartialDeliver


def decode_event(octets: Buffer) -> WireEvent:
    """Decode an event. Raises MessageError if its id is unknown or it is truncated."""
    event: WireEvent = decode_event_of((ConfigurationChange, Deliver, TotemConfiguration, PartialDeliver), octets)
    return event
