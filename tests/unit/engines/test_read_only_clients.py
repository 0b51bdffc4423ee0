"""What engines do for read-only clients. tests/interop/test_read_only.py sends every request to a real daemon."""

import asyncio
import socket
from contextlib import closing
from types import SimpleNamespace

import pytest

from coroipc.errors import Status
from coroipc.layouts import decode, encode
from coroipc.messages import status_of
from coroipc.server.client_ring import ClientProcess, MemoryNote
from coroipc.server.local_group import LocalGroup
from corosyncd.daemon.engine_process.ipc_clients import IpcClients
from corosyncd.daemon.system.engine_options import EngineOptions
from corosyncd.engines.admission import Admission, RequestAdmission
from corosyncd.engines.cfg.engine import READ_ONLY_REQUESTS_OPEN, CfgEngine
from corosyncd.engines.cmap.engine import CmapEngine
from corosyncd.engines.cmap.tracking import TRACKERS_OF_ONE_USER
from corosyncd.engines.cpg.engine import CpgEngine
from corosyncd.engines.cpg.iteration import ITERATIONS_OF_ONE_USER
from corosyncd.engines.engine import Client, Description
from corosyncd.engines.testing import Cluster, Node
from corosyncd.icmap.values import text
from libcfg.messages import RingStatusRequest
from libcmap import Track
from libcmap.messages import TrackAddRequest
from libcpg.messages import Iteration, IterationRequest, PingRequest, PingResponse
from tests.support.system_section import SYSTEM


def connect(node, uid, *, read_only=True):
    client = Client(uid, uid, uid, uid, read_only=read_only)
    node.engine.client_connected(client)
    return client


def test_a_request_is_changing_unless_its_engine_says_otherwise():
    admission = RequestAdmission(Description("toy", 9, "toy", "toy", requests=3, one_way={2}, reading={0}))
    verdicts = [admission.classify(request, 16, read_only=True) for request in range(4)]
    assert verdicts == [Admission.SERVE, Admission.DENY, Admission.DENY, Admission.INVALID]


@pytest.mark.pure  # The compiled build rejects the stand-in for EngineHost.
@pytest.mark.parametrize("reading", [set(), {0}])
def test_an_engine_without_reading_requests_admits_no_monitor(monkeypatch, reading):
    """It might send events to every client that connects."""
    monkeypatch.setattr(LocalGroup, "gid", lambda _self: 77)
    turns = SimpleNamespace(begin_turn=lambda: SimpleNamespace(allowed=lambda _uid, _gid: False))
    description = Description("toy", 9, "toy", "toy", requests=1, reading=reading)
    with closing(asyncio.new_event_loop()) as loop, socket.socket(socket.AF_UNIX) as listener:
        clients = IpcClients(loop, listener, description, EngineOptions("", 1, {}, SYSTEM), MemoryNote(), turns)
        clients.accept(True)
        assert clients._is_read_only(ClientProcess(1, 4701, 77), listener) is bool(reading)
        clients.close_all()


@pytest.mark.parametrize(
    ("engine", "request_", "limit"),
    [
        (CmapEngine, TrackAddRequest("some.key", Track.ADD, 1), TRACKERS_OF_ONE_USER),
        (CpgEngine, IterationRequest(b"", Iteration.ALL), ITERATIONS_OF_ONE_USER),
    ],
)
def test_all_read_only_clients_share_one_quota_that_other_clients_do_not(engine, request_, limit):
    node = Node(engine, 1)

    def status(client):
        return status_of(node.request(client, encode(request_))[0])

    monitors = [connect(node, uid) for uid in range(1000, 1004)]
    assert {status(monitors[number % len(monitors)]) for number in range(limit)} == {Status.OK}
    assert status(connect(node, 2000)) == Status.NO_RESOURCES
    assert status(connect(node, 1000, read_only=False)) == Status.OK
    node.disconnect(monitors[0])
    assert status(monitors[1]) == Status.OK


def test_a_read_only_client_cannot_pile_up_requests_for_statistics():
    node = Node(CfgEngine, 1, {"totem.transport": text("knet")})
    client = connect(node, 1000)
    for _ in range(READ_ONLY_REQUESTS_OPEN):
        node.request(client, encode(RingStatusRequest()))
    assert not node.host.disconnected
    node.request(client, encode(RingStatusRequest()))
    assert node.host.disconnected


def test_clients_share_one_ping_in_flight_at_a_limited_rate():
    cluster = Cluster(CpgEngine, [1, 2])
    cluster.form([1, 2])
    clients = {number: connect(cluster[number], 1000) for number in (1, 2)}

    def ping(number=1):
        return decode(PingResponse, cluster[number].request(clients[number], encode(PingRequest()))[0]).delivered

    assert ping() == 0
    cluster[1].host.clock += 1
    assert ping() == 0
    cluster.run()
    assert ping() == 1
    cluster.run()
    assert ping() == 2
    cluster.run()
    assert ping() == 2
    assert ping(2) == 0
    assert status_of(cluster[1].request(clients[1], encode(PingRequest(0)))[0]) == Status.INVALID_PARAM
