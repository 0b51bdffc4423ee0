"""UDP helpers shared by the transports: socket options, kernel structures, batched I/O and counters.

A *train* is a batch of equal-sized datagrams, sent (UDP_SEGMENT) or received (UDP_GRO) in one system call. Source: udp(7),
ip(7), docs/protocol/totem.md §5.2.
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
"""A plain int, because IntFlag operators would run Python code for every datagram."""
IP_RECVERR: Final = 11
IP_FREEBIND: Final = 15
IPV6_FREEBIND: Final = 78
IPV6_RECVERR: Final = 25
SOCKET_PRIORITY: Final = 6
LARGEST_DATAGRAM: Final = 65_536
ETHERNET_SEGMENT: Final = 1472
"""The largest UDP payload in an Ethernet packet with IPv4."""
ETHERNET_SEGMENT_IPV6: Final = 1452
"""The largest UDP payload in an Ethernet packet with IPv6."""
LARGEST_TRAIN: Final = 64_000
"""Bytes in one UDP_SEGMENT send; the kernel's own limit is a little under 64 KiB."""
TRAIN_SEGMENTS: Final = 60
"""Segments in one UDP_SEGMENT send (the kernel takes 64)."""
RECEIVE_BATCH: Final = 64
"""Maximum number of reads, each of one datagram or one UDP_GRO batch, before the ring processes the frames."""
POLLED_TURNS: Final = 8
"""Reads that are preceded by a poll. Most wake-ups yield a few trains, and polling is cheaper than raising BlockingIOError."""
ERROR_BATCH: Final = 64
"""Maximum number of entries read from a socket's error queue at a time."""

TOKEN_TYPE: Final[int] = FrameType.ORF_TOKEN.value
TYPE_OFFSET: Final[int] = HEADER.offsets["type"]
"""Offset of the type byte in a Totem frame."""

SEGMENT_SIZE: Final = struct.Struct("=H")
GRO_SIZE: Final = struct.Struct("=i")
_EXTENDED_ERROR: Final = struct.Struct("=IBBBBII")
"""struct sock_extended_err: errno, origin, ICMP type and code, padding, info, data; the offender's address follows."""
_LOCAL_ORIGIN: Final = 1
_PORT_UNREACHABLE: Final = frozenset({(2, 3, 3), (3, 1, 4)})
"""(origin, type, code) of "port unreachable" in ICMP and ICMPv6."""
_OFFENDER: dict[int, tuple[int, int]] = {socket.AF_INET: (4, 8), socket.AF_INET6: (8, 24)}
"""Start and end offsets of the IP address in the offender's sockaddr, by address family."""
OFFLOAD_SUSPENSION: Final = 10.0
"""Seconds for which segmentation offload is suspended after persistent loss."""
NO_SEGMENTATION: Final = frozenset({errno.EINVAL, errno.EMSGSIZE, errno.EIO, errno.EOPNOTSUPP, errno.ENOPROTOOPT})


class BindError(Exception):
    """The local address or port cannot be bound. The one-line message names it."""


class SendError(NamedTuple):
    """An entry of a socket's error queue."""

    target: str
    """The datagram's destination address; empty if the kernel does not report it."""
    offender: bytes
    """The packed address of the host that reported the error."""
    port_closed: bool
    number: int
    """The errno."""
    local: bool
    """Whether the error originated in the local kernel."""
    information: int
    """The path MTU, if the error is EMSGSIZE."""


class Counters:
    """Transport counters since startup or the last ``clear``, named after the ``stats.net.*`` keys."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Reset the counters."""
        self.foreign_source = 0
        """Datagrams from addresses that the node list does not name (block_unlisted_ips)."""
        self.foreign_address = ""
        """The source address of the last such datagram."""
        self.truncated = 0
        self.send_refused = 0
        """Sends that the peer's host answered with "port unreachable"."""
        self.send_unreachable = 0
        """Sends that failed locally."""
        self.unreachable_reason = ""
        """The error message of the last such failure."""
        self.multicast_failures = 0
        """Consecutive multicasts that could not be sent, with the udp transport."""
        self.send_full = 0
        """Datagrams dropped because the send buffer was full. The ring retransmits them."""


class SegmentOffload:
    """Whether trains are sent with UDP_SEGMENT. Some drivers and hypervisors lose them without reporting an error."""

    def __init__(self) -> None:
        self.enabled = True
        """The ``totem.segment_offload`` setting."""
        self._suspended_until = 0.0

    def suspend(self) -> None:
        """Send single datagrams for a while, because retransmits are being lost."""
        self._suspended_until = monotonic() + OFFLOAD_SUSPENSION

    def trains(self, frames: list[bytes], largest_segment: int) -> list[tuple[int, list[bytes]]]:
        """Group frames into trains, or into single datagrams while offload is disabled or suspended."""
        if self._suspended_until and monotonic() >= self._suspended_until:
            self._suspended_until = 0.0
        return trains(frames, largest_segment if self.enabled and not self._suspended_until else 0)


def trains(frames: list[bytes], largest_segment: int) -> list[tuple[int, list[bytes]]]:
    """Group frames into (segment size, frames) sends. Only the last frame may be shorter; size 0 means one datagram."""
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
    """Return whether a train ends with a token.

    The caller can then stop reading: more data rarely follows, and it would wake the event loop again.
    """
    last = (len(train) - 1) // segment * segment if segment else 0
    return last + TYPE_OFFSET < len(train) and train[last + TYPE_OFFSET] == TOKEN_TYPE


class Receiver:
    """Reads a socket, receiving equal-sized datagrams as trains if the kernel supports UDP_GRO."""

    def __init__(self, sock: socket.socket, counters: Counters) -> None:
        """``sock`` must be non-blocking. The caller remains responsible for closing it."""
        self.socket = sock
        self._counters = counters
        self._poll = select.poll()
        self._poll.register(sock, select.POLLIN)
        with suppress(OSError):
            sock.setsockopt(SOL_UDP, UDP_GRO, 1)

    def read(self, turn: int) -> tuple[bytes, int, str] | None:
        """Return the next train, its segment size (0 for one datagram) and its source address, or None if none is queued.

        ``turn`` counts the reads since the wake-up, from 0. The address is empty after a failed or truncated read.
        """
        if 0 < turn <= POLLED_TURNS and not self._poll.poll(0):
            return None
        try:
            train, ancillary, flags, source = self.socket.recvmsg(LARGEST_DATAGRAM, 64)
        except BlockingIOError:
            return None
        except OSError:
            return b"", 0, ""  # An earlier send failed; the error queue has the details.
        if flags & TRUNCATED:
            self._counters.truncated += 1
            return b"", 0, ""
        segment = 0
        for level, kind, data in ancillary:
            if level == SOL_UDP and kind == UDP_GRO:
                segment = GRO_SIZE.unpack(data)[0]
        return train, segment, source[0]


def send_errors(sock: socket.socket) -> list[SendError]:
    """Read up to ERROR_BATCH entries from a socket's error queue."""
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
    """Strip the scope from a link-local address: ``fe80::1%eth0`` becomes ``fe80::1``."""
    return address.partition("%")[0]


def socket_address(address: str, port: int) -> tuple[str, int] | tuple[str, int, int, int]:
    """Return the address tuple for bind and connect. Raises OSError if the scope's interface does not exist."""
    if "%" not in address:
        return address, port
    host, _, interface = address.partition("%")
    return host, port, 0, socket.if_nametoindex(interface)


def bind(sock: socket.socket, address: str, port: int) -> None:
    """Bind to an address, even one that is not configured on this host yet. Raises OSError."""
    level, option = (socket.IPPROTO_IPV6, IPV6_FREEBIND) if sock.family == socket.AF_INET6 else (socket.IPPROTO_IP, IP_FREEBIND)
    sock.setsockopt(level, option, 1)
    sock.bind(socket_address(address, port))


def set_traffic_class(sock: socket.socket, traffic_class: int) -> None:
    """Set the TOS byte (IPv4) or traffic class (IPv6) of outgoing packets, keeping the socket's queueing priority."""
    if sock.family == socket.AF_INET6:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_TCLASS, traffic_class)
        return
    priority = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY)  # Setting IP_TOS overwrites the priority, so save it first.
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, traffic_class)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, priority)
