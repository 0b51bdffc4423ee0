"""Knet cores connected by in-memory networks, in virtual time."""

from __future__ import annotations

import hashlib
import heapq
import itertools
from collections.abc import Callable

from corosyncd.knet.config import KnetConfig, LinkConfig, LinkMode
from corosyncd.knet.crypto import Crypto
from corosyncd.knet.knet import Knet

LINK = LinkConfig(ping_interval=0.25, ping_timeout=0.5)
DELAY = 0.001


def crypto(name: str = "key", cipher: str = "aes256", hash_name: str = "sha256") -> Crypto:
    """Return a Crypto whose key and random bytes are derived deterministically from ``name``."""
    counter = itertools.count()

    def random(size: int) -> bytes:
        return hashlib.shake_128(f"{name}{next(counter)}".encode()).digest(size)

    return Crypto(cipher, hash_name, hashlib.shake_256(name.encode()).digest(256), random)


class Network:
    """Nodes 1 to n, with ``links`` links each. A datagram is dropped if ``lose(link, sender, receiver, packet)`` is true."""

    def __init__(
        self,
        nodes: int = 2,
        links: int = 1,
        mode: LinkMode = LinkMode.PASSIVE,
        keys: dict[int, Crypto | None] | None = None,
        interface_mtu: int = 1500,
        **options: object,
    ) -> None:
        self.now = 100.0
        self.interface_mtu = interface_mtu
        self.lose: Callable[[int, int, int, bytes], bool] = lambda link, sender, receiver, packet: False
        self.frames: dict[int, list[bytes]] = {node: [] for node in range(1, nodes + 1)}
        self.notices: dict[int, list[str]] = {node: [] for node in range(1, nodes + 1)}
        self._queue: list[tuple[float, int, int, str, bytes]] = []
        self._order = itertools.count()
        self.configs = {
            node: KnetConfig(
                node_id=node,
                links={link: LinkConfig(0.25, 0.5, priority=link + 1) for link in range(links)},
                hosts={other: {link: address(link, other) for link in range(links)} for other in self.frames if other != node},
                mode=mode,
                **options,  # type: ignore[arg-type]
            )
            for node in self.frames
        }
        self.nodes = {node: Knet(config, self.now, (keys or {}).get(node)) for node, config in self.configs.items()}

    def run(self, seconds: float) -> None:
        """Advance virtual time, delivering datagrams and firing timers."""
        end = self.now + seconds
        while True:
            self._collect()
            at = min([*(node.next_timer for node in self.nodes.values()), *(item[0] for item in self._queue[:1])])
            if at > end:
                self.now = end
                return
            self.now = max(self.now, at)
            if self._queue and self._queue[0][0] <= self.now:
                _, _, receiver, source, packet = heapq.heappop(self._queue)
                if receiver in self.nodes:
                    received = self.nodes[receiver].receive([packet], source, self.now)
                    self.frames[receiver] += [frame for frame, _host in received]
            else:
                for node in self.nodes.values():
                    if node.next_timer <= self.now:
                        node.handle_timer(self.now)

    def _collect(self) -> None:
        for sender, node in self.nodes.items():
            datagrams, node.datagrams = node.datagrams, []
            for link, target, packets in datagrams:
                receiver = int(target.rpartition(".")[2])
                for packet in packets:
                    if len(packet) + 28 > self.interface_mtu:
                        node.too_large(link, target, self.interface_mtu, self.now)
                    elif not self.lose(link, sender, receiver, packet):
                        item = (self.now + DELAY, next(self._order), receiver, address(link, sender), packet)
                        heapq.heappush(self._queue, item)
            self.notices[sender] += [notice.text for notice in node.notices]
            node.notices.clear()


def address(link: int, node: int) -> str:
    """Return a node's address on a link."""
    return f"10.{link}.0.{node}"


def frame(content: bytes, target: int = 0) -> bytes:
    """Prefix ``content`` with the part of a Totem header that knet reads."""
    return b"\x70\xc0\x03\x01\x02" + (1).to_bytes(4, "little") + target.to_bytes(4, "little") + content
