"""Declarative layouts of the messages between a client library and its engine.

A message is a NamedTuple. Each field's annotation gives its encoding, and the fields follow the order of the C structure:

    @message(REQUEST, Request.JOIN, "cpg_join")
    class JoinRequest(NamedTuple):
        group: GroupName
        pid: U32

``encode`` and ``decode`` convert between such tuples and bytes. The client packages declare the messages, and the engines share
those declarations. Modules that declare messages avoid ``from __future__ import annotations``, which would make Python compile
every field's annotation at each start.

Source: docs/protocol/client-api.md §1.1 (headers, alignment, the trailing padding of messages that end in a list).
"""

import functools
import reprlib
import struct
import sys
from collections.abc import Callable
from typing import Annotated, Any, Final, NamedTuple, TypeVar, cast, get_args, get_type_hints

from coroipc.cpu import REFUSAL
from coroipc.errors import MessageError, Status
from coroipc.messages import response

if sys.byteorder != "little":  # Even the handshake would fail on a big-endian host, so report the reason at import time.
    raise ImportError(REFUSAL)

M = TypeVar("M", bound=tuple[Any, ...])
Buffer = bytes | bytearray | memoryview

REQUEST: Final = "=i4xi4x"
"""Header of a request: id, size (16 bytes)."""
RESPONSE: Final = "=i4xi4xi4x"
"""Header of a response or an event: id, size, status (24 bytes)."""


class Field(NamedTuple):
    """A fixed-size field: a number, or a value that ``pack`` and ``unpack`` convert to and from struct items."""

    format: str
    pack: Callable[[Any], tuple[Any, ...]] | None = None
    unpack: Callable[..., Any] | None = None


class ListField(NamedTuple):
    """A list that follows the fixed part of a message. Its length is stored in the fixed part."""

    number: Field
    element_size: int
    """The size of one element in bytes."""
    pack: Callable[[Any], bytes]
    unpack: Callable[[bytes], Any]


def number_of_elements(form: str) -> Field:
    """Return the length field for a ListField."""
    return Field(form, lambda value: (len(value),), int)


def records(kind: type[tuple[Any, ...]], form: str) -> ListField:
    """Return a field for a list of structures, each a NamedTuple of numbers."""
    item = struct.Struct(form)
    make: Callable[..., Any] = kind
    return ListField(
        number_of_elements("I4x"),
        item.size,
        lambda values: b"".join(item.pack(*value) for value in values),
        lambda data: tuple(make(*fields) for fields in item.iter_unpack(data)),
    )


def encode_text(text: str) -> bytes:
    """Encode text as UTF-8, restoring any bytes that could not be decoded."""
    return text.encode("utf-8", "surrogateescape")


def decode_text(field: bytes) -> str:
    """Decode a fixed-size C character array up to its first NUL."""
    return field.split(b"\0", 1)[0].decode("utf-8", "surrogateescape")


def pack_words(words: tuple[int, ...]) -> bytes:
    return struct.pack(f"={len(words)}I", *words)


def unpack_words(data: bytes) -> tuple[int, ...]:
    return struct.unpack(f"={len(data) // 4}I", data)


def _flag(form: str) -> Field:
    return Field(form, lambda value: (int(value),), bool)


_UNCOUNTED: Final = Field("", lambda value: (), lambda: None)

# Corosync's own integer types are aligned to 8 bytes. The packed variants occur in plain C structures.
U8 = Annotated[int, Field("B7x")]
U32 = Annotated[int, Field("I4x")]
I32 = Annotated[int, Field("i4x")]
U64 = Annotated[int, Field("Q")]
PackedU8 = Annotated[int, Field("B")]
PackedU32 = Annotated[int, Field("I")]
Flag = Annotated[bool, _flag("I4x")]
PackedFlag = Annotated[bool, _flag("B")]
Data = Annotated[bytes, ListField(number_of_elements("I4x"), 1, bytes, bytes)]
Words = Annotated[tuple[int, ...], ListField(number_of_elements("I4x"), 4, pack_words, unpack_words)]
PackedWords = Annotated[tuple[int, ...], ListField(number_of_elements("I"), 4, pack_words, unpack_words)]
"""32-bit words that follow their count without padding."""
Rest = Annotated[bytes, ListField(_UNCOUNTED, 1, bytes, bytes)]
"""The remainder of the message."""


class Declaration(NamedTuple):
    """The arguments of ``message``."""

    header: str
    identifier: int
    function: str
    size: int
    order: tuple[str, ...]


DECLARATIONS: Final[dict[type[Any], Declaration]] = {}
"""Every declared message."""


def message(
    header: str, identifier: int, function: str, *, size: int = 0, order: tuple[str, ...] = ()
) -> Callable[[type[M]], type[M]]:
    """Declare a NamedTuple as a message, given its ``header`` (REQUEST or RESPONSE), its id and its C function.

    ``size`` is the size of the C structure, if that exceeds the header and the fields. ``order`` lists the fields of the fixed
    part in wire order, if that differs from the class. Lists always follow the fixed part in class order.
    """

    def declare(kind: type[M]) -> type[M]:
        DECLARATIONS[kind] = Declaration(header, int(identifier), function, size, order)
        return kind

    return declare


class Layout:
    """The binary layout of one message type."""

    def __init__(self, kind: type[Any]) -> None:
        """Compute the layout. ``layout`` calls this when a message type is first used."""
        declared = DECLARATIONS[kind]
        hints = get_type_hints(kind, include_extras=True)
        fields = [get_args(hints[name])[1] for name in kind._fields]
        self._lists: list[tuple[int, ListField]] = [each for each in enumerate(fields) if type(each[1]) is ListField]
        self._fixed: list[tuple[int, Field, int]] = []
        """For each field of the fixed part, in wire order: its index in the class, its Field, and its number of struct items."""
        for name in declared.order or kind._fields:
            index = kind._fields.index(name)
            field = fields[index].number if type(fields[index]) is ListField else fields[index]
            self._fixed.append((index, field, _count_items(field.format)))
        self.identifier = declared.identifier
        self.function = declared.function
        self.head = struct.Struct(declared.header + "".join(field.format for _, field, _ in self._fixed))
        """The header and the fixed part."""
        self.size = declared.size or self.head.size
        """The size of the C structure. If a list starts inside the structure's trailing padding, the padding follows the list."""
        self._padding = bytes(self.size - self.head.size)
        self._kind = kind
        self._has_status = declared.header == RESPONSE

    def encode(self, status: int, values: tuple[Any, ...]) -> bytes:
        """Encode a message. ``status`` is ignored for requests."""
        items: list[Any] = [self.identifier, 0, status] if self._has_status else [self.identifier, 0]
        for index, field, _ in self._fixed:
            pack = field.pack
            if pack is None:
                items.append(values[index])
            else:
                items += pack(values[index])
        lists = b"".join([listed.pack(values[index]) for index, listed in self._lists])
        items[1] = self.size + len(lists)
        return self.head.pack(*items) + lists + self._padding

    def decode(self, octets: Buffer) -> Any:
        """Decode a message. Raises MessageError if it is too short; field converters may raise their own errors."""
        if len(octets) < self.head.size:
            raise self._too_short(octets, self.head.size)
        items = self.head.unpack_from(octets)
        values: list[Any] = [None] * len(self._fixed)
        start = 3 if self._has_status else 2
        for index, field, count in self._fixed:
            unpack = field.unpack
            values[index] = items[start] if unpack is None else unpack(*items[start : start + count])
            start += count
        return self._kind(*(self._take_lists(octets, values) if self._lists else values))

    def _take_lists(self, octets: Buffer, values: list[Any]) -> list[Any]:
        """Replace each list length in ``values`` with the decoded list."""
        end = self.head.size
        for index, field in self._lists:
            start = end
            end = len(octets) if values[index] is None else start + values[index] * field.element_size
            if end > len(octets):
                raise self._too_short(octets, end)
            values[index] = field.unpack(bytes(octets[start:end]))
        return values

    def _too_short(self, octets: Buffer, needed: int) -> MessageError:
        return MessageError(f"{self.function}: a message of {len(octets)} bytes, expected at least {needed}")


def _count_items(form: str) -> int:
    return len(struct.unpack(f"={form}", bytes(struct.calcsize(f"={form}"))))


layout: Final = functools.cache(Layout)
"""Returns the cached Layout of a message class."""


def encode(values: tuple[Any, ...], status: int = Status.OK) -> bytes:
    """Encode a message. ``status`` applies to responses and events.

    Raises struct.error for a number out of range; field converters may raise their own errors. Both indicate a bad argument from
    the caller, never from a peer.
    """
    return layout(type(values)).encode(status, values)


def decode(kind: type[M], octets: Buffer) -> M:
    """Decode a peer's message as ``kind``. Raises MessageError; field converters may raise their own errors."""
    return cast(M, layout(kind).decode(octets))


def decode_event_of(kinds: tuple[type[tuple[Any, ...]], ...], octets: Buffer) -> Any:
    """Decode an event as whichever of ``kinds`` matches its id. Raises MessageError if it is malformed or none matches."""
    identifier = int.from_bytes(octets[:4], "little", signed=True)
    for kind in kinds:
        if layout(kind).identifier == identifier:
            return layout(kind).decode(octets)
    raise MessageError(f"an event with the unknown id {identifier}, expected {' or '.join(kind.__name__ for kind in kinds)}")


def status_response(identifier: int, status: int = Status.OK) -> bytes:
    """Encode a header-only response. A response with id 0 is a generic error, which can replace any other response."""
    return response(identifier, status)


def describe(request: tuple[Any, ...]) -> str:
    """Format a request as a call of its C function, for error messages."""
    return f"{layout(type(request)).function}({', '.join(map(reprlib.repr, request))})"
