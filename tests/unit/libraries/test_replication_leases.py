"""The safety argument of ``Leases``, alone: its reports are delayed, lost and reordered, and its replicas restart.

Node 1 is the holder. Every other node acts as a leader, which must never find a lease lapsed that has had no gap.
"""

import heapq
import math
from itertools import count
from random import Random

import pytest

from libcpg import Address, ConfigurationChange, Deliver
from libcpg.messages import Reason
from libcpg.replication.leases.exchange import Leases
from libcpg.replication.leases.holder import Lease
from libcpg.replication.leases.promises import Promises, Witnesses
from libcpg.replication.protocol import wire
from libcpg.replication.protocol.peers import Peers
from tests.support.series import series

TIMEOUT, INTERVAL, STEP = 3.0, 0.5, 0.25
GRACES = (2.0, 5.0, 12.0)
HOLDER = 1


def make(node, nodes, incarnation=1):
    return Leases(node, incarnation, nodes, Peers((node, node), nodes, TIMEOUT), INTERVAL, lambda node: 0.0)


class Network:
    def __init__(self, seed, size):
        self.random, self.nodes, self.now = Random(seed), range(1, size + 1), 0.0
        self.leases = {node: make(node, self.nodes, self.random.getrandbits(64)) for node in self.nodes}
        self.claimed_at = {}
        """When the holder claimed its lock of each grace, while that has been valid without a gap."""
        self._delays, self._in_transit, self._order = {}, [], count()

    def run(self, seconds):
        """Return a description of the first lock that a leader would have released too soon."""
        while self.now < seconds:
            self.now += STEP
            self._disturb()
            self._exchange()
            self._hold()
            for leader in self.nodes[1:]:
                for grace in GRACES:
                    claimed_at = self.claimed_at.get(grace)
                    if claimed_at is not None and self.leases[leader].has_lapsed(HOLDER, grace, claimed_at, self.now):
                        return f"node {leader} releases a valid lease of {grace} s at {self.now} s"
        return None

    def all_notice_the_end(self):
        """Silence the holder in a sound network, and return whether each other node finds its leases lapsed in time."""
        self._delays = {(HOLDER, node): math.inf for node in self.nodes}
        self._in_transit.clear()
        waiting, start = set(self.nodes[1:]), self.now
        while waiting and self.now < start + max(GRACES) + 6 * INTERVAL:
            self.now += STEP
            self._exchange()
            waiting = {node for node in waiting if not self.leases[node].has_lapsed(HOLDER, max(GRACES), start, self.now)}
        return not waiting

    def _disturb(self):
        random = self.random
        if random.random() < 0.08:  # The holder's links change most often.
            for sender in self.nodes:
                for receiver in self.nodes:
                    if random.random() < (0.5 if HOLDER in (sender, receiver) else 0.2):
                        cut = 0.5 if sender == HOLDER else 0.25
                        self._delays[sender, receiver] = math.inf if random.random() < cut else random.choice((0, 0, 0, 1, 4))
        if random.random() < 0.02:
            node = random.choice(self.nodes[1:])
            self.leases[node] = make(node, self.nodes, random.getrandbits(64))

    def _exchange(self):
        for sender, leases in self.leases.items():
            if leases.is_due or self.now % INTERVAL == 0:
                items = leases.report(self.now)
                for receiver in self.nodes:
                    delay = self._delays.get((sender, receiver), 0)
                    if receiver != sender and delay < math.inf and self.random.random() > 0.05:
                        heapq.heappush(self._in_transit, (self.now + delay, next(self._order), sender, receiver, items))
        while self._in_transit and self._in_transit[0][0] <= self.now:
            _, _, sender, receiver, items = heapq.heappop(self._in_transit)
            self.leases[receiver].receive(sender, items, self.now)

    def _hold(self):
        lease = self.leases[HOLDER].own
        self.claimed_at = {grace: at for grace, at in self.claimed_at.items() if self.now < lease.term.valid_until(grace)}
        lease.extend(TIMEOUT)
        self.claimed_at = {grace: self.now for grace in GRACES if self.now < lease.term.valid_until(grace)} | self.claimed_at


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("seed", series(range(200), in_ci=20))
def test_no_leader_releases_a_valid_lease(seed, size):
    network = Network(seed, size)
    assert network.run(200) is None
    assert network.all_notice_the_end()


def one_echo_is_a_majority(self, by_majority=Lease._by_majority):
    self._needed = 1
    return by_majority(self)


def counts_from_the_echo(self, node, items, now, receive=Leases.receive):
    receive(self, node, items, now)
    if any(kind == wire.LeaseKind.ECHO and subject == self._node for kind, _, subject in items):
        self.own._echoed[node] = now
        self.own._confirmed = self.own._by_majority()


def one_witness_is_a_majority(self, *arguments, agree=Witnesses.agree):
    self._needed = 1
    return agree(self, *arguments)


def trusts_old_reports(self, witness, silent_since, given_after, note=Witnesses.note):
    """As if a promise that was to run out by now could not have been renewed since."""
    note(self, witness, silent_since, given_after + 100)


def ignores_its_own_promise(self, node, lease, not_before, now):
    return self._witnesses.agree(node, -math.inf, lease + INTERVAL, not_before)


DEFECTS = {
    "the leader ignores the others' promises": (3, Witnesses, "agree", lambda *_: True),
    "the leader ignores its own promise": (3, Leases, "has_lapsed", ignores_its_own_promise),
    "one echo is a majority": (5, Lease, "_by_majority", one_echo_is_a_majority),
    "one witness is a majority": (5, Witnesses, "agree", one_witness_is_a_majority),
    "the lease counts from the echo": (3, Leases, "receive", counts_from_the_echo),
    "an old report counts as current": (3, Witnesses, "note", trusts_old_reports),
    "a restart forgets the promises": (3, Promises, "start", lambda self, now: setattr(self, "_started_at", -math.inf)),
}


@pytest.mark.extensive
@pytest.mark.parametrize("defect", DEFECTS)
def test_each_step_of_the_argument_is_needed(monkeypatch, defect):
    size, *patch = DEFECTS[defect]
    monkeypatch.setattr(*patch)
    assert any(Network(seed, size).run(200) for seed in range(20))


class Pair:
    """A holder and a promiser of three replicas, which have exchanged reports every heartbeat up to time 10."""

    def __init__(self):
        self.holder, self.promiser = make(1, (1, 2, 3)), make(2, (1, 2, 3))
        for leases in (self.holder, self.promiser):
            leases.set_timers(3.65, 4.38)
            leases._peers.change_members(ConfigurationChange(b"", (Address(1, 1), Address(2, 2)), (), ()), 0)
        for step in range(21):
            self.exchange(step * INTERVAL)

    def exchange(self, now):
        for sender, receiver in ((self.holder, self.promiser), (self.promiser, self.holder)):
            sender._peers.post(wire.Kind.REPORT, wire.Report(1, *[0] * 8))
            receiver.heard(now)
            receiver._peers.receive(Deliver(b"", sender._node, sender._node, sender._peers.outbox.pop()), now)
            receiver.receive(sender._node, sender.report(now), now)
        self.holder.own.extend(self.holder.default)


def leaves(node, reason):
    return ConfigurationChange(b"", (), (Address(node, node, reason),), ())


@pytest.mark.parametrize(
    ("reason", "messages", "is_released"),
    [
        pytest.param(Reason.PROCESS_DOWN, [18], True, id="its process exits"),
        pytest.param(Reason.NODE_DOWN, [10.2], True, id="its daemon exits"),
        pytest.param(Reason.NODE_DOWN, [18], False, id="its last message is delivered after a stall"),
    ],
)
def test_only_a_closed_connection_ends_a_promise(reason, messages, is_released):
    pair = Pair()
    for now in messages:
        pair.exchange(now)
    pair.promiser.change_members(leaves(1, reason), now + 0.1)
    assert (pair.promiser._promises.to(1).received_at == -math.inf) == is_released


def test_node_that_was_silent_in_a_working_ring_keeps_its_promise():
    promiser = Pair().promiser
    for now in range(11, 15):
        promiser.heard(now)
    promiser.change_members(leaves(1, Reason.NODE_DOWN), 14)
    assert promiser._promises.to(1).received_at == 10


@pytest.mark.parametrize(("reason", "until"), [(Reason.PROCESS_DOWN, 40), (Reason.NODE_DOWN, -math.inf)])
def test_holder_relies_on_a_replica_that_has_exited_but_not_on_a_node_that_has_left(reason, until):
    holder = Pair().holder
    holder.change_members(leaves(2, reason), 10.1)
    assert holder.own.term.valid_until(30) == until


def test_later_echo_neither_hides_a_gap_nor_revives_a_voided_promise():
    pair = Pair()
    late = pair.promiser.report(10.1)
    pair.holder.disconnected()
    pair.holder.receive(2, late, 10.2)
    pair.holder.own.extend(10)
    assert pair.holder.own.term.valid_until(30) == -math.inf
    pair.promiser.receive(1, pair.holder.report(10.3), 10.3)
    pair.holder.receive(2, pair.promiser.report(10.3), 10.3)
    assert pair.holder.own.term.valid_until(30) == -math.inf
    pair.holder.own.extend(10)
    assert pair.holder.own.term.valid_until(30) == 40.3
