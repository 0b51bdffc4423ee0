"""The udpu transport: every "multicast" is one unicast copy to each configured node, over plain UDP.

One socket receives everything; one connected socket a peer sends, so that data and token keep their order and the kernel's error
queue tells when a peer's port is closed, and who says so. Trains of equal frames leave in one system call (UDP_SEGMENT) and
arrive in one (UDP_GRO) where the kernel has them; on the wire they are ordinary datagrams. Source: docs/protocol/totem.md §5.2.
"""

from __future__ import annotations

import errno
import math
import select
import socket
from collections import Counter
from collections.abc import Mapping
from typing import Final

from corosyncd.log.event import LogEvent
from corosyncd.transport.datagrams import (
    ETHERNET_SEGMENT,
    ETHERNET_SEGMENT_IPV6,
    IP_RECVERR,
    IPV6_RECVERR,
    NO_SEGMENTATION,
    RECEIVE_BATCH,
    SEGMENT_SIZE,
    SOCKET_PRIORITY,
    SOL_UDP,
    UDP_SEGMENT,
    BindError,
    Counters,
    Receiver,
    SegmentOffload,
    bind,
    ends_with_token,
    send_errors,
    set_traffic_class,
    socket_address,
    without_scope,
)
from corosyncd.transport.exit_notice import Route

SOCKET_BUFFER: Final = 2_179_072
"""Bytes asked for in both directions, as upstream does (16 frames of its largest size)."""
_REFUSED: Final = frozenset({errno.ECONNREFUSED})


class UdpuTransport:
    """Sockets of one node. ``members`` maps node ids to addresses, this node's own among them."""

    def __init__(
        self, node_id: int, members: Mapping[int, str], port: int, *, block_unlisted: bool = True, source_port: int = 0
    ) -> None:
        """Opens and binds the sockets; 0 leaves the source ports to the kernel. Raises BindError."""
        self.counters = Counters()
        self.offload = SegmentOffload()
        self._node_id = node_id
        self._own = members[node_id]
        self.port = port
        """The ring's UDP port, the same at all nodes."""
        self._source_port = source_port
        self._family = socket.AF_INET6 if ":" in self._own else socket.AF_INET
        self.block_unlisted = block_unlisted
        self._traffic_class = 0
        self._largest_segment = ETHERNET_SEGMENT_IPV6 if self._family == socket.AF_INET6 else ETHERNET_SEGMENT
        self._receiver = Receiver(self._open(port), self.counters)
        self._receiver.socket.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, SOCKET_PRIORITY)
        self._peers: dict[int, socket.socket] = {}
        self._by_descriptor: dict[int, int] = {}
        self._errors = select.epoll()
        self._unconnected: dict[socket.socket, str] = {}
        """Peers that no route leads to yet: tried again with every send."""
        try:
            self.set_members(members)
        except BindError:
            self.close()
            raise

    def set_members(self, members: Mapping[int, str]) -> None:
        """Another node list: sockets for who is new, none for who is gone; whoever stays keeps its address and its socket.

        Raises BindError where there is no socket to be had; then the old list is in force.
        """
        fresh: dict[int, socket.socket] = {}
        try:
            for peer in members:
                if peer != self._node_id and peer not in self._peers:
                    fresh[peer] = self._open(self._source_port, shared=True)
        except BindError:
            for sock in fresh.values():
                sock.close()
            raise
        for peer in self._peers.keys() - members.keys():
            sock = self._peers.pop(peer)
            self._errors.unregister(sock)
            del self._by_descriptor[sock.fileno()]
            self._unconnected.pop(sock, None)
            sock.close()
        for peer, sock in fresh.items():
            self._peers[peer] = sock
            self._unconnected[sock] = members[peer]
            self._watch_errors(peer, sock)
        self._list(members)
        self._connect()

    def set_dscp(self, dscp: int) -> None:
        """Mark outgoing packets with this code point."""
        self._traffic_class = dscp << 2
        for sock in self._peers.values():
            set_traffic_class(sock, self._traffic_class)

    def _list(self, members: Mapping[int, str]) -> None:
        """Whom datagrams may come from, and whose host an address is; 0 for one that several nodes share."""
        packed = {peer: socket.inet_pton(self._family, without_scope(address)) for peer, address in members.items()}
        self._owners = {address: peer for peer, address in packed.items()}
        self.node_ids = frozenset(members)
        """The nodes of the node list, this one among them."""
        self._peer_addresses = [address for peer, address in members.items() if peer != self._node_id]
        nodes = Counter(packed.values())
        self._sources = {
            socket.inet_ntop(self._family, address): peer if nodes[address] == 1 else 0 for address, peer in self._owners.items()
        }

    def _open(self, port: int, *, shared: bool = False) -> socket.socket:
        """A socket on the own address; ``shared``: sockets to other peers may have the same port."""
        try:
            sock = socket.socket(self._family, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
        except OSError as error:
            raise BindError(f"cannot open a socket for UDP {self._own}: {error.strerror}") from error
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SOCKET_BUFFER)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SOCKET_BUFFER)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, shared and port > 0)
            set_traffic_class(sock, self._traffic_class)
            bind(sock, self._own, port)
        except OSError as error:
            sock.close()
            raise BindError(f"cannot bind UDP {self._own} port {port}: {error.strerror}") from error
        return sock

    def _watch_errors(self, peer: int, sock: socket.socket) -> None:
        level, option = (
            (socket.IPPROTO_IPV6, IPV6_RECVERR) if self._family == socket.AF_INET6 else (socket.IPPROTO_IP, IP_RECVERR)
        )
        sock.setsockopt(level, option, 1)
        self._errors.register(sock, 0)  # only errors, which are always reported
        self._by_descriptor[sock.fileno()] = peer

    def _connect(self) -> None:
        for sock, address in list(self._unconnected.items()):
            try:
                sock.connect(socket_address(address, self.port))
            except OSError:
                continue  # the send that follows fails, and is counted
            del self._unconnected[sock]

    def fileno(self) -> int:
        """The receiving socket's descriptor."""
        return self._receiver.socket.fileno()

    def errors_fileno(self) -> int:
        """A descriptor that is readable while ``refusals`` has something to tell."""
        return self._errors.fileno()

    group = ""
    next_timer = math.inf
    """Plain datagrams have no timers, and nothing to tell but by the counters."""

    def handle_timer(self, now: float) -> None:
        """Never due."""

    def packet_loss(self, persistent: bool, now: float) -> None:
        """React to a ``PacketLoss`` of the ring."""
        if persistent:
            self.offload.suspend()

    def clear(self) -> None:
        """Begin to count at zero."""
        self.counters.clear()

    def notices(self) -> list[LogEvent]:
        return []

    def refusals(self) -> list[tuple[int, int]]:
        """Read the error queues: (peer, node whose host says that the peer's port is closed), 0 for a host of no node.

        Several refusals by one host since the last call count as one; other errors are left out.
        """
        refusals: list[tuple[int, int]] = []
        for descriptor, _events in self._errors.poll(0):
            peer = self._by_descriptor[descriptor]
            errors = send_errors(self._peers[peer])
            # Each offender once, in the order of the queue.
            offenders = dict.fromkeys(self._owners.get(error.offender, 0) for error in errors if error.port_closed)
            refusals += [(peer, offender) for offender in offenders]
        return refusals

    def close(self) -> None:
        """Close every socket."""
        self._errors.close()
        self._receiver.socket.close()
        for sock in self._peers.values():
            sock.close()

    def receive(self) -> list[tuple[bytes, int, int]]:
        """Read what waits, at most RECEIVE_BATCH: (bytes, segment size, sender's node id by its address).

        The size is 0 for a single datagram, the node id 0 where the address says nothing.
        """
        return self.receive_from(self._receiver)

    def receive_from(self, receiver: Receiver) -> list[tuple[bytes, int, int]]:
        """The same from another socket that hears the nodes."""
        received: list[tuple[bytes, int, int]] = []
        for turn in range(RECEIVE_BATCH):
            read = receiver.read(turn)
            if read is None:
                break
            train, segment, address = read
            if not address:
                continue
            source = self._sources.get(address)
            if source is None and self.block_unlisted:
                self.counters.foreign_source += 1
                self.counters.foreign_address = address
                continue
            received.append((train, segment, source or 0))
            if ends_with_token(train, segment):
                break
        return received

    def send(self, frames: list[bytes], target: int = 0, token: bytes | None = None) -> None:
        """Send frames to every peer, and behind them a token to one.

        The token joins the last train to its target (a train's last segment may be shorter). A target that is not configured gets
        nothing: the token's loss is found by its timer.
        """
        if self._unconnected:
            self._connect()
        if token is not None:
            sock = self._peers.get(target)
            if not frames:
                if sock is not None:
                    self._send_one(sock, token)
                return
            if sock is not None:
                self._send(sock, self.offload.trains([*frames, token], self._largest_segment))
        plan = self.offload.trains(frames, self._largest_segment)
        for peer, sock in self._peers.items():
            if token is None or peer != target:
                self._send(sock, plan)

    def exit_routes(self, frame: bytes) -> list[Route]:
        """How another process can send this frame to every peer."""
        return [Route([frame], self._own, self.port, self._peer_addresses)]

    def _send(self, sock: socket.socket, plan: list[tuple[int, list[bytes]]]) -> None:
        for segment, frames in plan:
            if segment == 0:
                for frame in frames:
                    self._send_one(sock, frame)
                continue
            try:
                sock.sendmsg(frames, [(SOL_UDP, UDP_SEGMENT, SEGMENT_SIZE.pack(segment))])
            except OSError as error:
                if error.errno in NO_SEGMENTATION:
                    # The path's MTU is smaller, or the kernel has no UDP_SEGMENT: never try this size again.
                    self._largest_segment = min(self._largest_segment, segment - 1)
                elif not self._again(error):
                    continue
                for frame in frames:
                    self._send_one(sock, frame)

    def _send_one(self, sock: socket.socket, frame: bytes) -> None:
        try:
            sock.send(frame)
        except OSError as error:
            if self._again(error):
                try:
                    sock.send(frame)
                except OSError as second:
                    if self._again(second) and second.errno not in _REFUSED:
                        # No route, no interface, a firewall, an own address that went away: the ring finds out by its timers.
                        self.counters.send_unreachable += 1
                        self.counters.unreachable_reason = str(second.strerror)

    def _again(self, error: OSError) -> bool:
        """Whether to send again: the error may belong to an earlier datagram, and this one was not sent yet."""
        if error.errno == errno.EAGAIN or error.errno == errno.ENOBUFS:
            self.counters.send_full += 1
            return False
        if error.errno in _REFUSED:
            self.counters.send_refused += 1
        return True
