"""Plays nodes 2 to N of an encrypted knet ring for one real daemon, node 1: ``stand_ins.py KEY_FILE ADDRESS...``.

Each stand-in has its own address, pings and joins, and repeats whatever node 1 multicasts. The daemon therefore gets the packets
of a large ring with the ``standard`` timers, while the host's load grows only linearly with the size. The commands on standard
input concern the last node: ``lose``, ``boot`` and ``join``. Standard output reports each ``gather`` and ``commit NODES``.
The program exits when its input is closed.
"""

from __future__ import annotations

import os
import select
import socket
import struct
import sys
from collections import deque
from collections.abc import Iterable, Sequence
from math import inf
from pathlib import Path
from time import monotonic
from typing import Final

from corosyncd.knet.config import KnetConfig, LinkConfig
from corosyncd.knet.crypto import Crypto
from corosyncd.knet.knet import Knet
from corosyncd.totem import wire
from corosyncd.totem.capabilities import QUARANTINE_COUNT
from corosyncd.totem.sequence import MASK
from corosynclab.namespaces import PORT

HOP: Final = 0.0001
"""Seconds that the token spends at each stand-in."""
JOIN_PERIOD: Final = 0.05
PING_INTERVAL: Final = 0.912
LINK_TIMEOUT: Final = 600
"""Seconds. A stand-in never gives up its link, so that a busy host does not change the ring."""
WINDOW: Final = 50
DATA_SIZES: Final = range(81, 1000)
"""Sizes of datagrams that are neither pings nor MTU probes. One copy of each multicast is enough, so only node 2 opens them."""
NODE_INFO: Final = b"\1\0\1\0a" + struct.pack("<I", 5 << 16)
"""The start of votequorum's NODEINFO message, which names its sender."""
NODE_INFO_SENDER: Final = 21


def _attributed(frame: bytes, layout: wire.Layout, **fields: int) -> bytearray:
    copy = bytearray(frame)
    for field, value in fields.items():
        struct.pack_into("<I", copy, layout.offsets[field], value)
    return copy


class StandIn:
    """One node's socket, and its link to the daemon."""

    def __init__(self, node: int, address: str, daemon: str, crypto: Crypto, first_ping: float) -> None:
        self.node = node
        self.join_at = 0.0
        self.socket = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.socket.bind((address, PORT))
        self._daemon = daemon
        self._crypto = crypto
        self.boot(first_ping)

    def boot(self, now: float) -> None:
        """Start with the link down."""
        links = {0: LinkConfig(PING_INTERVAL, LINK_TIMEOUT)}
        self.knet = Knet(KnetConfig(self.node, links, {1: {0: self._daemon}}, mtu=1500, fast_ping=False), now, self._crypto)

    def receive(self, datagram: bytes) -> list[bytes]:
        """Reply to a ping or probe, or return the frames that the datagram completes."""
        frames = [frame for frame, _ in self.knet.receive([datagram], self._daemon, monotonic())]
        self.send()
        return frames

    def send(self, *frames: bytes, token: bytes | None = None) -> None:
        """Send these frames, and whatever knet has queued."""
        if frames or token:
            self.knet.send(list(frames), 1, token)
        datagrams, self.knet.datagrams, self.knet.notices = self.knet.datagrams, [], []
        for each in datagrams:
            for packet in each.packets:
                self.socket.sendto(packet, (self._daemon, PORT))


class RestOfRing:
    """The state that all stand-ins share. They agree with whatever the daemon proposes."""

    def __init__(self, addresses: Sequence[str], crypto: Crypto) -> None:
        self.size = len(addresses)
        self.nodes = {
            node: StandIn(node, address, addresses[0], crypto, monotonic() + PING_INTERVAL * node / self.size)
            for node, address in enumerate(addresses[1:], 2)
        }
        self.alive = set(self.nodes)
        self._members: tuple[int, ...] = ()
        self._sequence = 4
        self._join: wire.MembJoin | None = None
        """The proposal during a gather."""
        self._token: wire.OrfToken | wire.CommitToken | None = None
        self._token_at = 0.0
        self._last_token = b""
        self._unsent: deque[tuple[int, bytes]] = deque()
        self._frames: dict[int, bytes] = {}

    def command(self, word: str) -> None:
        """Carry out a line of standard input."""
        if word == "lose":
            self.alive.discard(self.size)
        elif word == "boot":
            self.alive.add(self.size)
            self.nodes[self.size].boot(monotonic())
        else:
            self._gather(self._members, ())

    def receive(self, frame: bytes, now: float) -> None:
        """Handle a frame from the daemon."""
        kind = frame[wire.HEADER.offsets["type"]]
        operational = bool(self._members) and self._join is None
        if kind == wire.FrameType.MEMB_JOIN:
            join = wire.decode_memb_join(frame)
            if join.nodeid and self._members and join.ring_seq >= self._sequence:
                self._gather(join.proc, join.failed)
        elif kind == wire.FrameType.COMMIT_TOKEN and frame != self._last_token:
            self._hold(frame, self._commit(wire.decode_commit_token(frame)), now)
        elif kind == wire.FrameType.ORF_TOKEN and frame != self._last_token:
            if operational and self.alive.issuperset(self._members[1:]):
                self._hold(frame, wire.decode_orf_token(frame), now)
        elif kind == wire.FrameType.MCAST and operational and wire.sequence_of(frame) not in self._frames:
            self._frames[wire.sequence_of(frame)] = frame
            self._unsent += [(node, frame) for node in self._members[1:]]

    def _gather(self, proc: Iterable[int], failed: Iterable[int]) -> None:
        proposed = tuple(sorted({1, *proc, *self.alive}))
        join = wire.memb_join(sender=1, ring_seq=self._sequence, proc=proposed, failed=tuple(sorted(failed)))
        if join != self._join:
            if self._join is None:
                print("gather", flush=True)
            self._join, self._token = join, None
            for each in self.nodes.values():
                each.join_at = 0.0

    def _hold(self, frame: bytes, token: wire.OrfToken | wire.CommitToken, now: float) -> None:
        self._last_token, self._token, self._token_at = frame, token, now + HOP * self.size

    def _commit(self, token: wire.CommitToken) -> wire.CommitToken:
        """Return the commit token as it would be after every stand-in had forwarded it."""
        others = len(token.addresses) - 1
        if token.memb_index == 1:
            print("commit", others + 1, flush=True)
            first, marks = token.entries[0], others * token.retrans_flg  # Only corosyncd marks the token.
            entries = [first if node in self._members else wire.CommitEntry(node, 4, 0, 0, 1) for node in token.addresses[1:]]
            token = token._replace(
                entries=(first, *entries),
                memb_index=others + 1,
                retrans_flg=token.retrans_flg + marks,
                encapsulated=token.encapsulated + marks,
                token_seq=token.token_seq + marks * (1 - QUARANTINE_COUNT),
            )
            self._members, self._sequence, self._join = token.addresses, token.ring_sequence, None
            self._unsent.clear()
            self._frames.clear()
        return token._replace(token_seq=(token.token_seq + others) & MASK, nodeid=token.addresses[-1])

    def _rotate(self, token: wire.OrfToken) -> wire.OrfToken:
        """Send the stand-ins' frames of one rotation, and return the token that follows them."""
        last = self.nodes[self._members[-1]]
        last.send(*[self._frames[request.seq] for request in token.rtr if request.seq in self._frames])
        seq = token.seq
        for _ in range(min(WINDOW, len(self._unsent))):
            (node, frame), seq = self._unsent.popleft(), seq + 1
            copy = _attributed(frame, wire.MCAST, nodeid=node, system_from=node, node_id=node, seq=seq)
            if (start := copy.find(NODE_INFO)) >= 0 and copy[start + NODE_INFO_SENDER] == 1:
                copy[start + NODE_INFO_SENDER] = node
            self._frames[seq] = bytes(copy)
            self.nodes[node].send(self._frames[seq])
        token_seq = (token.token_seq + len(self._members) - 1) & MASK
        return token._replace(nodeid=last.node, seq=seq, aru=token.aru if token.aru_addr else seq, rtr=(), token_seq=token_seq)

    def handle_timers(self, now: float) -> float:
        """Send the token, pings and joins that are due, and return when to call this again."""
        if self._token is not None and now >= self._token_at:
            token, self._token = self._token, None
            frame = (
                wire.encode_orf_token(self._rotate(token))
                if isinstance(token, wire.OrfToken)
                else wire.encode_commit_token(token)
            )
            self.nodes[self._members[-1]].send(token=frame)
        due = inf if self._token is None else self._token_at
        join = b"" if self._join is None else wire.encode_memb_join(self._join)
        for each in (self.nodes[node] for node in self.alive):
            if now >= each.knet.next_timer:
                each.knet.handle_timer(now)
                each.send()
            if join and now >= each.join_at:
                # The first joins come together, and their repeats are spread over the period.
                each.join_at = now + JOIN_PERIOD * (1 if each.join_at else 1 + each.node / self.size)
                each.send(bytes(_attributed(join, wire.MEMB_JOIN, nodeid=each.node, system_from=each.node)))
            due = min(due, each.knet.next_timer, each.join_at if join else inf)
        return max(due, now + 0.001)


def main() -> None:
    """Serve the daemon until standard input is closed."""
    ring = RestOfRing(sys.argv[2:], Crypto("aes256", "sha256", Path(sys.argv[1]).read_bytes(), os.urandom))
    by_descriptor = {each.socket.fileno(): each for each in ring.nodes.values()}
    ready = select.epoll()
    for descriptor in (sys.stdin.fileno(), *by_descriptor):
        ready.register(descriptor, select.EPOLLIN)
    due = 0.0
    while True:
        for descriptor, _ in ready.poll(max(0.0, due - monotonic())):
            if (node := by_descriptor.get(descriptor)) is None:
                if not (line := os.read(descriptor, len("lose\n"))):
                    return
                ring.command(line.decode().strip())
                due = 0.0
                continue
            datagram = node.socket.recv(65536)
            if node.node in ring.alive and (node.node == 2 or len(datagram) not in DATA_SIZES):
                for frame in node.receive(datagram):
                    if node.node == 2:
                        ring.receive(frame, monotonic())
                        due = 0.0
        if monotonic() >= due:
            due = ring.handle_timers(monotonic())


if __name__ == "__main__":
    main()
