"""Definitions common to all service messages on the ring: the 16-byte header and the limits on names.

The layouts are in docs/protocol/services.md §1.1. Integers are little-endian, as upstream writes them on x86-64, and every field
is aligned to eight bytes. Padding is written as zeros and never read, because upstream leaves it uninitialised.
"""

from __future__ import annotations

import struct
from typing import Final

from coroipc import layouts
from coroipc.errors import MessageError
from coroipc.layouts import M
from corosyncd.wire_layout import Layout

MESSAGE: Final = "<i4xi4x"
"""Header of a ring message: id (service << 16 | function), size of the whole message."""
HEADER: Final = struct.Struct(MESSAGE)
HEADER_SIZE: Final[int] = HEADER.size
_pack_header: Final = HEADER.pack
MESSAGE_ID: Final = Layout(("function", "H"), ("service", "H"))
"""The two halves of the id that starts the header."""

CPG_NAME_MAX: Final = 128
"""Maximum length of a closed process group's name, in bytes."""

NAME_MAX: Final = 256
"""Maximum length of any other name, in bytes."""


def header(service: int, function: int, size: int) -> bytes:
    """Return the header of a ring message. ``size`` includes the header."""
    return _pack_header(service << 16 | function, size)


def decode(kind: type[M], message: bytes) -> M:
    """Decode a ring message that is declared with ``coroipc.layouts`` and the header ``MESSAGE``.

    Raises struct.error if the message is too short; field converters may raise their own errors.
    """
    try:
        return layouts.decode(kind, message)
    except MessageError as error:
        raise struct.error(str(error)) from error
