"""What service messages on the ring have in common: the 16-byte header, and the limits of names.

Layouts: docs/protocol/services.md §1.1. Integers are little endian, as every upstream daemon on x86-64 writes them; every field
sits on a slot of eight bytes. Padding is written as zeros and never read: upstream daemons leave garbage there.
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
"""Bytes of the name of a closed process group."""

NAME_MAX: Final = 256
"""Bytes of any other name."""


def header(service: int, function: int, size: int) -> bytes:
    """The header of a ring message whose whole length, header included, is ``size``."""
    return _pack_header(service << 16 | function, size)


def decode(kind: type[M], message: bytes) -> M:
    """A ring message that is declared as in ``coroipc.layouts``, with ``MESSAGE`` for its header.

    Raises struct.error for one that is too short, and what the fields' own rules say.
    """
    try:
        return layouts.decode(kind, message)
    except MessageError as error:
        raise struct.error(str(error)) from error
