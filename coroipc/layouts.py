"""Messages between a client library and its engine, declared field by field.

A message is a NamedTuple. The annotation of a field says how it travels; the order is that of the C structure:

    @message(REQUEST, Request.JOIN, "cpg_join")
    class JoinRequest(NamedTuple):
        group: GroupName
        pid: U32

``encode`` and ``decode`` do the rest. The client packages declare their messages so, and the engines use the same declarations.
Such a module does without ``from __future__ import annotations``, which would have Python compile each field at every start.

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

if sys.byteorder != "little":  # Not even the handshake would get through, so there is no later chance to explain.
    raise ImportError(REFUSAL)

M = TypeVar("M", bound=tuple[Any, ...])
Buffer = bytes | bytearray | memoryview

REQUEST: Final = "=i4xi4x"
"""Header of a request: id, size (16 bytes)."""
RESPONSE: Final = "=i4xi4xi4x"
"""Header of a response or an event: id, size, status (24 bytes)."""


class Field(NamedTuple):
    """A value in the fixed part of a message: a number, or whatever ``pack`` turns into struct items and ``unpack`` back."""

    format: str
    pack: Callable[[Any], tuple[Any, ...]] | None = None
    unpack: Callable[..., Any] | None = None


class ListField(NamedTuple):
    """A list behind the fixed part, which holds the number of its elements."""

    number: Field
    element_size: int
    """Bytes."""
    pack: Callable[[Any], bytes]
    unpack: Callable[[bytes], Any]


def number_of_elements(form: str) -> Field:
    """The number that goes with a ListField."""
    return Field(form, lambda value: (len(value),), int)


def records(kind: type[tuple[Any, ...]], form: str) -> ListField:
    """A list of structures, each a NamedTuple of numbers."""
    item = struct.Struct(form)
    make: Callable[..., Any] = kind
    return ListField(
        number_of_elements("I4x"),
        item.size,
        lambda values: b"".join(item.pack(*value) for value in values),
        lambda data: tuple(make(*fields) for fields in item.iter_unpack(data)),
    )


def encode_text(text: str) -> bytes:
    """UTF-8; bytes that could not be decoded become what they were."""
    return text.encode("utf-8", "surrogateescape")


def decode_text(field: bytes) -> str:
    """What a C reader sees in a fixed character array: everything before the first NUL."""
    return field.split(b"\0", 1)[0].decode("utf-8", "surrogateescape")


def pack_words(words: tuple[int, ...]) -> bytes:
    return struct.pack(f"={len(words)}I", *words)


def unpack_words(data: bytes) -> tuple[int, ...]:
    return struct.unpack(f"={len(data) // 4}I", data)


def _flag(form: str) -> Field:
    return Field(form, lambda value: (int(value),), bool)


_UNCOUNTED: Final = Field("", lambda value: (), lambda: None)

# Corosync's own integer types are aligned to 8 bytes; the packed ones stand in plain C structures.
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
"""Words that begin right behind their number."""
Rest = Annotated[bytes, ListField(_UNCOUNTED, 1, bytes, bytes)]
"""Everything that is left of the message."""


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
    """Declare a NamedTuple as a message: its ``header`` (REQUEST or RESPONSE), its id, and the C function that it belongs to.

    ``size`` is the C structure's, where that is more than the header and the fields. ``order`` names the fields as they follow
    one another in the fixed part, where the class has another order; lists stand behind it as the class has them.
    """

    def declare(kind: type[M]) -> type[M]:
        DECLARATIONS[kind] = Declaration(header, int(identifier), function, size, order)
        return kind

    return declare


class Layout:
    """Where the fields of one kind of message lie."""

    def __init__(self, kind: type[Any]) -> None:
        """``layout`` builds one at the first use of a message."""
        declared = DECLARATIONS[kind]
        hints = get_type_hints(kind, include_extras=True)
        fields = [get_args(hints[name])[1] for name in kind._fields]
        self._lists: list[tuple[int, ListField]] = [each for each in enumerate(fields) if type(each[1]) is ListField]
        self._fixed: list[tuple[int, Field, int]] = []
        """In the order of the fixed part: the field's place in the class, and how many items struct makes of it."""
        for name in declared.order or kind._fields:
            index = kind._fields.index(name)
            field = fields[index].number if type(fields[index]) is ListField else fields[index]
            self._fixed.append((index, field, _count_items(field.format)))
        self.identifier = declared.identifier
        self.function = declared.function
        self.head = struct.Struct(declared.header + "".join(field.format for _, field, _ in self._fixed))
        """The header and the fixed part."""
        self.size = declared.size or self.head.size
        """The C structure's. Where a list begins before its end, as many unused bytes follow the list."""
        self._padding = bytes(self.size - self.head.size)
        self._kind = kind
        self._has_status = declared.header == RESPONSE

    def encode(self, status: int, values: tuple[Any, ...]) -> bytes:
        """The bytes of a message; a request has no status."""
        items: list[Any] = [self.identifier, 0, status] if self._has_status else [self.identifier, 0]
        for index, field, _ in self._fixed:
            pack = field.pack
            if pack is None:
                items.append(values[index])
            else:
                items += pack(values[index])
        behind = b"".join([listed.pack(values[index]) for index, listed in self._lists])
        items[1] = self.size + len(behind)
        return self.head.pack(*items) + behind + self._padding

    def decode(self, octets: Buffer) -> Any:
        """Raises MessageError where the message is too short, and what the fields' own rules say."""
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
        """Put the lists behind the fixed part in the place of their numbers of elements."""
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
"""The Layout of a message's class."""


def encode(values: tuple[Any, ...], status: int = Status.OK) -> bytes:
    """The bytes of a message; responses and events have a ``status``.

    Raises struct.error for a number out of range and what the fields' own rules say: the caller's values, never a peer's.
    """
    return layout(type(values)).encode(status, values)


def decode(kind: type[M], octets: Buffer) -> M:
    """The message of this kind that a peer has sent. Raises MessageError, and what the fields' own rules say."""
    return cast(M, layout(kind).decode(octets))


def decode_event_of(kinds: tuple[type[tuple[Any, ...]], ...], octets: Buffer) -> Any:
    """The event that a peer has sent, one of these kinds. Raises MessageError for another id, too."""
    identifier = int.from_bytes(octets[:4], "little", signed=True)
    for kind in kinds:
        if layout(kind).identifier == identifier:
            return layout(kind).decode(octets)
    raise MessageError(f"an event with the unknown id {identifier}, expected {' or '.join(kind.__name__ for kind in kinds)}")


def status_response(identifier: int, status: int = Status.OK) -> bytes:
    """A response that is only a header; with id 0, the generic error that may come instead of any response."""
    return response(identifier, status)


def describe(request: tuple[Any, ...]) -> str:
    """A request as the call of its C function, for the text of an error."""
    return f"{layout(type(request)).function}({', '.join(map(reprlib.repr, request))})"
