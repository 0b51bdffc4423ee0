"""The cpg engine's batch path produces exactly what its single-message path does."""

import struct

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coroipc.layouts import encode
from corosyncd.engines.clients import Clients
from corosyncd.engines.cpg import ping, wire
from corosyncd.engines.cpg.batches import SMALL
from corosyncd.engines.cpg.engine import CpgEngine
from corosyncd.engines.engine import Client
from corosyncd.engines.forwarding import EVENTS_AT_ONCE
from corosyncd.engines.host import CONFIRMATION_INTERVAL, EngineHost
from corosyncd.engines.wire import header
from corosyncd.link import messages as link
from corosyncd.link.codec import TO_EXECUTIVE
from corosyncd.link.frame_writer import FrameWriter
from corosyncd.link.frames import Frame, decode
from corosyncd.totem.events import RingId
from corosyncd.totem.messages import runs
from libcpg.messages import Guarantee, JoinRequest, LocalRequest, McastRequest

RING = RingId(1, 4)
MCAST = int(wire.Function.MCAST)
SIZES = st.sampled_from([0, 1, 64, 64, 64, 65, SMALL - 1, SMALL])


class Recorder(Clients):
    def __init__(self):
        self.received = {}

    def notify(self, client, event):
        self.received.setdefault(client.pid, []).append(event)

    respond = notify


class Node:
    """Node 1 of a ring of three. Node 2 has a member in the groups a and b, and node 3 has none."""

    def __init__(self, groups=(b"a", b"a", b"b"), credit=1 << 21):
        self.clients, self.writer = Recorder(), FrameWriter(TO_EXECUTIVE)
        self.host = EngineHost(CpgEngine, 1, None, self.writer, self.clients, lambda event: None)
        self.receive(link.KeysChanged(0, []), link.ConfigurationChanged((1,), (1, 2, 3)), link.SyncProcess())
        self.receive(link.SyncActivate(), link.SyncComplete(), link.Credit(credit))
        self.members = [self.connect(pid) for pid in range(1, len(groups) + 1)]
        for client, name in zip(self.members, groups, strict=True):
            assert self.host.serve(client, encode(JoinRequest(name, client.pid)))
            self.joined(1, client.pid, name)
        self.joined(2, 7, b"a")
        self.joined(2, 8, b"b")
        self.sent()
        self.clients.received.clear()

    def connect(self, pid, **options):
        client = Client(pid, pid, 0, 0, **options)
        self.host.connected(client)
        return client

    def joined(self, node, pid, name):
        body = wire.encode_process(name, pid, 1)
        self.receive(link.Deliver([(node, 0, header(wire.SERVICE_ID, 0, 16 + len(body)) + body)]))

    def receive(self, *messages):
        self.host.receive(Frame(RING, list(messages)))

    def sent(self):
        self.host.at(self.host.calls.time + CONFIRMATION_INTERVAL)
        self.host.handle_timer()
        self.writer.seal()
        found = []
        while (pieces := self.writer.head()) is not None:
            found += decode(b"".join(pieces), TO_EXECUTIVE).messages
            self.writer.pop()
        return found

    def multicasts(self):
        return [(each.kind, body) for each in self.sent() if type(each) is link.Multicast for body in each.bodies]

    def confirmed(self):
        return [each.size for each in self.sent() if type(each) is link.Consumed]

    def serve(self, client, requests, batch):
        served = self.host.serve_many(client, requests) if batch else 0
        while served < len(requests) and self.host.serve(client, requests[served]):
            served += 1
        return served, self.multicasts(), self.host.calls.credit(), self.clients.received


def request(data, guarantee=Guarantee.AGREED):
    return bytes(encode(McastRequest(data, guarantee)))


def ring_message(name, data, pid=7, claimed=None, name_length=None):
    sizes = (len(name) if name_length is None else name_length, name, len(data) if claimed is None else claimed)
    return header(wire.SERVICE_ID, MCAST, wire.MCAST_DATA + len(data)) + wire.MCAST.pack(*sizes, pid, 2, 0) + data


def numbered(stretches):
    """Repeat each stretch's message, with a different last byte each time."""
    return [make(bytes([index]) * size) for make, size, count in stretches for index in range(count)]


REQUESTS = [
    request,
    request,
    lambda data: request(data, Guarantee.SAFE),
    lambda data: request(data)[:-1],
    lambda data: request(data) + b"surplus",
    lambda data: struct.pack("=i", 99) + request(data)[4:],
    lambda data: bytes(encode(LocalRequest())),
]
MESSAGES = [
    lambda data: ring_message(b"a", data),
    lambda data: ring_message(b"a", data, pid=9),
    lambda data: ring_message(b"b", data),
    lambda data: ring_message(b"unknown", data),
    lambda data: ring_message(ping.GROUP, data),
    lambda data: ring_message(b"a", data, claimed=64),
    lambda data: ring_message(b"a", data, name_length=129),
    lambda data: ring_message(b"a", data)[:100],
]


def stretches(makers):
    return st.lists(st.tuples(st.sampled_from(makers), SIZES, st.integers(1, 5)), min_size=1, max_size=5).map(numbered)


@pytest.mark.extensive
@settings(deadline=None)
@given(stretches(REQUESTS), st.sampled_from([2000, 8000, 1 << 21]))
def test_requests_have_the_same_effect_in_a_batch(requests, credit):
    batched, single = Node(credit=credit), Node(credit=credit)
    assert batched.serve(batched.members[0], requests, True) == single.serve(single.members[0], requests, False)


@pytest.mark.extensive
@settings(deadline=None)
@given(stretches(MESSAGES), st.sampled_from([2, 2, 3]))
def test_deliveries_have_the_same_effect_in_a_run(bodies, source):
    batched, single = Node(), Node()
    run = runs.join(bodies)
    batched.receive(link.Deliver([(source, MCAST | link.RUN, run)]))
    single.receive(link.Deliver([(source, MCAST, body) for body in bodies]))
    assert batched.clients.received == single.clients.received
    assert batched.host.decode_errors.keys() == single.host.decode_errors.keys()
    assert sum(batched.confirmed()) == len(run)


def test_batch_is_served_only_for_a_member_that_may_send_now():
    node, requests = Node(), [request(b"x" * size) for size in (5, 5, 6, 7)]
    assert node.host.serve_many(node.connect(50), requests) == 0
    node.members[1].read_only = True
    assert node.host.serve_many(node.members[1], requests) == 0
    assert node.host.serve_many(node.members[0], requests) == 4
    node.receive(link.ConfigurationChanged((1, 2), (1, 2)))
    assert node.host.serve_many(node.members[0], requests) == 0


def test_run_for_many_clients_is_written_and_confirmed_in_parts():
    node = Node([b"a"] * 100)
    written = []
    node.host.write = lambda: written.append(sum(map(len, node.clients.received.values())))
    run = runs.join([ring_message(b"a", b"data")] * 300)
    node.receive(link.Deliver([(2, MCAST | link.RUN, run)]))
    written.append(300 * 100)
    assert max(after - before for before, after in zip([0, *written], written, strict=False)) <= 2 * EVENTS_AT_ONCE + 100
    confirmed = node.confirmed()
    assert len(confirmed) == len(written)
    assert sum(confirmed) == len(run)
