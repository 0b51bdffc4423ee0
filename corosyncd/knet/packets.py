"""knet packet formats, fragmentation and size calculations for the path MTU.

Source: docs/protocol/knet.md §1 and §4.1.
"""

from __future__ import annotations

from enum import IntEnum
from struct import Struct
from typing import Final, NamedTuple

from corosyncd.wire_layout import Layout

VERSION: Final = 1
LARGEST_MESSAGE: Final = 65536
HEADER_SIZE: Final = 26
"""The header size that libknet assumes in MTU calculations. It is the size of a ping; a data header is shorter."""
UDP_HEADER: Final = 8
SMALLEST_PACKET: Final = 7
"""Minimum length of a knet packet in bytes."""
LARGEST_PACKET: Final = 65535
"""Maximum size of an IP packet in bytes."""
SMALLEST_PATH: Final = 576 - 40 - 28
"""The UDP payload that every path is assumed to carry. libknet allows for IPv6 and SCTP headers."""

COMMON_LAYOUT: Final = Layout(("version", "B"), ("type", "B"), ("host", "H"))
DATA_LAYOUT: Final = Layout(
    *COMMON_LAYOUT.fields,
    ("padding", "2x"),
    ("sequence", "H"),
    ("compression", "B"),
    ("reserved", "x"),
    ("to_all", "B"),
    ("fragments", "B"),
    ("fragment", "B"),
    ("channel", "b"),
)
CONTROL_LAYOUT: Final = Layout(*COMMON_LAYOUT.fields, ("padding", "2x"), ("link", "B"))
"""The start of every ping, path MTU probe and reply."""

COMMON: Final = COMMON_LAYOUT.big
DATA: Final = DATA_LAYOUT.big
VERSION_AT: Final[int] = COMMON_LAYOUT.offsets["version"]
_TYPE_AT: Final[int] = COMMON_LAYOUT.offsets["type"]
_HOST_AT: Final[int] = COMMON_LAYOUT.offsets["host"]
LINK_AT: Final[int] = CONTROL_LAYOUT.offsets["link"]
_SEQUENCE_AT: Final[int] = DATA_LAYOUT.offsets["sequence"]
_COMPRESSION_AT: Final[int] = DATA_LAYOUT.offsets["compression"]
_FRAGMENTS_AT: Final[int] = DATA_LAYOUT.offsets["fragments"]
_CHANNEL_AT: Final[int] = DATA_LAYOUT.offsets["channel"]
NUMBER_AT: Final[int] = DATA_LAYOUT.offsets["fragment"]
"""Offset of the fragment number. The bytes before it are identical in all fragments of a message."""
PAYLOAD_AT: Final[int] = DATA.size
_NUMBERED: Final = [bytes((number, 0)) for number in range(256)]
"""The rest of a fragment's header: its number, and channel 0."""
PING: Final = Layout(*CONTROL_LAYOUT.fields, ("time", "16s"), ("sequence", "H"), ("timed", "B")).big
PMTUD: Final = Layout(*CONTROL_LAYOUT.fields, ("size", "2s")).big
"""A path MTU probe or its reply. ``size`` is the size of the IP packet, in the byte order of the node that probes."""
TIME: Final = Struct("=qq")
"""A ping's timestamp in seconds and nanoseconds. Only the node that sent the ping interprets it."""


class PacketType(IntEnum):
    """The second byte of every packet."""

    DATA = 0x00
    PING = 0x81
    PONG = 0x82
    PMTUD = 0x83
    PMTUD_REPLY = 0x84


class Overhead(NamedTuple):
    """The bytes that encryption adds to a packet."""

    salt: int = 0
    digest: int = 0
    block: int = 0
    """The cipher's block size; 0 without a cipher."""

    def largest_payload(self, datagram: int) -> int:
        """Return the largest fragment payload that fits into ``datagram`` bytes."""
        plain = datagram - self.salt - self.digest
        if self.block:
            plain -= plain % self.block + 1  # The padding has at least one byte.
        return plain - HEADER_SIZE

    def datagram(self, plain: int) -> int:
        """Return the sealed length of a packet of ``plain`` bytes."""
        if self.block:
            plain += self.block - plain % self.block
        return plain + self.salt + self.digest


# ``read_common`` and ``read_data`` index single bytes, which a compiled build does without allocating objects.
def read_common(packet: bytes) -> tuple[int, int]:
    """Return a packet's type and source node id."""
    return packet[_TYPE_AT], packet[_HOST_AT] << 8 | packet[_HOST_AT + 1]


def read_data(packet: bytes) -> tuple[int, int, int, int]:
    """Return a data packet's sequence number, compression algorithm, fragment count and channel."""
    sequence = packet[_SEQUENCE_AT] << 8 | packet[_SEQUENCE_AT + 1]
    return sequence, packet[_COMPRESSION_AT], packet[_FRAGMENTS_AT], packet[_CHANNEL_AT]


def fragments(message: bytes, sequence: int, host: int, *, payload: int, to_all: bool, compression: int = 0) -> list[bytes]:
    """Split a message into data packets of at most ``payload`` message bytes each."""
    size = len(message)
    if size <= payload:
        return [DATA.pack(VERSION, PacketType.DATA, host, sequence, compression, to_all, 1, 0, 0) + message]
    count = -(-size // payload)
    head = DATA.pack(VERSION, PacketType.DATA, host, sequence, compression, to_all, count, 0, 0)[:NUMBER_AT]
    return [head + _NUMBERED[index + 1] + message[index * payload : (index + 1) * payload] for index in range(count)]
