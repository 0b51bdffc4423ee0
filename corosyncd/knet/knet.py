"""The knet layer of one node, which converts between Totem frames and datagrams without I/O.

The driver calls ``send``, ``receive``, ``handle_timer`` and the methods that report socket errors. It then transmits
``datagrams`` and consumes ``notices`` and ``refused_hosts``. Network input never causes a method to raise.

This module has the data path and key changes; ``monitor`` has the control traffic. Source: docs/protocol/knet.md §2.
"""

from __future__ import annotations

from math import inf
from typing import Final
from zlib import crc32

from corosyncd.knet.compression import Compression, CompressionCounters, decompress
from corosyncd.knet.config import KnetConfig, LinkMode
from corosyncd.knet.crypto import Crypto
from corosyncd.knet.host import KnetHost
from corosyncd.knet.link import Link
from corosyncd.knet.monitor import RECONNECT_PINGS, LinkMonitor, make_datagrams
from corosyncd.knet.packets import (
    NUMBER_AT,
    PAYLOAD_AT,
    PING,
    SMALLEST_PACKET,
    TIME,
    VERSION,
    VERSION_AT,
    PacketType,
    fragments,
    read_common,
    read_data,
)
from corosyncd.knet.spacer import WAITING_LIMIT, Spacer

COUNTER_PING: Final = 8191
"""Messages between extra pings, which carry the sequence number to peers that receive none of those messages."""
EXIT_SEQUENCE: Final = 0xC000
"""Sequence number of an exit notice, which is sealed long before it is sent."""
NOTICE_COPIES: Final = 3
COPY_TICKS: Final = 2
"""Ticks after persistent loss during which the fragments of large messages are sent twice."""
COPIED_FROM: Final = 8
"""Minimum number of fragments for a message to be sent twice.

At 5 % packet loss, sending twice raises the chance that a message of 47 fragments arrives from 9 % to 89 %.
"""
TARGET: Final = 9
"""Offset of the four-byte target node id in a Totem frame; 0 addresses all nodes."""
_TO_ALL: Final = bytes(4)
_DATA: Final = int(PacketType.DATA)


def _by_message(packets: list[bytes]) -> list[list[bytes]]:
    """Group consecutive packets that share a header prefix, as the fragments of one message do."""
    if len(packets) == 1:
        return [packets]
    runs: list[list[bytes]] = []
    head = b""
    for packet in packets:
        if len(head) == NUMBER_AT and packet.startswith(head):
            runs[-1].append(packet)
        else:
            head = packet[:NUMBER_AT]
            runs.append([packet])
    return runs


def _addressed(token: bytes, host: KnetHost) -> bytes:
    return token[:TARGET] + host.target + token[TARGET + 4 :]


class Knet(LinkMonitor):
    """The knet endpoint of one node, with its links to all peers."""

    def __init__(self, config: KnetConfig, now: float, crypto: Crypto | None = None) -> None:
        """Start with all links down. Without ``crypto``, packets are not encrypted."""
        super().__init__(config, now, crypto)
        self.sealed_packets = 0
        self.opened_packets = 0
        self.uncompressed_packets = 0
        self.compressed = CompressionCounters()
        self.decompressed = CompressionCounters()
        self._copy_ticks = 0
        self._spacing: tuple[float, float] | None = None
        """The start and the duration of the next frame's transmission, if it is to be spaced."""
        self._spacer: Spacer | None = None
        self.configure(config, now)

    def configure(self, config: KnetConfig, now: float) -> None:
        """Apply new settings; unchanged links keep their state. For keys, see ``add_key``, ``use_key`` and ``drop_keys``."""
        self._own_target = config.node_id.to_bytes(4, "little")
        self._round_robin = config.mode is LinkMode.RR
        self._compression = Compression(config.compression, config.compression_threshold, config.compression_level)
        super().configure(config, now)

    # Key management

    def add_key(self, crypto: Crypto | None) -> int:
        """Accept an additional key (None for no encryption) and return its number.

        This node switches to the key as soon as a peer uses it.
        """
        return self._keyring.add(crypto)

    def catch_up(self, now: float) -> None:
        """Handle the recent heartbeats that were encrypted with a new key before it was loaded. Call this after ``add_key``.

        Upstream nodes switch keys without waiting, and take a link down after as little as one unanswered ping.
        """
        since = now - max([link.config.ping_timeout for link in self._links], default=0.0)
        for arrival, address, packet in self._keyring.take_early(since):
            if len(packet) == PING.size and self._is_clear_packet(packet):
                kind, node_id = read_common(packet)
                self._control(self.hosts[node_id], kind, packet, address, arrival)
        if self.datagrams:
            self.next_timer = now

    @property
    def key(self) -> int:
        """The number of the key that seals outgoing packets. Newer keys have higher numbers."""
        return self._keyring.number

    def use_key(self, number: int, now: float) -> None:
        """Switch to this key, unless a newer one is in use. Restarts path MTU discovery, since the overhead may differ."""
        if number <= self.key:
            return
        self._keyring.use(number)
        for link in self._links:
            link.path.restart(self._overhead, now)
        self._update_limits()

    def drop_keys(self) -> None:
        """Discard all keys but the current one."""
        self._keyring.drop_others()

    @property
    def fingerprint(self) -> int:
        """``Encryption.fingerprint`` of the key that seals outgoing packets."""
        return self._keyring.current.fingerprint if self._keyring.current else 0

    def clear(self) -> None:
        """Reset the counters."""
        self.sealed_packets = self.opened_packets = self.uncompressed_packets = 0
        self.compressed, self.decompressed = CompressionCounters(), CompressionCounters()
        for link in self._links:
            link.clear()

    # Sending and receiving data

    def send(self, frames: list[bytes], target: int = 0, token: bytes | None = None) -> None:
        """Send ``frames`` to every reachable peer, then ``token`` to ``target``."""
        if self._spacing is not None and frames:
            first = len(self.datagrams)
            self._send(frames[:1], 0, None)
            self._spacer, self._spacing = Spacer(self.datagrams[first:], *self._spacing), None
            del self.datagrams[first:]
            self._update_limits()
            frames = frames[1:]
        if self._spacer is None:
            self._send(frames, target, token)
        elif frames or token is not None:
            self._spacer.waiting.append((frames, target, token))
            if len(self._spacer.waiting) >= WAITING_LIMIT:
                self.end_spacing()

    def end_spacing(self) -> None:
        """Send the rest of a spaced frame, and everything that waits behind it."""
        spacer, self._spacer = self._spacer, None
        if spacer is not None:
            self.datagrams += spacer.release(inf) + spacer.burst
            for frames, target, token in spacer.waiting:
                self._send(frames, target, token)

    def _send(self, frames: list[bytes], target: int, token: bytes | None) -> None:
        if not frames and token is not None and not (self._copy_ticks or self._round_robin):
            self._send_token(target, token)
            return
        reachable = [host for host in self.hosts.values() if host.active_links]
        if not reachable:
            return
        messages = [self._fragments(frame, to_all=True) for frame in frames]
        receiver = self.hosts.get(target) if token is not None else None
        if receiver is not None and receiver.active_links and token is not None:
            messages.append(self._fragments(_addressed(token, receiver), to_all=False))
        else:
            receiver = None
        messages = self._seal(messages)
        if self._copy_ticks:
            messages = [packets * 2 if len(packets) >= COPIED_FROM else packets for packets in messages]
        if self._copy_ticks or (frames and len(messages[0]) >= COPIED_FROM):
            # Vary the order of the peers, because an overflowing queue always drops the last peers' copies, including
            # retransmits. The starting peer comes from a hash: a fixed step can synchronise with the pattern of lost tokens and
            # starve one peer indefinitely.
            first = crc32(str(self._sequence).encode()) % len(reachable)
            reachable = reachable[first:] + reachable[:first]
        if self._round_robin:
            for host in reachable:
                self._send_round_robin(host, messages if host is receiver or receiver is None else messages[:-1])
            return
        whole = [packet for message in messages for packet in message]
        to_others = whole if receiver is None else whole[: len(whole) - len(messages[-1])]
        for host in reachable:
            packets = whole if host is receiver else to_others
            if packets:
                for link in host.active_links:
                    self._put(link, "tx_data", packets)

    def _send_token(self, target: int, token: bytes) -> None:
        """Send a token alone, at a cost that does not grow with the cluster."""
        host = self.hosts.get(target)
        if host is not None and host.active_links:
            packets = self._seal_packets(self._fragments(_addressed(token, host), to_all=False))
            for link in host.active_links:
                self._put(link, "tx_data", packets)

    def exit_packets(self, frame: bytes, link: int) -> list[bytes]:
        """Return sealed packets that can deliver a short frame at any later time, whatever the sequence number is by then.

        The first is a ping whose sequence number moves the receiver's duplicate filter half a cycle away from EXIT_SEQUENCE.
        """
        node_id = self.config.node_id
        ping = PING.pack(VERSION, PacketType.PING, node_id, link, bytes(TIME.size), EXIT_SEQUENCE ^ 0x8000, False)
        packets = [ping, *fragments(frame, EXIT_SEQUENCE, node_id, payload=len(frame), to_all=True) * NOTICE_COPIES]
        return self._keyring.current.seal(packets) if self._keyring.current else packets

    def _fragments(self, message: bytes, *, to_all: bool) -> list[bytes]:
        self._sequence = self._sequence % 0xFFFF + 1
        if self._sequence % COUNTER_PING == 0:
            for link in self._links:
                self._ping(link, 0.0, timed=False)
        number, content = self._compression.compress(message)
        if number:
            self.compressed.add(message, content)
        elif self._compression.enabled:
            self.uncompressed_packets += 1
        return fragments(content, self._sequence, self.config.node_id, payload=self._payload, to_all=to_all, compression=number)

    def _seal(self, messages: list[list[bytes]]) -> list[list[bytes]]:
        """Seal the packets of all messages in one call, which costs a third as much as one call per packet."""
        if self._keyring.current is None:
            return messages
        if len(messages) == 1:
            return [self._seal_packets(messages[0])]
        sealed = iter(self._seal_packets([packet for message in messages for packet in message]))
        return [[next(sealed) for _ in message] for message in messages]

    def _seal_packets(self, packets: list[bytes]) -> list[bytes]:
        crypto = self._keyring.current
        if crypto is None:
            return packets
        self.sealed_packets += len(packets)
        return crypto.seal(packets)

    def _send_round_robin(self, host: KnetHost, messages: list[list[bytes]]) -> None:
        for message in messages:
            self._put(host.active_links[0], "tx_data", message)
            host.active_links.append(host.active_links.pop(0))

    def _put(self, link: Link, what: str, packets: list[bytes]) -> None:
        link.count(what, packets)
        self.datagrams.append(make_datagrams((link.number, link.address, packets)))

    def receive(self, datagrams: list[bytes], address: str, now: float) -> list[tuple[bytes, int]]:
        """Process datagrams from ``address``; return the completed Totem frames, each with its sender's node id."""
        frames: list[tuple[bytes, int]] = []
        # A message's fragments arrive consecutively, so their common header is parsed only once.
        for packets in _by_message(self._open(datagrams, address, now)):
            head = packets[0]
            if len(head) < SMALLEST_PACKET or head[VERSION_AT] != VERSION:
                self._keyring.keep(packets, address, now)
                self._unreadable(head, address, now)
                continue
            kind, node_id = read_common(head)
            host = self.hosts.get(node_id)
            if host is None:
                self._foreign(node_id, address, now)
            elif kind == _DATA:
                frame = self._data(host, packets, address, now)
                if frame is not None:
                    frames.append((frame, node_id))
            else:
                for packet in packets:
                    self._control(host, kind, packet, address, now)
        return frames

    def _open(self, datagrams: list[bytes], address: str, now: float) -> list[bytes]:
        keyring = self._keyring
        packets = keyring.open(datagrams)
        if keyring.current is not None:
            self.opened_packets += len(datagrams)
        if keyring.newest_seen > keyring.number:  # The sender may already have discarded the old key.
            self.use_key(keyring.newest_seen, now)
        opened = [packet for packet in packets if packet is not None]
        if len(opened) < len(datagrams):
            keyring.keep([each for each, packet in zip(datagrams, packets, strict=True) if packet is None], address, now)
            self._unreadable(None, address, now)
        return opened

    def _data(self, host: KnetHost, packets: list[bytes], address: str, now: float) -> bytes | None:
        """Process data packets of one message; return the message if it is complete and addressed to this node."""
        link = host.by_address.get(address)
        if link is None or any(len(packet) <= PAYLOAD_AT for packet in packets):
            self._foreign(host.node_id, address, now)
            return None
        link.count("rx_data", packets)
        sequence, compression, count, channel = read_data(packets[0])
        exiting = sequence == EXIT_SEQUENCE and count == 1  # An exit notice may arrive after its sender's links went down.
        if not exiting:
            link.refused_at = inf  # The peer's port is evidently open.
        if not host.active_links and not exiting:
            # Bring the link up early, as libknet 1.27 does, but only if the peer is unreachable. Otherwise a lossy link would
            # come back up with the next message and take the traffic from a good link.
            if link.loss.losing:  # A lossy or flapping node would keep returning.
                return None
            if not link.fast_up(RECONNECT_PINGS if self._reconnects(host, link, now) else 1):
                return None
            self._up(host, link, now)
        if not sequence or channel:
            return None
        message = host.defragmenter.add(sequence, count, packets)
        if message is not None and compression:
            packed, message = message, decompress(compression, message)
            if message is None:
                self._logger.throttled(now, host.node_id).error("decompression_failed", node=host.node_id, algorithm=compression)
            else:
                self.decompressed.add(message, packed)
        if message is None or not self._is_for_this_node(message):
            return None
        return message

    def _is_for_this_node(self, frame: bytes) -> bool:
        """Return whether a frame is addressed to this node or to all. Truncated frames pass, so that the ring counts them."""
        target = frame[TARGET : TARGET + 4]
        return target == self._own_target or _TO_ALL.startswith(target)

    def packet_loss(self, persistent: bool, now: float, spacing: float = 0.0) -> None:
        """Check the links and, if the loss is persistent, send the fragments of large messages twice for a while.

        The packets of the next frame are spread over ``spacing`` seconds.
        """
        if spacing and self._spacer is None:
            self._spacing = (now, spacing)
        if persistent:
            self._copy_ticks = COPY_TICKS
        self._check_links(persistent, now)

    def handle_timer(self, now: float) -> None:
        """Send the spaced packets, pings and probes that are due."""
        if self._spacer is not None:
            self.datagrams += self._spacer.release(now)
            if self._spacer.done:
                self.end_spacing()
        super().handle_timer(now)

    def _update_limits(self) -> None:
        super()._update_limits()
        if self._spacer is not None:
            self.next_timer = min(self.next_timer, self._spacer.due)

    def _tick(self, now: float) -> None:
        self._copy_ticks = max(self._copy_ticks - 1, 0)
        for host in self.hosts.values():
            host.defragmenter.tick()
        super()._tick(now)
