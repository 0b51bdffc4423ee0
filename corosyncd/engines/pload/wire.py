"""The ring messages of the pload service. Layouts: docs/protocol/services.md §6.6."""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

from coroipc.layouts import PackedU32, message
from corosyncd.engines.wire import HEADER_SIZE, MESSAGE, header

SERVICE_ID: Final = 4
SIZE_MAXIMUM: Final = 1024 * 1024
"""The maximum size of a test message in bytes."""


class Function(IntEnum):
    """Ring message functions."""

    START = 0
    MCAST = 1


@message(MESSAGE, SERVICE_ID << 16 | Function.START, "pload START")
class Start(NamedTuple):
    """Start the test: every node sends ``messages`` messages of ``size`` bytes."""

    messages: PackedU32
    size: PackedU32


def load_message(size: int) -> bytes:
    """Build a test message of ``size`` bytes (at least a header). As in Corosync, its size field is one header too large."""
    return header(SERVICE_ID, Function.MCAST, HEADER_SIZE + size) + bytes(max(0, size - HEADER_SIZE))
