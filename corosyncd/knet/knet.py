"""The knet layer of one node, which converts between Totem frames and datagrams without I/O.

The driver calls ``send``, ``receive``, ``handle_timer`` and the methods that report socket errors. It then transmits
``datagrams`` and consumes ``notices`` and ``refused_hosts``. Network input never causes a method to raise. Source:
docs/protocol/knet.md §2 (data path), §3 (heartbeat), §4 (path MTU).
"""

from __future__ import annotations

from math import inf
from typing import Final, NamedTuple
from zlib import crc32

from corosyncd.knet.compression import Compression, CompressionCounters, decompress
from corosyncd.knet.config import KnetConfig, LinkMode
from corosyncd.knet.crypto import Crypto
from corosyncd.knet.host import Host
from corosyncd.knet.keyring import Keyring
from corosyncd.knet.link import Link
from corosyncd.knet.packets import (
    COMMON,
    LINK_AT,
    NUMBER_AT,
    PAYLOAD_AT,
    PING,
    PMTUD,
    SMALLEST_PATH,
    TIME,
    VERSION,
    VERSION_AT,
    Overhead,
    PacketType,
    fragments,
    read_common,
    read_data,
)
from corosyncd.knet.path_mtu import PRECISE, PathMtu
from corosyncd.knet.quality import BURST
from corosyncd.knet.survey import Survey
from corosyncd.log.api import make_logger
from corosyncd.log.event import LogEvent
from corosyncd.named_tuples import maker

TICK: Final = 0.2
"""Seconds between heartbeat ticks, at which pings are sent and link timeouts are checked."""
COUNTER_PING: Final = 8191
"""Messages between extra pings, which carry the sequence number to peers that receive none of those messages."""
EXIT_SEQUENCE: Final = 0xC000
"""Sequence number of an exit notice, which is sealed long before it is sent."""
NOTICE_COPIES: Final = 3
COPY_TICKS: Final = 2
"""Ticks after persistent loss during which the fragments of large messages are sent twice."""
COPIED_FROM: Final = 8
"""Fragments from which a message is sent twice. At 5 % loss, that raises the odds for 47 fragments from 9 % to 89 %."""
LINKS: Final = 8
ETHERNET_MTU: Final = 1500
TARGET: Final = 9
"""Offset of the four-byte target node id in a Totem frame; 0 addresses all nodes."""
_TO_ALL: Final = bytes(4)
_SMALLEST_PACKET: Final = 7
_DATA: Final = int(PacketType.DATA)
_NO_OVERHEAD: Final = Overhead()


def _by_message(packets: list[bytes]) -> list[list[bytes]]:
    """Group consecutive packets that share a header prefix, as the fragments of one message do."""
    runs: list[list[bytes]] = []
    head = b""
    for packet in packets:
        if len(head) == NUMBER_AT and packet.startswith(head):
            runs[-1].append(packet)
        else:
            head = packet[:NUMBER_AT]
            runs.append([packet])
    return runs


class Datagrams(NamedTuple):
    """Datagrams to send in order to one address on one link. A message's fragments have equal length, except the last."""

    link: int
    address: str
    packets: list[bytes]


_datagrams: Final = maker(Datagrams)


class Knet:
    """The knet endpoint of one node, with its links to all peers."""

    def __init__(self, config: KnetConfig, now: float, crypto: Crypto | None = None) -> None:
        """Start with all links down. Without ``crypto``, packets are not encrypted."""
        self.datagrams: list[Datagrams] = []
        """Outgoing datagrams; the driver empties the list."""
        self.notices: list[LogEvent] = []
        self._logger = make_logger(self._log)
        self.refused_hosts: list[int] = []
        """Hosts whose port is closed on every link, once for each refusal."""
        self.hosts: dict[int, Host] = {}
        self.next_timer = now
        """When ``handle_timer`` is next due."""
        self.sealed_packets = 0
        self.opened_packets = 0
        self.uncompressed_packets = 0
        self.compressed = CompressionCounters()
        self.decompressed = CompressionCounters()
        self._tick_at = now
        self._sequence = 0
        self._payload = 0
        self._copy_ticks = 0
        self._survey = Survey()
        self._links: list[Link] = []
        self._keyring = Keyring(crypto, self._is_clear_packet)
        self.configure(config, now)

    def configure(self, config: KnetConfig, now: float) -> None:
        """Apply new settings; unchanged links keep their state. For keys, see ``add_key``, ``use_key`` and ``drop_keys``."""
        self.config = config
        self._own_target = config.node_id.to_bytes(4, "little")
        self._in_turn = config.mode is LinkMode.RR
        self._compression = Compression(config.compression, config.compression_threshold, config.compression_level)
        for node_id in self.hosts.keys() - config.hosts.keys():
            del self.hosts[node_id]
        for node_id, addresses in config.hosts.items():
            host = self.hosts.setdefault(node_id, Host(node_id))
            links = {}
            for number, address in addresses.items():
                link = host.links.get(number)
                if link is None or link.address != address:
                    path = PathMtu(40 if ":" in address else 20, self._overhead, config.pmtud_interval, config.mtu, now)
                    link = Link(node_id, number, address, config.links[number], path, now)
                link.configure(config.links[number], now)
                link.path.configure(config.pmtud_interval, config.mtu, now)
                links[number] = link
            host.set_links(links)
            host.choose_carriers(config.mode)
        self._links = [link for host in self.hosts.values() for link in host.links.values()]
        self._measure()

    # Keys

    def add_key(self, crypto: Crypto | None) -> int:
        """Accept an additional key (None for no encryption) and return its number.

        This node switches to the key as soon as a peer uses it.
        """
        return self._keyring.add(crypto)

    def catch_up(self, now: float) -> None:
        """After ``add_key``: handle the recent heartbeats that were sealed with that key before it was loaded.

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
        self._measure()

    def drop_keys(self) -> None:
        """Discard all keys but the current one."""
        self._keyring.drop_others()

    @property
    def fingerprint(self) -> int:
        """``Encryption.fingerprint`` of the key that seals outgoing packets."""
        return self._keyring.current.fingerprint if self._keyring.current else 0

    @property
    def _overhead(self) -> Overhead:
        return self._keyring.current.overhead if self._keyring.current else _NO_OVERHEAD

    def clear(self) -> None:
        """Reset the counters."""
        self.sealed_packets = self.opened_packets = self.uncompressed_packets = 0
        self.compressed, self.decompressed = CompressionCounters(), CompressionCounters()
        for link in self._links:
            link.clear()

    # Data path

    def send(self, frames: list[bytes], target: int = 0, token: bytes | None = None) -> None:
        """Send ``frames`` to every reachable peer, then ``token`` to ``target``."""
        reachable = [host for host in self.hosts.values() if host.carriers]
        if not reachable:
            return
        messages = [self._fragments(frame, to_all=True) for frame in frames]
        receiver = self.hosts.get(target) if token is not None else None
        if receiver is not None and receiver.carriers and token is not None:
            addressed = token[:TARGET] + target.to_bytes(4, "little") + token[TARGET + 4 :]
            messages.append(self._fragments(addressed, to_all=False))
        else:
            receiver = None
        messages = self._seal(messages)
        if self._copy_ticks:
            messages = [packets * 2 if len(packets) >= COPIED_FROM else packets for packets in messages]
            # Rotate the peer order: an overflowing queue drops the last peers' copies, also of every retransmit. The start is
            # hashed, since a fixed step can fall in with the pattern of lost tokens and starve one peer indefinitely.
            first = crc32(str(self._sequence).encode()) % len(reachable)
            reachable = reachable[first:] + reachable[:first]
        if self._in_turn:
            for host in reachable:
                self._carry_in_turn(host, messages if host is receiver or receiver is None else messages[:-1])
            return
        whole = [packet for message in messages for packet in message]
        to_others = whole if receiver is None else whole[: len(whole) - len(messages[-1])]
        for host in reachable:
            packets = whole if host is receiver else to_others
            if packets:
                for link in host.carriers:
                    self._put(link, "tx_data", packets)

    def exit_packets(self, frame: bytes, link: int) -> list[bytes]:
        """Sealed packets that deliver a short frame at any later time, whatever the sequence number is by then.

        A counter ping first moves the receiver's duplicate filter half a cycle away from EXIT_SEQUENCE.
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
        crypto = self._keyring.current
        if crypto is None:
            return messages
        packets = [packet for message in messages for packet in message]
        self.sealed_packets += len(packets)
        if len(messages) == 1:
            return [crypto.seal(packets)]
        sealed = iter(crypto.seal(packets))
        return [[next(sealed) for _ in message] for message in messages]

    def _carry_in_turn(self, host: Host, messages: list[list[bytes]]) -> None:
        for message in messages:
            self._put(host.carriers[0], "tx_data", message)
            host.carriers.append(host.carriers.pop(0))

    def _put(self, link: Link, what: str, packets: list[bytes]) -> None:
        link.count(what, packets)
        self.datagrams.append(_datagrams((link.number, link.address, packets)))

    def receive(self, datagrams: list[bytes], address: str, now: float) -> list[tuple[bytes, int]]:
        """Process datagrams from ``address``; return the completed Totem frames, each with its sender's node id."""
        frames: list[tuple[bytes, int]] = []
        # A message's fragments arrive consecutively, so their common header is parsed only once.
        for packets in _by_message(self._open(datagrams, address, now)):
            head = packets[0]
            if len(head) < _SMALLEST_PACKET or head[VERSION_AT] != VERSION:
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

    def _is_clear_packet(self, datagram: bytes) -> bool:
        """Return whether a datagram starts with a peer's plaintext header, rather than with a salt."""
        if len(datagram) < _SMALLEST_PACKET or datagram[0] != VERSION:
            return False
        kind, node_id = read_common(datagram)
        return kind in tuple(PacketType) and node_id in self.hosts

    def _data(self, host: Host, packets: list[bytes], address: str, now: float) -> bytes | None:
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
        if not host.carriers and not exiting:
            # Only for an unreachable peer: otherwise a lossy link would come back up with the next message and take the
            # traffic from a good link.
            if not link.fast_up():
                return None
            self._up(host, link, now)
        if not sequence or channel:
            return None
        message = host.assembly.add(sequence, count, packets)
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
        return _TO_ALL.startswith(target) or target == self._own_target

    # Heartbeat and path MTU

    def _control(self, host: Host, kind: int, packet: bytes, address: str, now: float) -> None:
        link = host.links.get(packet[LINK_AT] % LINKS)
        if link is None or (self.config.block_unlisted and link.address != address):
            self._foreign(host.node_id, address, now)
        elif kind == PacketType.PING and len(packet) == PING.size:
            *_, sequence, timed = PING.unpack(packet)
            link.count("rx_ping", [packet])
            host.assembly.ping(sequence, bool(timed))
            self._answer(link, PacketType.PONG, packet, "tx_pong")
        elif kind == PacketType.PONG and len(packet) == PING.size:
            seconds, nanoseconds = TIME.unpack_from(packet, 7)
            link.count("rx_pong", [packet])
            if seconds < 0:
                link.quality.unanswered -= int(seconds == self._survey.stamp and link.quality.unanswered > 0)
            elif link.pong(seconds + nanoseconds / 1e9, now) or (self._reconnects(host, link, now) and link.fast_up()):
                self._up(host, link, now)
        elif kind == PacketType.PMTUD and len(packet) >= PMTUD.size:
            link.count("rx_pmtu", [packet])
            self._answer(link, PacketType.PMTUD_REPLY, packet[: PMTUD.size], "")
        elif kind == PacketType.PMTUD_REPLY and len(packet) >= PMTUD.size:
            link.count("rx_pmtu", [packet])
            if link.path.answered(int.from_bytes(PMTUD.unpack_from(packet)[-1], "little"), now):
                self._tell_mtu(link)
            host.choose_carriers(self.config.mode)
            self._measure()
        else:  # Without a key, an authenticated but unencrypted heartbeat merely looks too long.
            self._keyring.keep([packet], address, now)

    def _reconnects(self, host: Host, link: Link, now: float) -> bool:
        return self.config.fast_ping and host.reconnects(link, self.config.eviction, now)

    def _answer(self, link: Link, kind: PacketType, packet: bytes, what: str) -> None:
        """Echo a ping or probe with the reply type and this node's id."""
        answer = COMMON.pack(VERSION, kind, self.config.node_id) + packet[COMMON.size :]
        self._put_control(link, what, answer)

    def _put_control(self, link: Link, what: str, packet: bytes) -> None:
        packets = self._keyring.current.seal([packet]) if self._keyring.current else [packet]
        if what:  # Upstream does not count its probe replies.
            link.count(what, packets)
        self.datagrams.append(Datagrams(link.number, link.address, packets))

    def _ping(self, link: Link, now: float, *, timed: bool) -> None:
        time = TIME.pack(int(now), int(now % 1 * 1e9))
        packet = PING.pack(VERSION, PacketType.PING, self.config.node_id, link.number, time, self._sequence, timed)
        self._put_control(link, "tx_ping", packet)

    def handle_timer(self, now: float) -> None:
        """Send the pings and probes that are due, and take down links that have timed out."""
        if now >= self._tick_at:
            late, self._tick_at = now - self._tick_at, now + TICK
            self._copy_ticks = max(self._copy_ticks - 1, 0)
            if len(self.config.links) > 1 and self.config.mode is not LinkMode.ACTIVE:
                self._compare_links(now)
            for host in self.hosts.values():
                host.assembly.tick()
                for link in host.links.values():
                    if late > TICK and not link.in_doubt:  # This process was paused and sent no pings.
                        link.seen_at = min(now, link.seen_at + late)
                    if link.silent(now):
                        self._down(host, link, now)
                    if now >= link.ping_at or (self.config.fast_ping and link.in_doubt) or self._reconnects(host, link, now):
                        link.ping_at = now + link.config.ping_interval
                        link.pinged_at = now
                        self._ping(link, now, timed=True)
        for link in self._links:
            if link.connected and now >= link.path.due:
                self._probe(link, now)
        self._measure()

    def packet_loss(self, persistent: bool, now: float) -> None:
        """React to loss on the ring: look for a better link and, if the loss is persistent, verify the path MTU."""
        self._survey.loss_seen(now)
        if persistent:
            self._copy_ticks = COPY_TICKS
            for host in self.hosts.values():
                for link in host.carriers:
                    link.path.verify(link.latency / 1e6, now)
            self._measure()

    def _compare_links(self, now: float) -> None:
        for link in self._survey.judge(now):
            if link in self._links:  # A reload may have removed it.
                self.hosts[link.host].choose_carriers(self.config.mode)
                peer = self._logger.bind(node=link.host, name=self._name(link), link=link.number, address=link.address)
                if link.quality.lossy:
                    peer.warning("link_lossy")
                else:
                    peer.notice("link_clean")
        for link in self._survey.next_burst(self.hosts.values(), now):
            for _ in range(BURST):
                self._ping(link, float(self._survey.stamp), timed=True)

    def _probe(self, link: Link, now: float) -> None:
        size, plain = link.path.probe(now, link.config.ping_timeout)
        if not link.path.usable:
            self.hosts[link.host].choose_carriers(self.config.mode)
        head = PMTUD.pack(VERSION, PacketType.PMTUD, self.config.node_id, link.number, size.to_bytes(2, "little"))
        self._put_control(link, "tx_pmtu", head.ljust(plain, b"\0"))

    def too_large(self, number: int, address: str, largest: int, now: float) -> None:
        """Handle EMSGSIZE for an address. ``largest`` is the reported MTU in bytes, or 0 if unknown."""
        for link in self._links:
            if link.number == number and link.address == address:
                link.path.refused(largest, now)
        self._measure()

    def send_failed(self, number: int, address: str) -> None:
        """Count a datagram that this host could not send."""
        for link in self._links:
            if link.number == number and link.address == address:
                link.send_errors += 1

    def port_refused(self, number: int, address: str, now: float, *, by_host: bool = True) -> None:
        """Handle an ICMP error for an address: its link goes down unless a pong arrives soon.

        ``by_host`` means that the peer's host itself reported a closed port. That is counted, but proves nothing about its
        daemon.
        """
        for host in self.hosts.values():
            link = host.links.get(number)
            if link is None or link.address != address or not link.connected:
                continue
            link.port_closed = by_host
            connected = [each for each in host.links.values() if each.connected]
            if link.refused_at == inf:
                link.refused_at = now
                for other in connected:
                    if other.refused_at == inf:
                        self._ping(other, now, timed=True)
            if by_host and all(each.refused_at < inf for each in connected):
                self.refused_hosts.append(host.node_id)

    def _up(self, host: Host, link: Link, now: float) -> None:
        link.path.restart(self._overhead, now)
        host.choose_carriers(self.config.mode)
        self._measure()
        self._logger.info("link_up", node=link.host, name=self._name(link), link=link.number, address=link.address)

    def _down(self, host: Host, link: Link, now: float) -> None:
        silence = now - link.seen_at
        link.down(now)
        host.choose_carriers(self.config.mode)
        self._measure()
        refusal = "its port is closed" if link.port_closed else "the network reports it unreachable"
        cause = refusal if link.refused_at < inf else f"no response for {silence:.1f} s"
        self._logger.warning(
            "link_down",
            node=link.host,
            name=self._name(link),
            link=link.number,
            address=link.address,
            reason=cause,
            reachable=bool(host.carriers),
        )

    def _measure(self) -> None:
        """Recompute the next deadline, and the fragment size: the largest that all connected links can carry."""
        paths = [link.path for link in self._links if link.connected]
        self._payload = min([path.payload for path in paths], default=self._overhead.largest_payload(SMALLEST_PATH))
        self.next_timer = min([self._tick_at, *(path.due for path in paths)])

    # Logging

    def _log(self, event: LogEvent) -> None:
        self.notices.append(event)

    def _name(self, link: Link) -> str:
        return self.config.names.get(link.host, "")

    def _tell_mtu(self, link: Link) -> None:
        narrow = link.path.mtu < ETHERNET_MTU - 2 * PRECISE  # The search and the cipher's blocks round down.
        name, mtu = self._name(link), link.path.mtu
        if narrow:
            self._logger.notice("link_mtu_low", node=link.host, name=name, link=link.number, address=link.address, mtu=mtu)
        else:
            self._logger.info("link_mtu", node=link.host, name=name, link=link.number, address=link.address, mtu=mtu)

    def _unreadable(self, packet: bytes | None, address: str, now: float) -> None:
        link = next((link for link in self._links if link.address == address), None)
        if link is None or link.connected:
            return  # The transport counts unknown sources, and on a connected link a key change is in progress.
        self._logger.throttled(now, address).warning(
            "crypto_mismatch",
            node=link.host,
            name=self._name(link),
            link=link.number,
            address=address,
            local_encryption=packet is None,
        )

    def _foreign(self, node_id: int, address: str, now: float) -> None:
        self._logger.throttled(now, address).warning("sender_mismatch", node=node_id, address=address)
