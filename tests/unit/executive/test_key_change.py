"""Key rotation on real rings with real encryption: every node must remain able to decrypt the others' frames."""

from __future__ import annotations

import itertools
import math
import os
import random
from collections.abc import Callable

import pytest

from coroipc.layouts import encode
from corosyncd.engines.cfg.wire import CryptoPhase, Function, Reload
from corosyncd.executive.key_change import FORGET, USE, CryptoKeyChange, Encryption
from corosyncd.log.api import make_logger
from tests.support import knet_network
from tests.support.series import series
from tests.support.totem_cluster import Cluster

ROUND = 0.0002
"""Seconds that a frame takes to the next node."""

IN_CLEAR = b"\x01\x00\x00"
"""How a packet of data begins: version, type, and the upper half of a small host id."""


def encryption(name: str) -> Encryption:
    return Encryption("none", "none", b"") if name == "clear" else Encryption("aes256", "sha256", name.encode().ljust(128, b"."))


class Clock:
    """Timers on the cluster's time."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._count = itertools.count()

    def time(self) -> float:
        return self._cluster.now

    def call_later(self, delay: float, call: Callable[..., None], *arguments: object) -> None:
        self._due.append((self.time() + delay, next(self._count), lambda: call(*arguments)))

    @property
    def next(self) -> float:
        return min((at for at, _number, _call in self._due), default=math.inf)

    def run_due(self) -> None:
        due = sorted(item for item in self._due if item[0] <= self.time())
        self._due = [item for item in self._due if item[0] > self.time()]
        for _at, _number, call in due:
            call()


class Member:
    """A node that reads its file ``delay`` seconds after a reload, as one of an earlier version may."""

    def __init__(self, encrypted: EncryptedCluster, node_id: int) -> None:
        self.node = encrypted.cluster[node_id]
        self.knet = encrypted.links.nodes[node_id]
        self.log: list[str] = []
        self.change = CryptoKeyChange(
            encrypted.clock.time,
            os.urandom,
            self.node.ring,
            self.knet,
            encryption("old"),
            make_logger(lambda event: self.log.append(event.text)),
        )
        self.file = "old"
        self.delay: Callable[[], float] = lambda: 0.1
        self._clock = encrypted.clock
        self._seen = 0
        self._wanted = False
        self._reading = False

    def attend(self) -> None:
        """Tell the change of what was delivered since the last call."""
        messages = self.node.messages
        for source, body in messages[self._seen :]:
            function = int.from_bytes(body[:2], "little")
            self.change.delivered(source, function, body)
            self._wanted |= function == Function.RELOAD_CONFIG
        self._seen = len(messages)
        self.change.handle_timer(self._clock.time())
        if self._wanted and not self._reading:
            self._wanted, self._reading = False, True
            self._clock.call_later(self.delay(), self._read, self.file)

    def _read(self, content: str) -> None:
        self._reading = False
        self.change.file_read(encryption(content))
        self.node.act()


class EncryptedCluster:
    """Rings whose frames arrive where the receiver's keys open what the sender's seals."""

    def __init__(self, count: int = 3, settings: dict[str, int] | None = None) -> None:
        self.cluster = Cluster(count, settings)
        self.clock = Clock(self.cluster)
        self.links = knet_network.Network(count, keys={node: encryption("old").crypto(os.urandom) for node in self.cluster.nodes})
        self.links.run(2.0)
        self.loses: Callable[[], bool] = lambda: False
        self.cluster.passes = self._passes
        self.members = {node: Member(self, node) for node in self.cluster.nodes}
        self.cluster.form()

    def _passes(self, sender: int, receiver: int, frame: bytes) -> bool:
        if self.loses():
            return False
        source = self.links.nodes[sender]
        source.send([frame])
        datagrams, source.datagrams = source.datagrams, []
        received = [
            self.links.nodes[receiver].receive(packets, knet_network.address(0, sender), self.links.now)
            for _link, address, packets in datagrams
            if address == knet_network.address(0, receiver)
        ]
        return any(received)

    def write(self, name: str, nodes: tuple[int, ...] = ()) -> None:
        for node in nodes or self.members:
            self.members[node].file = name

    def reload(self, node: int = 1) -> None:
        self.cluster[node].send(encode(Reload(node, 0)))

    def run_until(self, condition: Callable[[], bool], seconds: float = 60.0) -> None:
        end = self.cluster.now + seconds
        while not condition():
            assert self.cluster.now < end, [(member.log, member.node.ring.members) for member in self.members.values()]
            for member in self.members.values():
                member.attend()
            self.clock.run_due()
            self.cluster.now = self.cluster.now + ROUND if self.cluster.step() else self._next(end)

    def _next(self, end: float) -> float:
        deadlines = [member.node.ring.next_timer() for member in self.members.values()]
        return min([end, self.clock.next, *(deadline for deadline in deadlines if deadline is not None)])

    def run(self, seconds: float) -> None:
        end = self.cluster.now + seconds
        self.run_until(lambda: self.cluster.now >= end, seconds + 1)

    def speaks(self, name: str) -> bool:
        """Whether every node seals with that key, and opens nothing else."""
        probe = encryption(name).crypto(os.urandom)
        for knet in self.links.nodes.values():
            knet.send([knet_network.frame(b"probe")])
            ((_link, _address, packets), *_), knet.datagrams = knet.datagrams, []
            if not packets[0].startswith(IN_CLEAR) if probe is None else probe.open(packets) == [None]:
                return False
        return all(member.change.complete for member in self.members.values())


@pytest.mark.extensive
def test_a_ring_changes_its_key_without_a_new_membership() -> None:
    ring = EncryptedCluster()
    configurations = len(ring.cluster[1].configurations)
    for name in ("new", "clear", "another", "old"):
        ring.write(name)
        ring.reload()
        ring.run_until(lambda name=name: ring.speaks(name))  # type: ignore[misc]
    assert [len(member.node.configurations) for member in ring.members.values()] == [configurations] * 3
    assert ring.members[2].log == ["the ring now uses the new key and encryption settings"] * 4


@pytest.mark.extensive
def test_a_file_that_is_read_late_holds_the_change_up_and_nobody_is_cut_off() -> None:
    ring = EncryptedCluster()
    installed = len(ring.cluster[1].configurations)
    ring.members[3].delay = lambda: 10.0
    ring.write("new")
    ring.reload()
    ring.run(5.0)
    assert not any(member.knet.key for member in ring.members.values())
    ring.cluster[2].send(b"still with the old key")
    ring.run(1.0)
    assert ring.cluster[3].messages[-1] == (2, b"still with the old key")
    ring.run_until(lambda: ring.speaks("new"))
    assert len(ring.cluster[1].configurations) == installed


@pytest.mark.extensive
def test_a_node_with_another_file_holds_the_change_up_and_the_log_names_it() -> None:
    ring = EncryptedCluster()
    installed = len(ring.cluster[1].configurations)
    ring.write("new", (1, 2))
    ring.reload()
    ring.run(20.0)
    (line,) = ring.members[1].log
    assert "keeps its old key until all members have read the new one, which node 3 did not" in line
    assert ring.members[3].log == []
    ring.write("new", (3,))
    ring.reload(2)
    ring.run_until(lambda: ring.speaks("new"))
    ring.write("a third", (1, 2))
    ring.reload()
    ring.run(5.0)
    ring.write("new", (1, 2))  # The operator thinks better of it.
    ring.reload()
    ring.run_until(lambda: ring.speaks("new"))
    assert len(ring.cluster[1].configurations) == installed


@pytest.mark.parametrize("seed", series(range(10)))
def test_changes_in_immediate_succession_end_with_the_last_key_on_one_ring(seed: int) -> None:
    """Files are written while others are read, so that nodes may have read different ones."""
    rng = random.Random(seed)
    ring = EncryptedCluster()
    installed = len(ring.cluster[1].configurations)
    for member in ring.members.values():
        member.delay = lambda: rng.choice((0.001, 0.05, 0.3, 3.0))
    names = [rng.choice(("old", "new", "a third", "clear")) for _ in range(rng.randint(2, 5))]
    for name in names:
        for node in rng.sample((1, 2, 3), 3):
            ring.write(name, (node,))
            ring.run(rng.choice((0.0, 0.001, 0.02)))
        ring.reload(rng.choice((1, 2, 3)))
        ring.run(rng.choice((0.0, 0.0, 0.001, 0.1, 1.0)))
    ring.run_until(lambda: ring.speaks(names[-1]))
    assert len(ring.cluster[1].configurations) == installed


@pytest.mark.parametrize("seed", series(range(10)))
def test_a_change_on_a_network_that_loses_frames_ends_on_one_ring(seed: int) -> None:
    rng = random.Random(seed)
    ring = EncryptedCluster()
    ring.loses = lambda: rng.random() < 0.1
    for member in ring.members.values():
        member.delay = lambda: rng.choice((0.05, 0.3, 3.0))
    for name in ("new", "a third"):
        ring.write(name)
        ring.reload(rng.choice((1, 2, 3)))
        ring.run(rng.choice((0.1, 1.0)))
    ring.run_until(lambda: ring.speaks("a third") and ring.cluster.formed((1, 2, 3)), 300.0)


def test_reading_the_file_answers_the_pings_of_a_node_that_has_switched_already():
    ring = EncryptedCluster(2)
    early, late = ring.links.nodes[1], ring.members[2]
    early.use_key(early.add_key(encryption("new").crypto(os.urandom)), ring.links.now)
    late.knet.clear()
    ring.links.run(0.45)
    ring.cluster.now = ring.links.now
    link = late.knet.hosts[1].links[0]
    assert link.counters["tx_pong_packets"] == 0
    late.change.file_read(encryption("new"))
    assert link.counters["tx_pong_packets"] > 0
    assert link.latency_max < 10_000, "waiting for the key is not the network's latency"


def ring_with_a_lagging_upstream_node():
    """Nodes 2 and 3 act as upstream's. Node 2 has switched, while node 3 has only announced that it will."""
    ring = EncryptedCluster()
    ring.members[1].change.file_read(encryption("new"))
    for node in (2, 3):
        ring.links.nodes[node].add_key(encryption("new").crypto(os.urandom))
        ring.cluster[node].send(encode(CryptoPhase(USE)))
    passes = ring.cluster.passes  # Node 3's knet is bypassed, since it would switch on the first packet with the new key.
    ring.cluster.passes = lambda sender, receiver, frame: receiver == 3 or passes(sender, receiver, frame)
    ring.run(0.1)
    ring.links.nodes[2].use_key(1, ring.links.now)
    ring.cluster[2].send(encode(CryptoPhase(FORGET)))
    return ring


@pytest.mark.extensive
def test_the_old_key_is_accepted_until_an_upstream_node_has_switched():
    ring = ring_with_a_lagging_upstream_node()
    installed = len(ring.cluster[1].configurations)
    ring.run(0.5)
    ring.cluster[3].send(b"still with the old key")
    ring.run(0.4)
    assert ring.cluster[1].messages[-1] == (3, b"still with the old key")
    assert not ring.members[1].change.complete
    ring.links.nodes[3].use_key(1, ring.links.now)
    ring.cluster[3].send(encode(CryptoPhase(FORGET)))
    ring.run(0.1)
    assert ring.members[1].change.complete
    ring.run_until(lambda: ring.speaks("new"))
    assert len(ring.cluster[1].configurations) == installed


@pytest.mark.extensive
@pytest.mark.parametrize("failed", [None, 3])
def test_the_old_key_is_dropped_in_time_if_that_node_never_switches(failed):
    ring = ring_with_a_lagging_upstream_node()
    ring.run(0.5)
    assert not ring.members[1].change.complete
    passes = ring.cluster.passes
    ring.cluster.passes = lambda sender, receiver, frame: failed not in (sender, receiver) and passes(sender, receiver, frame)
    ring.run_until(lambda: ring.members[1].change.complete, 2 * ring.cluster[1].ring.config.token)


def test_a_truncated_announcement_is_ignored():
    ring = EncryptedCluster(1)
    member = ring.members[1]
    member.change.file_read(encryption("new"))
    member.change.delivered(1, Function.CRYPTO_RECONFIG, encode(CryptoPhase(USE, encryption("new").mark()))[:16])
    assert (member.knet.key, member.change.complete) == (0, False)


def test_an_announcement_is_repeated_on_a_new_ring():
    ring = EncryptedCluster(2)
    member, announcement = ring.members[1], (1, encode(CryptoPhase(USE, encryption("new").mark())))
    member.change.file_read(encryption("new"))
    ring.run_until(lambda: announcement in ring.cluster[2].messages)
    installed = member.node.ring.ring_id
    member.node.ring.force_gather(ring.cluster.now)
    member.node.act()
    ring.run_until(lambda: member.node.ring.ring_id != installed and ring.cluster.formed((1, 2)))
    ring.cluster.run(0.01)
    assert ring.cluster[2].messages == [announcement]
    member.change.handle_timer(ring.cluster.now + ring.cluster.parameters.token)
    ring.cluster.run(0.01)
    assert ring.cluster[2].messages == [announcement] * 2
