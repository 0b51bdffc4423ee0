"""The IPC requests, responses and events of the cmap service.

Source: cmap_overview(8), docs/protocol/client-api.md §2.1 to §2.3 and §11.
"""

import struct
from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from coroipc.errors import InvalidParameter, MessageError, NameTooLong, Status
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
"""The response id for each request id."""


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
"""A key name. It is NUL-terminated, and the length field is ignored."""
Prefix = Annotated[str, Field("H6x256s", _pack_key, lambda length, text: decode_text(text) if length else "")]
"""A key name or prefix. It is empty if the length field is 0."""
Step = Annotated[int, Field("i4x", lambda step: (_checked_step(step),))]
Value = Annotated[bytes, ListField(number_of_elements("Q"), 1, bytes, bytes)]


@message(REQUEST, Request.SET, "cmap_set", order=("key", "value", "kind"))
class SetRequest(NamedTuple):
    """Set a key. ``kind`` is a ValueType, and ``value`` the encoded value (without a NUL for strings)."""

    key: Key
    kind: U8
    value: Value


@message(REQUEST, Request.DELETE, "cmap_delete")
class DeleteRequest(NamedTuple):
    """Remove a key."""

    key: Key


@message(REQUEST, Request.GET, "cmap_get")
class GetRequest(NamedTuple):
    """Request a value. ``room`` is the caller's buffer size in bytes; 0 requests only the type and length."""

    key: Key
    room: U64


@message(RESPONSE, Response.GET, "cmap_get", order=("length", "kind", "value"))
class GetResponse(NamedTuple):
    """A value of ``length`` bytes. On success, ``value`` is zero-padded to the caller's buffer size."""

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
    """Open an iteration. An empty prefix matches every key."""

    prefix: Prefix


@message(RESPONSE, Response.ITERATION_INITIALIZE, "cmap_iter_init")
class IterationResponse(NamedTuple):
    """The handle of the new iteration."""

    handle: U64 = 0


@message(REQUEST, Request.ITERATION_NEXT, "cmap_iter_next")
class IterationNextRequest(NamedTuple):
    """Request an iteration's next key."""

    handle: U64


@message(RESPONSE, Response.ITERATION_NEXT, "cmap_iter_next")
class IterationNextResponse(NamedTuple):
    """A key, with the length and type of its value."""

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


@message(REQUEST, Request.ITERATION_NEXT, "cmap_iter_next")
class BatchRequest(NamedTuple):
    """An IterationNextRequest that may be followed by ``room``: a u64 that asks for up to that many bytes of rows."""

    handle: U64
    room: Rest = b""


@message(RESPONSE, Response.ITERATION_NEXT, "cmap_iter_next")
class BatchResponse(NamedTuple):
    """An IterationNextResponse, or an empty one that is followed by ``rows``."""

    key: Key = ""
    length: U64 = 0
    kind: U8 = 0
    rows: Rest = b""


BATCH_BYTES: Final = 12_000
"""The size limit for the rows of a BatchResponse. It then fits the smallest buffer that libqb or ``coroipc`` requests."""
ROW: Final = struct.Struct("=BBH")
"""The start of a row: the key's length, the value's type and the value's length. The key and the value follow."""
Row = tuple[str, int, bytes]
"""A key, with the type and the bytes of its value."""


def unpack_rows(data: bytes) -> list[Row]:
    """Decode the rows of a BatchResponse. Raises MessageError."""
    rows, end, head_size = [], 0, ROW.size
    while end + head_size <= len(data):
        key_length, kind, length = ROW.unpack_from(data, end)
        start = end + head_size + key_length
        end = start + length
        rows.append((data[start - key_length : start].decode("utf-8", "surrogateescape"), kind, data[start:end]))
    if end != len(data):
        raise MessageError(f"cmap_iter_next: the rows end at byte {end} of {len(data)}")
    return rows


@message(REQUEST, Request.ITERATION_FINALIZE, "cmap_iter_finalize")
class IterationFinalizeRequest(NamedTuple):
    """Free an iteration."""

    handle: U64


@message(REQUEST, Request.TRACK_ADD, "cmap_track_add")
class TrackAddRequest(NamedTuple):
    """Add a tracker. ``kind`` holds Track bits, and ``instance`` is the client's handle, which each notification echoes."""

    key: Prefix
    kind: I32
    instance: U64


@message(RESPONSE, Response.TRACK_ADD, "cmap_track_add")
class TrackAddResponse(NamedTuple):
    """The daemon's handle for the tracker, which is needed to delete it."""

    handle: U64 = 0


@message(REQUEST, Request.TRACK_DELETE, "cmap_track_delete")
class TrackDeleteRequest(NamedTuple):
    """Delete a tracker."""

    handle: U64


@message(RESPONSE, Response.TRACK_DELETE, "cmap_track_delete")
class TrackDeleteResponse(NamedTuple):
    """The client's handle for the deleted tracker."""

    instance: U64 = 0


@message(REQUEST, Request.SET_CURRENT_MAP, "cmap_initialize_map")
class SetCurrentMapRequest(NamedTuple):
    """Select the Map that the connection accesses."""

    map_id: I32


@message(
    RESPONSE,
    Response.NOTIFY,
    "cmap notification",
    order=("instance", "key", "event", "new_kind", "old_kind", "new_value", "old_value"),
)
class Notification(NamedTuple):
    """A change to a key. ``event`` is Track.ADD, DELETE or MODIFY. An absent old or new value is empty and has type 0."""

    instance: U64
    key: Key
    event: I32
    new_kind: U8
    new_value: Value
    old_kind: U8
    old_value: Value


_HANDLE: Final = struct.Struct("=Q")
_INSTANCE: Final = struct.calcsize(RESPONSE)
"""The offset of the tracker's handle in an encoded notification."""


def readdressed(notification: bytes, instance: int) -> bytes:
    """Return a copy of an encoded notification for another tracker. This is much cheaper than re-encoding it."""
    return b"".join((notification[:_INSTANCE], _HANDLE.pack(instance), memoryview(notification)[_INSTANCE + _HANDLE.size :]))


def decode_event(octets: Buffer) -> Notification:
    """Decode an event. Raises MessageError if its id is unknown or it is truncated."""
    event: Notification = decode_event_of((Notification,), octets)
    return event
