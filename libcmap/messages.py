"""The cmap library's messages, both directions.

Source: cmap_overview(8), docs/protocol/client-api.md §2.1 to §2.3 and §11.
"""

import struct
from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from coroipc.errors import InvalidParameter, NameTooLong, Status
from coroipc.layouts import (
    I32,
    REQUEST,
    RESPONSE,
    U8,
    U64,
    Buffer,
    Field,
    ListField,
    Rest,
    decode,
    decode_event_of,
    decode_text,
    encode,
    encode_text,
    message,
    number_of_elements,
)
from coroipc.map_values import Track as Track

KEY_LIMIT: Final = 255
"""Longest key name (CMAP_KEYNAME_MAXLEN)."""


class Request(IntEnum):
    """Request ids."""

    SET = 0
    DELETE = 1
    GET = 2
    ADJUST = 3
    ITERATION_INITIALIZE = 4
    ITERATION_NEXT = 5
    ITERATION_FINALIZE = 6
    TRACK_ADD = 7
    TRACK_DELETE = 8
    SET_CURRENT_MAP = 9


class Response(IntEnum):
    """Response and event ids."""

    SET = 0
    DELETE = 1
    GET = 2
    ADJUST = 3
    ITERATION_INITIALIZE = 4
    ITERATION_NEXT = 5
    ITERATION_FINALIZE = 6
    TRACK_ADD = 7
    TRACK_DELETE = 8
    NOTIFY = 9
    SET_CURRENT_MAP = 10


RESPONSE_IDS: Final[dict[int, int]] = {request: Response[request.name] for request in Request}
"""The response id that answers each request."""


class Map(IntEnum):
    """The map that a connection accesses."""

    ICMAP = 0
    STATS = 1


def _pack_key(key: str) -> tuple[int, bytes]:
    text = encode_text(key)
    if len(text) > KEY_LIMIT or b"\0" in text:
        raise NameTooLong(f"cmap key {key!r}")
    return len(text), text


def _checked_step(step: int) -> int:
    if not -(1 << 31) <= step < 1 << 31:
        raise InvalidParameter(f"cmap_adjust_int: step {step}")
    return step


Key = Annotated[str, Field("H6x256s", _pack_key, lambda length, text: decode_text(text))]
"""A key name: it ends with its NUL, whatever the length says."""
Prefix = Annotated[str, Field("H6x256s", _pack_key, lambda length, text: decode_text(text) if length else "")]
"""A key name or the beginning of one; empty where the length is 0."""
Step = Annotated[int, Field("i4x", lambda step: (_checked_step(step),))]
Value = Annotated[bytes, ListField(number_of_elements("Q"), 1, bytes, bytes)]


@message(REQUEST, Request.SET, "cmap_set", order=("key", "value", "kind"))
class SetRequest(NamedTuple):
    """Store a value: ``kind`` is a value type, ``value`` its bytes (a string's without NUL)."""

    key: Key
    kind: U8
    value: Value


@message(REQUEST, Request.DELETE, "cmap_delete")
class DeleteRequest(NamedTuple):
    """Remove a key."""

    key: Key


@message(REQUEST, Request.GET, "cmap_get")
class GetRequest(NamedTuple):
    """Ask for a value: ``room`` is the caller's buffer in bytes; 0 asks for type and length only."""

    key: Key
    room: U64


@message(RESPONSE, Response.GET, "cmap_get", order=("length", "kind", "value"))
class GetResponse(NamedTuple):
    """A value of ``length`` bytes. On success ``value`` is as long as the caller's buffer, filled up with zeros."""

    kind: U8 = 0
    length: U64 = 0
    value: Rest = b""


@message(REQUEST, Request.ADJUST, "cmap_adjust_int")
class AdjustRequest(NamedTuple):
    """Add ``step`` to a number."""

    key: Key
    step: Step


@message(REQUEST, Request.ITERATION_INITIALIZE, "cmap_iter_init")
class IterationRequest(NamedTuple):
    """Open an iteration; an empty prefix is every key."""

    prefix: Prefix


@message(RESPONSE, Response.ITERATION_INITIALIZE, "cmap_iter_init")
class IterationResponse(NamedTuple):
    """The handle that the next two requests name."""

    handle: U64 = 0


@message(REQUEST, Request.ITERATION_NEXT, "cmap_iter_next")
class IterationNextRequest(NamedTuple):
    """Ask for the next key of an iteration."""

    handle: U64


@message(RESPONSE, Response.ITERATION_NEXT, "cmap_iter_next")
class IterationNextResponse(NamedTuple):
    """A key, its value's length and type."""

    key: Key = ""
    length: U64 = 0
    kind: U8 = 0

    def encode(self, status: int = Status.OK) -> bytes:
        """Return the IPC message."""
        return encode(self, status)

    @classmethod
    def decode(cls, message: Buffer) -> "IterationNextResponse":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(REQUEST, Request.ITERATION_FINALIZE, "cmap_iter_finalize")
class IterationFinalizeRequest(NamedTuple):
    """Free an iteration."""

    handle: U64


@message(REQUEST, Request.TRACK_ADD, "cmap_track_add")
class TrackAddRequest(NamedTuple):
    """Open a tracker: ``kind`` is Track bits, ``instance`` the client's own handle, echoed in each notification."""

    key: Prefix
    kind: I32
    instance: U64


@message(RESPONSE, Response.TRACK_ADD, "cmap_track_add")
class TrackAddResponse(NamedTuple):
    """The daemon's handle, which ends the tracker."""

    handle: U64 = 0


@message(REQUEST, Request.TRACK_DELETE, "cmap_track_delete")
class TrackDeleteRequest(NamedTuple):
    """End a tracker."""

    handle: U64


@message(RESPONSE, Response.TRACK_DELETE, "cmap_track_delete")
class TrackDeleteResponse(NamedTuple):
    """The client's own handle of the ended tracker."""

    instance: U64 = 0


@message(REQUEST, Request.SET_CURRENT_MAP, "cmap_initialize_map")
class SetCurrentMapRequest(NamedTuple):
    """Choose the map that the connection looks at, a Map."""

    map_id: I32


@message(
    RESPONSE,
    Response.NOTIFY,
    "cmap notification",
    order=("instance", "key", "event", "new_kind", "old_kind", "new_value", "old_value"),
)
class Notification(NamedTuple):
    """One change of a key. ``event`` is Track.ADD, DELETE or MODIFY; a missing side has type 0 and no bytes."""

    instance: U64
    key: Key
    event: I32
    new_kind: U8
    new_value: Value
    old_kind: U8
    old_value: Value


_HANDLE: Final = struct.Struct("=Q")
_INSTANCE: Final = struct.calcsize(RESPONSE)
"""Where an encoded notification has its tracker's handle."""


def readdressed(notification: bytes, instance: int) -> bytes:
    """The same encoded notification for another tracker: much cheaper than to encode it again."""
    return b"".join((notification[:_INSTANCE], _HANDLE.pack(instance), memoryview(notification)[_INSTANCE + _HANDLE.size :]))


def decode_event(octets: Buffer) -> Notification:
    """One event of the event ring; MessageError where the id is unknown or the message short."""
    event: Notification = decode_event_of((Notification,), octets)
    return event
