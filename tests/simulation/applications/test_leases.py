"""A lock outlasts the loss of another host, and an isolated holder stops first. ``Service`` checks for two holders throughout."""

import asyncio
from itertools import combinations

import pytest

from corosyncsim.impairments import LossyPort
from libcmap import AsyncCmap
from libcpg import AccessDenied
from libcpg.replication import daemon_monitor
from libcpg.replication.leases import Leases
from tests.simulation.applications.holders import STANDARD, Service, now

pytestmark = pytest.mark.simulation
extensive = pytest.mark.extensive
STALL = 2.2 * STANDARD


def isolate(cluster, node):
    cluster.partition({node}, set(cluster.nodes) - {node})


@pytest.mark.parametrize(
    ("nodes", "replicas", "lost", "token"),
    [
        (3, 3, 3, STANDARD),
        pytest.param(3, 3, 1, STANDARD, marks=extensive, id="leader"),
        pytest.param(3, 2, 3, STANDARD, marks=extensive, id="no replica"),
        pytest.param(5, 5, 5, 4.95, marks=extensive),
        pytest.param(3, 3, 3, 30, marks=extensive),
    ],
)
async def test_holder_outlasts_the_loss_of_another_host(simulated_cluster, nodes, replicas, lost, token):
    cluster = simulated_cluster(nodes, token=token)
    service = await Service(cluster, range(1, replicas + 1)).start(2, 1, leader=1)
    cluster.nodes[lost].host_down()
    await asyncio.sleep(2.2 * token + 8)
    assert (len(service.grants), service.losses, service.locks[2].held) == (1, [], True)


@pytest.mark.parametrize("holder", [1, 2], ids=["leader", "follower"])
@pytest.mark.parametrize("token", [STANDARD, pytest.param(0.3, marks=extensive), pytest.param(30, marks=extensive)])
async def test_isolated_holder_stops_before_its_successor_starts(simulated_cluster, holder, token):
    cluster = simulated_cluster(3, token=token)
    service = await Service(cluster).start(holder, 3, leader=1)
    isolate(cluster, holder)
    assert await service.handover() < 2.2 * token + 4
    assert service.losses[0][1] < service.grants[1][1]


ENDINGS = {
    "exit": (lambda service: service.processes[2].kill(), 0.1),
    "close": (lambda service: service.processes[2].terminate(), 0.1),
    "daemon crash": (lambda service: service.cluster.nodes[2].crash(), 1),
    "daemon restart": (lambda service: service.cluster.nodes[2].leave(), 0.5),
    "hang": (lambda service: service.processes[2].pause(), 4),
}


@pytest.mark.parametrize("ending", ENDINGS)
async def test_nobody_waits_for_the_lease_of_a_holder_that_cannot_use_it(simulated_cluster, ending):
    service = await Service(simulated_cluster(3, token=STANDARD)).start(2, 3)
    end, seconds = ENDINGS[ending]
    end(service)
    assert await service.handover() < seconds
    service.processes[2].resume()
    assert ending in ("exit", "close") or not service.locks[2].held


async def test_holder_gives_up_when_its_engine_hangs(simulated_cluster):
    service = await Service(simulated_cluster(3, token=STANDARD)).start(2, 3)
    connection = service.shared[2]._connection
    channel = connection._caller._channel
    channel.put = lambda requests, flow_limit: len(requests)
    channel.inbox["event"] = type("Sink", (list,), {"append": lambda self, event: None})()
    assert await service.handover() < 4


def stall_disk(shared):
    shared._disk._begin = lambda: None


def hold_back_messages(shared):
    shared._connection.send = len


@pytest.mark.parametrize("silence", [stall_disk, hold_back_messages])
async def test_holder_gives_up_when_only_the_others_are_heard(simulated_cluster, silence):
    """The restarts cause elections that leave the holder behind, so it does not learn from the log that it has been expired."""
    service = await Service(simulated_cluster(3, token=STANDARD)).start(2, 1, leader=1)
    silence(service.shared[2])
    for _ in range(2):
        service.processes[3].restart()
        await asyncio.sleep(0.2)
    assert await service.handover() < 4
    assert service.losses[0][1] < service.grants[1][1]


@extensive
@pytest.mark.parametrize(("share", "burst"), [(0.3, 0), (0.6, 0), (0.5, 2)])
async def test_holder_on_a_lossy_port_stops_first(simulated_cluster, share, burst):
    cluster = simulated_cluster(3, token=STANDARD)
    service = await Service(cluster).start(2, 3)
    port = LossyPort(cluster.kernel, share, burst)
    for other in (1, 3):
        cluster.network.impair(2, other, port)
        cluster.network.impair(other, 2, port)
    await asyncio.sleep(60)
    assert len(service.grants) <= len(service.losses) + 1


async def test_explicit_grace_is_neither_extended_nor_waited_for(simulated_cluster):
    cluster = simulated_cluster(3, token=STANDARD)
    service = await Service(cluster, grace=2).start(2, 3)
    isolate(cluster, 2)
    start = now()
    assert await service.handover() < STALL + 0.6
    assert service.losses[0][1] - start < 2.6


@extensive
@pytest.mark.parametrize("holder", [1, 2])
@pytest.mark.parametrize("old", [*combinations((1, 2, 3), 1), *combinations((1, 2, 3), 2)], ids=str)
async def test_beside_the_previous_version_an_isolated_holder_stops_first(simulated_cluster, old, holder):
    cluster = simulated_cluster(3, token=STANDARD)
    service = await Service(cluster, old=old).start(holder, 3, leader=1)
    isolate(cluster, holder)
    assert await service.handover() < STALL + 4
    assert service.losses[0][1] < service.grants[1][1]


@pytest.mark.parametrize("old", [(), (1,)], ids=["restart", "rollback"])
async def test_replica_that_starts_during_the_isolation_cannot_cut_the_lease_short(simulated_cluster, old):
    """The holder's daemon is paused, so that only the lease ends the lock. Node 1 becomes the leader."""
    cluster = simulated_cluster(3, token=STANDARD)
    service = await Service(cluster).start(2, 3, leader=2)
    service.shared[2]._core._leases.answered_at, service.shared[2]._core._leases.__class__ = 0, AlwaysAnswered
    cluster.nodes[2].pause()
    service.old.update(old)
    for node in old or (1, 3):
        service.processes[node].restart()
    assert await service.handover() > STALL + 1.5
    assert service.shared[3].status.leader == 1


class AlwaysAnswered(Leases):
    answered_at = property(lambda self: now(), lambda self, value: None)


@extensive
@pytest.mark.parametrize("tokens", [(1, 10, 1), (10, 1, 10), (1, 1, 1)], ids=str)
@pytest.mark.parametrize("delay", [0, 2])
async def test_nodes_need_not_agree_on_the_timers(simulated_cluster, tokens, delay):
    """As when a reload reaches the nodes around the time at which the holder is cut off."""
    cluster = simulated_cluster(3, token=STANDARD)
    service = await Service(cluster).start(2, 3)
    for node, token in enumerate(tokens, 1):
        service.shared[node]._core._leases.set_timers(token, 1.2 * token)
    await asyncio.sleep(delay)
    isolate(cluster, 2)
    await service.handover()
    assert service.losses[0][1] < service.grants[1][1]


async def test_without_the_timers_there_is_no_lease(simulated_cluster, monkeypatch, caplog):
    class Denied(AsyncCmap):
        async def connect(self):
            raise AccessDenied

    monkeypatch.setattr(daemon_monitor, "AsyncCmap", Denied)
    cluster = simulated_cluster(3, token=STANDARD)
    service = await Service(cluster).start(2, 3)
    isolate(cluster, 2)
    start = now()
    assert await service.handover() < STALL + 0.6
    assert service.losses[0][1] - start < 3.6
    assert caplog.text.count("cannot read the ring's timers") == 3
