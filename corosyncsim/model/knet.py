"""knet below the rings of simulated nodes: the settings of a run, and the links of one node's life.

``KnetLinks`` is to a simulated node what ``corosyncd.transport.knet`` is to the daemon: the same core above, and for each link a
simulated network in place of a socket.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from hashlib import shake_256
from random import Random
from typing import Final

from corosyncd.knet.config import KnetConfig, LinkConfig, LinkMode
from corosyncd.knet.crypto import Crypto, Encryption
from corosyncd.knet.knet import Knet
from corosyncd.knet.packets import UDP_HEADER
from corosyncd.log.event import LogEvent
from corosyncd.transport.backlog import Destination, SendBacklog
from corosyncd.transport.datagrams import LARGEST_TRAIN
from corosyncsim.network import FRAME_TYPE_OFFSET, Network

LINKS_LIMIT: Final = 8
NETMTU: Final = 65536
"""``totem.netmtu`` with knet."""
PONG_COUNT: Final = 2
HEADERS: Final = 20 + UDP_HEADER
KEY_SIZE: Final = 256
LARGEST_DAMAGED: Final = 2000


@dataclass(frozen=True, slots=True)
class KnetOptions:
    """What the configuration of a run says about its links; other settings have their defaults."""

    links: int = 1
    mode: LinkMode = LinkMode.PASSIVE
    preferred: int = 0
    """The link with the highest priority."""
    encrypted: bool = False
    """By aes256 and sha256."""
    knet_mtu: int = 0
    """Size of an IP packet; 0 finds it out for each path."""
    interface_mtu: int = 1500

    def __str__(self) -> str:
        mtu = f", knet_mtu {self.knet_mtu}" if self.knet_mtu else ""
        sealed = "encrypted" if self.encrypted else "in clear"
        return f"{self.links} links, {sealed}, {self.mode.value}, link {self.preferred} preferred{mtu}, MTU {self.interface_mtu}"


@cache
def address(link: int, host: int) -> str:
    """Of a host on a link."""
    return f"10.{link}.0.{host}"


@cache
def _host(address: str) -> int:
    return int(address.rpartition(".")[2])


def config(options: KnetOptions, node_id: int, hosts: Mapping[int, int], token: float) -> KnetConfig:
    """A node's configuration. ``hosts``: node ids to hosts; ``token``: the token timeout, which the heartbeat follows."""
    milliseconds = int(token * 1000)
    links = range(options.links)
    return KnetConfig(
        node_id=node_id,
        links={
            link: LinkConfig(
                ping_interval=milliseconds // (2 * PONG_COUNT) / 1000,
                ping_timeout=milliseconds // PONG_COUNT / 1000,
                pong_count=PONG_COUNT,
                priority=1 + (link == options.preferred),
            )
            for link in links
        },
        hosts={node: {link: address(link, host) for link in links} for node, host in hosts.items() if node != node_id},
        mode=options.mode,
        mtu=options.knet_mtu,
        eviction=2.2 * token,
    )


def encryption(seed: int, rotations: int = 0) -> Encryption:
    """The key file of a run's nodes after so many key rotations."""
    return Encryption("aes256", "sha256", shake_256(b"%d %d" % (seed, rotations)).digest(KEY_SIZE))


def salts(seed: int, process: str) -> Callable[[int], bytes]:
    """The random bytes of one process."""
    return Random(f"salts of {process}, {seed}").randbytes


class KnetLinks:
    """The links of one node during one life."""

    def __init__(
        self,
        host: int,
        settings: KnetConfig,
        crypto: Crypto | None,
        interface_mtu: int,
        networks: Sequence[Network],
        clock: Callable[[], float],
    ) -> None:
        """One network for each link; ``clock`` is the node's. Without ``crypto`` packets are in clear."""
        self.knet = Knet(settings, clock(), crypto)
        self._host = host
        self._largest = interface_mtu - HEADERS
        self._interface_mtu = interface_mtu
        self._networks = networks
        self._clock = clock
        self._backlog = SendBacklog()
        self.before_frames: Callable[[bytes], None] | None = None
        """For faults: called with the first frame of each send."""

    def send(self, frames: list[bytes], target: int, token: bytes | None) -> None:
        """Frames for every node, followed by a token for one."""
        if frames and self.before_frames is not None:
            self.before_frames(frames[0])
        while len(frames) > 1 and len(frames[0]) > LARGEST_TRAIN // 2:  # As the transport does.
            self.knet.send(frames[:1])
            frames = frames[1:]
        self.knet.send(frames, target, token)
        self._send()

    def prepare_exit_notice(self, frame: bytes) -> Callable[[], None]:
        """Seal an exit notice now; returns what sends it on every link, whatever their state."""
        sealed = [self.knet.exit_packets(frame, link) for link in range(len(self._networks))]

        def announce() -> None:
            for link, packets in enumerate(sealed):
                for addresses in self.knet.config.hosts.values():
                    self._networks[link].send(self._host, _host(addresses[link]), packets)

        return announce

    def receive(self, link: int, buffer: bytes, segment_size: int, host: int) -> list[tuple[bytes, int]]:
        """Read a datagram, or a train of them; the frames that they complete, each with the node that sent it."""
        size = len(buffer)
        datagrams = [buffer] if segment_size >= size else [buffer[at : at + segment_size] for at in range(0, size, segment_size)]
        frames = self.knet.receive(datagrams, address(link, host), self._clock())
        if self.knet.datagrams:
            self._send()
        if frames and self._networks[0].mutes(host, self._host):
            return [
                (frame, node)
                for frame, node in frames
                if not self._networks[0].swallows(host, self._host, frame[FRAME_TYPE_OFFSET])
            ]
        return frames

    def refused(self, link: int, host: int, offender: int) -> list[int]:
        """A datagram for a host was refused by an offender; the nodes that refuse on every link."""
        self.knet.port_refused(link, address(link, host), self._clock(), by_host=offender == host)
        self._send()
        nodes, self.knet.refused_hosts = self.knet.refused_hosts, []
        return nodes

    @property
    def next_timer(self) -> float:
        """When ``handle_timer`` wants to be called."""
        return min(self.knet.next_timer, self._backlog.next_timer)

    def handle_timer(self, now: float) -> None:
        """Retry refused datagrams, and send the pings and probes that are due."""
        if self._backlog.queues:
            self._backlog.retry(self._send_again, now)
        self.knet.handle_timer(now)
        self._send()

    def connected(self) -> frozenset[tuple[int, int]]:
        """(link, node) of every link that is up."""
        return frozenset(
            (number, node) for node, host in self.knet.hosts.items() for number, link in host.links.items() if link.connected
        )

    def notices(self) -> list[LogEvent]:
        """What there is to log."""
        notices, self.knet.notices = self.knet.notices, []
        return notices

    def _send(self) -> None:
        datagrams, self.knet.datagrams = self.knet.datagrams, []
        for link, target, packets in datagrams:
            if len(packets[0]) > self._largest:  # The others of a message are no longer than its first.
                self.knet.too_large(link, target, self._interface_mtu, self._clock())
                packets = [packet for packet in packets if len(packet) <= self._largest]
            network = self._networks[link]
            accepted = 0 if (link, target) in self._backlog.queues else network.accepts(self._host, len(packets))
            if accepted < len(packets):
                self._backlog.add((link, target), packets[accepted:], self._clock())
                packets = packets[:accepted]
            network.send(self._host, _host(target), packets)

    def _send_again(self, destination: Destination, packet: bytes) -> bool:
        link, target = destination
        if not self._networks[link].accepts(self._host, 1):
            return False
        self._networks[link].send(self._host, _host(target), (packet,))
        return True


def damaged_in_clear(random: Random, packet: bytes) -> bytes:
    """A packet that everybody can see is damaged: cut within its header, of another version, type or host, or all foreign."""
    choice = random.randrange(5)
    if choice == 0:
        return packet[: random.randrange(1, 7)]
    if choice == 1:
        return bytes((random.randrange(2, 256),)) + packet[1:]
    if choice == 2:
        return packet[:1] + bytes((random.randrange(0x85, 0x100),)) + packet[2:]
    if choice == 3:
        return packet[:2] + b"\xff\xff" + packet[4:]
    return b"\xff" + random.randbytes(random.randrange(1, LARGEST_DAMAGED))


def damaged_when_sealed(random: Random, packet: bytes) -> bytes:
    """Any damage: the digest shows it."""
    choice = random.randrange(4)
    at = random.randrange(len(packet))
    if choice == 0:
        return packet[:at] or b"\0"
    if choice == 1:
        return packet + random.randbytes(random.randrange(1, 64))
    if choice == 2:
        return random.randbytes(random.randrange(1, LARGEST_DAMAGED))
    return packet[:at] + bytes((packet[at] ^ random.randrange(1, 256),)) + packet[at + 1 :]
