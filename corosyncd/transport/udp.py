"""The udp transport: frames for all nodes use IP multicast or broadcast, and the rest is sent as with udpu.

The two multicast sockets are tied to the interface that has the node's address. Group membership ends with its interface, so
they are reopened if the address moves. Source: docs/protocol/totem.md §5.1.
"""

from __future__ import annotations

import select
import socket
import struct
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from corosyncd.config.addresses import BROADCAST, interface_of, is_elsewhere
from corosyncd.transport.datagrams import (
    RECEIVE_BATCH,
    SOCKET_PRIORITY,
    BindError,
    Receiver,
    set_traffic_class,
    without_scope,
)
from corosyncd.transport.udpu import UdpuTransport

SOCKET_BUFFER: Final = 1 << 20
"""Requested send and receive buffer size in bytes, as in upstream (16 frames of 64 KiB)."""
BATCHES: Final = 16
"""Maximum number of batches read from the multicast socket before a token is processed."""
_IP_REQUEST: Final = struct.Struct("=4s4si")
"""struct ip_mreqn: group address, local address, interface index."""
_IPV6_REQUEST: Final = struct.Struct("=16si")
"""struct ipv6_mreq: group address, interface index."""


class MulticastConfig(NamedTuple):
    """Multicast settings. ``address`` is a group address or BROADCAST."""

    address: str
    ttl: int = 1
    interface_check: float = 1.0
    """Seconds between checks of the interface that has the local address (totem.downcheck)."""


class UdpTransport(UdpuTransport):
    """The udpu transport plus a receiving and a sending multicast socket."""

    def __init__(
        self,
        node_id: int,
        members: Mapping[int, str],
        port: int,
        config: MulticastConfig,
        clock: Callable[[], float],
        *,
        block_unlisted: bool = True,
    ) -> None:
        """Open and bind the sockets. All datagrams are sent from ``port - 1``. Raises BindError."""
        self._readable = select.epoll()
        self._group: tuple[Receiver, socket.socket] | None = None
        """The multicast receiver and sending socket; None until an interface has the local address."""
        super().__init__(node_id, members, port, block_unlisted=block_unlisted, source_port=port - 1)
        self.config = config
        self.group = config.address
        self._interface = 0
        self.next_timer = clock() + config.interface_check
        self._readable.register(self._receiver.socket, select.EPOLLIN)
        try:
            if not is_elsewhere(self._own):  # Otherwise the timer opens the sockets, even for an address that is only tentative.
                self._interface = interface_of(self._own)
                self._group = self._open_group()
        except BindError:
            self.close()
            raise

    def set_dscp(self, dscp: int) -> None:
        """Mark outgoing packets, including multicasts, with this code point."""
        super().set_dscp(dscp)
        if self._group is not None:
            set_traffic_class(self._group[1], self._traffic_class)

    def _open_group(self) -> tuple[Receiver, socket.socket]:
        kind = socket.SOCK_DGRAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK
        receiver, sender = socket.socket(self._family, kind), socket.socket(self._family, kind)
        try:
            for sock in (receiver, sender):
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                if self.config.address == BROADCAST:
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SOCKET_BUFFER)
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SOCKET_BUFFER)
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, SOCKET_PRIORITY)
            set_traffic_class(sender, self._traffic_class)
            if self.config.address != BROADCAST:
                self._join(receiver, sender)
            receiver.bind(self._address(self.config.address, self.port))
            sender.bind(self._address(without_scope(self._own), self.port - 1))
            sender.connect(self._address(self.config.address, self.port))
        except OSError as error:
            receiver.close()
            sender.close()
            message = f"cannot use {self.config.address} port {self.port} from {self._own} for multicasts: {error.strerror}"
            raise BindError(message) from error
        self._readable.register(receiver, select.EPOLLIN)
        return Receiver(receiver, self.counters), sender

    def _join(self, receiver: socket.socket, sender: socket.socket) -> None:
        """Join the group on the local interface, and select that interface for sending."""
        group = socket.inet_pton(receiver.family, self.config.address)
        if receiver.family == socket.AF_INET6:
            receiver.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, _IPV6_REQUEST.pack(group, self._interface))
            sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, self._interface)
            sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, self.config.ttl)
            sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        else:
            request = _IP_REQUEST.pack(group, socket.inet_aton(self._own), self._interface)
            receiver.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, request)
            sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, request)
            sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, self.config.ttl)
            sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)

    def _address(self, host: str, port: int) -> tuple[str, int] | tuple[str, int, int, int]:
        return (host, port, 0, self._interface) if ":" in host else (host, port)

    def fileno(self) -> int:
        """Return a descriptor that is readable while datagrams are queued."""
        return self._readable.fileno()

    def handle_timer(self, now: float) -> None:
        """Reopen the multicast sockets if the local address has moved to another interface or has reappeared."""
        self.next_timer = now + self.config.interface_check
        before, self._interface = self._interface, interface_of(self._own)
        if self._interface in (before, 0):
            return
        try:
            fresh = self._open_group()
        except BindError:
            self._interface = 0  # The address has disappeared again; retry at the next check.
            return
        self._close_group()
        self._group = fresh

    def receive(self) -> list[tuple[bytes, int, int]]:
        """Read both sockets. Unicasts are returned last, so that a token follows the multicasts sent before it."""
        tokens = super().receive()
        if self._group is None:
            return tokens
        received: list[tuple[bytes, int, int]] = []
        for _ in range(BATCHES):
            batch = self.receive_from(self._group[0])
            received += [each for each in batch if each[2] != self._node_id]  # Broadcasts are looped back.
            if len(batch) < RECEIVE_BATCH:
                break
        return received + tokens

    def send(self, frames: list[bytes], target: int = 0, token: bytes | None = None) -> None:
        """Multicast ``frames``, then send ``token`` to ``target``."""
        unsent = self.counters.send_unreachable
        if frames and self._group is not None:
            self._send(self._group[1], self.offload.trains(frames, self._largest_segment))
        elif frames:
            self.counters.send_unreachable += 1
            self.counters.unreachable_reason = f"no interface has the address {self._own}"
        if frames:
            failed = self.counters.send_unreachable > unsent
            self.counters.multicast_failures = self.counters.multicast_failures + 1 if failed else 0
        if token is not None:
            super().send([], target, token)

    def close(self) -> None:
        """Close every socket."""
        self._readable.close()
        self._close_group()
        super().close()

    def _close_group(self) -> None:
        if self._group is not None:
            receiver, sender = self._group
            receiver.socket.close()
            sender.close()
