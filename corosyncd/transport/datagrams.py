"""What the transports have in common: socket options and kernel structures of UDP, sends in trains, and the counters.

Equal frames leave in one system call (UDP_SEGMENT) and arrive in one (UDP_GRO).
Source: udp(7), ip(7), docs/protocol/totem.md §5.2.
"""

from __future__ import annotations

import errno
import select
import socket
import struct
from contextlib import suppress
from time import monotonic
from typing import Final, NamedTuple

from corosyncd.totem.wire import HEADER, FrameType

SOL_UDP: Final = 17
UDP_SEGMENT: Final = 103
UDP_GRO: Final = 104
TRUNCATED: Final = int(socket.MSG_TRUNC)
"""As a plain number: the enumeration's own operators are Python code, which each datagram would run."""
IP_RECVERR: Final = 11
IP_FREEBIND: Final = 15
IPV6_FREEBIND: Final = 78
IPV6_RECVERR: Final = 25
SOCKET_PRIORITY: Final = 6
LARGEST_DATAGRAM: Final = 65_536
ETHERNET_SEGMENT: Final = 1472
"""Bytes of a datagram that fit an Ethernet packet behind the headers of IPv4 ..."""
ETHERNET_SEGMENT_IPV6: Final = 1452
"""... and of IPv6."""
LARGEST_TRAIN: Final = 64_000
"""Bytes in one UDP_SEGMENT send; the kernel's own limit is a little under 64 KiB."""
TRAIN_SEGMENTS: Final = 60
"""Segments in one UDP_SEGMENT send (the kernel takes 64)."""
RECEIVE_BATCH: Final = 64
"""Datagrams or trains read before the ring gets its turn."""
ERROR_BATCH: Final = 64
"""Entries of one socket's error queue read at a time."""

TOKEN_TYPE: Final[int] = FrameType.ORF_TOKEN.value
TYPE_OFFSET: Final[int] = HEADER.offsets["type"]
"""Where a frame of the ring has its type."""

SEGMENT_SIZE: Final = struct.Struct("=H")
GRO_SIZE: Final = struct.Struct("=i")
_EXTENDED_ERROR: Final = struct.Struct("=IBBBBII")
"""struct sock_extended_err: errno, origin, ICMP type and code, padding, info, data; the offender's address follows."""
_LOCAL_ORIGIN: Final = 1
_PORT_UNREACHABLE: Final = frozenset({(2, 3, 3), (3, 1, 4)})
"""(origin, type, code): from ICMP, and from ICMPv6."""
_OFFENDER: dict[int, tuple[int, int]] = {socket.AF_INET: (4, 8), socket.AF_INET6: (8, 24)}
"""Where the address begins and ends in the socket address of who sent the error."""
OFFLOAD_SUSPENSION: Final = 10.0
"""Seconds."""
NO_SEGMENTATION: Final = frozenset({errno.EINVAL, errno.EMSGSIZE, errno.EIO, errno.EOPNOTSUPP, errno.ENOPROTOOPT})


class BindError(Exception):
    """The node's own address or port cannot be had; the text is one line that names it."""


class SendError(NamedTuple):
    """Why a datagram of this host has not arrived."""

    target: str
    """The address that it was sent to; empty where the kernel does not know."""
    offender: bytes
    """The address of the host that says so, packed."""
    port_closed: bool
    number: int
    """The errno."""
    local: bool
    """Whether this host's own kernel says so."""
    information: int
    """With EMSGSIZE: the path's MTU."""


class Counters:
    """What the transport saw since the start, or since ``clear``; the names are those of the keys ``stats.net.*``."""

    def __init__(self) -> None:
        """All zero."""
        self.clear()

    def clear(self) -> None:
        """Begin at zero."""
        self.foreign_source = 0
        """Datagrams from addresses that the node list does not name (block_unlisted_ips)."""
        self.foreign_address = ""
        """The last of them."""
        self.truncated = 0
        self.send_refused = 0
        """Sends that the peer's host answered with "port unreachable"."""
        self.send_unreachable = 0
        """Sends that this host could not carry out."""
        self.unreachable_reason = ""
        """Why the last of them failed, in the kernel's words."""
        self.multicast_failures = 0
        """Consecutive multicasts that could not be sent, with the udp transport."""
        self.send_full = 0
        """Datagrams not sent because the socket's buffer was full: the ring asks for them again."""


class SegmentOffload:
    """Whether trains are sent with UDP_SEGMENT. Some drivers and hypervisors lose them without reporting an error."""

    def __init__(self) -> None:
        self.enabled = True
        """``totem.segment_offload``."""
        self._suspended_until = 0.0

    def suspend(self) -> None:
        """Retransmits are being lost: send single datagrams for a while."""
        self._suspended_until = monotonic() + OFFLOAD_SUSPENSION

    def trains(self, frames: list[bytes], largest_segment: int) -> list[tuple[int, list[bytes]]]:
        """As the function ``trains``, but only single datagrams while offload is off."""
        if self._suspended_until and monotonic() >= self._suspended_until:
            self._suspended_until = 0.0
        return trains(frames, largest_segment if self.enabled and not self._suspended_until else 0)


def trains(frames: list[bytes], largest_segment: int) -> list[tuple[int, list[bytes]]]:
    """Cut frames into sends: (segment size, frames), where all but the last frame have that size; 0 means a single datagram."""
    result: list[tuple[int, list[bytes]]] = []
    start = 0
    count = len(frames)
    while start < count:
        size = len(frames[start])
        end = start + 1
        if size <= largest_segment:
            most = min(TRAIN_SEGMENTS, LARGEST_TRAIN // size)
            while end < count and end - start < most and len(frames[end]) == size:
                end += 1
            if end < count and end - start < most and len(frames[end]) < size:
                end += 1
        result.append((size if end - start > 1 else 0, frames[start:end]))
        start = end
    return result


def ends_with_token(train: bytes, segment: int) -> bool:
    """Whether the last frame of a train is a token. Nearly always nothing follows it; the event loop announces what does."""
    last = (len(train) - 1) // segment * segment if segment else 0
    return last + TYPE_OFFSET < len(train) and train[last + TYPE_OFFSET] == TOKEN_TYPE


class Receiver:
    """Reads a socket. Datagrams of one size come as a train, where the kernel can do it; else they come one by one."""

    def __init__(self, sock: socket.socket, counters: Counters) -> None:
        """``sock`` does not block, and stays the caller's to close."""
        self.socket = sock
        self._counters = counters
        self._poll = select.poll()
        self._poll.register(sock, select.POLLIN)
        with suppress(OSError):
            sock.setsockopt(SOL_UDP, UDP_GRO, 1)

    def read(self, turn: int) -> tuple[bytes, int, str] | None:
        """The next train, its segment size (0: one datagram) and its source address; None when nothing waits.

        ``turn`` counts the reads of one wake-up from 0. The address is empty where a read has brought nothing of use.
        """
        # Most wake-ups bring one or two trains, and asking costs less than the exception of a read that fails.
        if 0 < turn <= 2 and not self._poll.poll(0):
            return None
        try:
            train, ancillary, flags, source = self.socket.recvmsg(LARGEST_DATAGRAM, 64)
        except BlockingIOError:
            return None
        except OSError:
            return b"", 0, ""  # An error of an earlier send, which the error queue explains.
        if flags & TRUNCATED:
            self._counters.truncated += 1
            return b"", 0, ""
        segment = 0
        for level, kind, data in ancillary:
            if level == SOL_UDP and kind == UDP_GRO:
                segment = GRO_SIZE.unpack(data)[0]
        return train, segment, source[0]


def send_errors(sock: socket.socket) -> list[SendError]:
    """Take what waits in a socket's error queue, at most ERROR_BATCH."""
    errors: list[SendError] = []
    begin, end = _OFFENDER[sock.family]
    for _ in range(ERROR_BATCH):
        try:
            _content, ancillary, _flags, target = sock.recvmsg(1, 128, socket.MSG_ERRQUEUE)
        except OSError:
            break
        for _level, _kind, data in ancillary:
            if len(data) >= _EXTENDED_ERROR.size:
                number, origin, kind, code, _padding, information, _data = _EXTENDED_ERROR.unpack_from(data)
                offender = data[_EXTENDED_ERROR.size + begin : _EXTENDED_ERROR.size + end]
                port_closed = (origin, kind, code) in _PORT_UNREACHABLE
                local = origin == _LOCAL_ORIGIN
                errors.append(SendError(target[0] if target else "", offender, port_closed, number, local, information))
    return errors


def without_scope(address: str) -> str:
    """A numeric address without the interface that a link-local one names: ``fe80::1`` for ``fe80::1%eth0``."""
    return address.partition("%")[0]


def socket_address(address: str, port: int) -> tuple[str, int] | tuple[str, int, int, int]:
    """What bind and connect take. Raises OSError for an interface that this host does not have (any more)."""
    if "%" not in address:
        return address, port
    host, _, interface = address.partition("%")
    return host, port, 0, socket.if_nametoindex(interface)


def bind(sock: socket.socket, address: str, port: int) -> None:
    """Bind to an address of this host, or to one that it gets later: then the socket works from that moment. Raises OSError."""
    level, option = (socket.IPPROTO_IPV6, IPV6_FREEBIND) if sock.family == socket.AF_INET6 else (socket.IPPROTO_IP, IP_FREEBIND)
    sock.setsockopt(level, option, 1)
    sock.bind(socket_address(address, port))


def set_traffic_class(sock: socket.socket, traffic_class: int) -> None:
    """Set the TOS byte (IPv4) or traffic class (IPv6) of outgoing packets, keeping the socket's queueing priority."""
    if sock.family == socket.AF_INET6:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_TCLASS, traffic_class)
        return
    priority = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY)  # IP_TOS overwrites it.
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, traffic_class)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, priority)
