"""The others wait for a holder's lease, unless its connection has closed. ``Service`` checks for two holders throughout."""

import asyncio
from itertools import combinations

import pytest

from corosyncsim.impairments import LossyPort
from devtools.replication.holders import LEASE, STANDARD, Service, now
from devtools.replication.lease_sweeps import DELAY, strike
from libcmap import AsyncCmap
from libcpg import AccessDenied
from libcpg.replication import State, daemon_monitor
from libcpg.replication.leases.exchange import Leases

pytestmark = pytest.mark.simulation
extensive = pytest.mark.extensive
STALL = 2.2 * STANDARD
MARGIN = 1.5
"""How much longer than the lease a handover may take: a heartbeat for the holder's callbacks, and two to notice."""


def isolate(cluster, node):
    cluster.partition({node}, set(cluster.nodes) - {node})


@pytest.fixture
def cluster_of_three(simulated_cluster):
    return lambda: simulated_cluster(3, token=STANDARD, delay=DELAY)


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
    assert (len(service.grants), service.losses, service.holder()) == (1, [], 2)


@pytest.mark.parametrize("holder", [1, 2], ids=["leader", "follower"])
@pytest.mark.parametrize("token", [STANDARD, pytest.param(0.3, marks=extensive), pytest.param(30, marks=extensive)])
async def test_isolated_holder_stops_before_its_successor_starts(simulated_cluster, holder, token):
    cluster = simulated_cluster(3, token=token)
    service = await Service(cluster).start(holder, 3, leader=1)
    isolate(cluster, holder)
    assert await service.handover() < 2.2 * token + 4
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


ENDINGS = {
    "exit": (lambda service: service.processes[2].kill(), 0.1),
    "close": (lambda service: service.processes[2].terminate(), 0.1),
    "daemon crash": (lambda service: service.cluster.nodes[2].crash(), 1),
    "daemon restart": (lambda service: service.cluster.nodes[2].leave(), 0.5),
}


@pytest.mark.parametrize("leader", [1, pytest.param(2, marks=extensive)])
@pytest.mark.parametrize("ending", ENDINGS)
async def test_nobody_waits_for_a_holder_whose_connection_has_closed(simulated_cluster, ending, leader):
    service = await Service(simulated_cluster(3, token=STANDARD), grace=30).start(2, 3, leader=leader)
    end, seconds = ENDINGS[ending]
    end(service)
    assert await service.handover() < seconds


@pytest.mark.parametrize("ending", ["daemon crash", "daemon restart"])
async def test_blocked_holder_knows_that_its_connection_has_closed(cluster_of_three, ending):
    service = await Service(cluster_of_three(), grace=30).start(2, 3)
    pause(service)
    ENDINGS[ending][0](service)
    assert await service.handover() < 2
    assert (service.locks[2, "job"].held, service.locks[2, "job"].token) == (False, None)


def pause(service):
    service.processes[2].pause()


def hang_engine(service):
    channel = service.shared[2]._connection._caller._channel
    channel.put = lambda requests, flow_limit: len(requests)
    channel.inbox["event"] = type("Sink", (list,), {"append": lambda self, event: None})()


def hang_daemon(service):
    service.cluster.nodes[2].pause()


def hold_back_messages(service):
    service.shared[2]._connection.send = len


@pytest.mark.parametrize("grace", [None, pytest.param(30, marks=extensive)])
@pytest.mark.parametrize(
    "silence", [pause, *(pytest.param(each, marks=extensive) for each in (hang_engine, hang_daemon, hold_back_messages))]
)
async def test_silent_holder_is_replaced_when_its_lease_has_run_out(cluster_of_three, silence, grace, caplog):
    service = await Service(cluster_of_three(), grace=grace).start(2, 3)
    silence(service)
    assert (grace or LEASE) - 0.5 < await service.handover() < (grace or LEASE) + MARGIN
    service.processes[2].resume()
    await asyncio.sleep(0.1)
    assert f"lost the lock 'job', because its lease of {grace or LEASE:.1f} s ran out" in caplog.text


@pytest.mark.parametrize(("grace", "seconds"), [(None, 9), pytest.param(30, 28, marks=extensive)])
async def test_pause_within_the_lease_costs_nothing_even_right_after_the_grant(cluster_of_three, grace, seconds):
    service = await Service(cluster_of_three(), grace=grace).start(3, 2, 1)
    service.processes[3].kill()
    await service.handover()
    await strike(service, "pause", 2, seconds)
    await asyncio.sleep(3)
    assert (service.holder(), service.losses, service.lost_keys) == (2, [], [])


@extensive
@pytest.mark.parametrize("slow", [(2,), (1, 2)], ids=str)
async def test_slow_disks_cost_no_lock_through_an_election(cluster_of_three, slow):
    service = await Service(cluster_of_three()).start(2, 1, leader=1)
    service.sync_seconds.update(dict.fromkeys(slow, 8))
    service.processes[3].restart()
    await asyncio.sleep(40)
    assert (service.holder(), service.losses) == (2, [])


@extensive
async def test_holder_whose_disk_hangs_is_replaced(cluster_of_three):
    service = await Service(cluster_of_three()).start(2, 1, leader=1)
    service.sync_seconds[2] = 1000
    service.processes[3].restart()
    assert await service.handover() < 2 * LEASE + MARGIN


async def fail_disks(service, nodes, seconds):
    """The restart causes an election, for which every replica must write."""
    service.processes[3].restart()
    await asyncio.gather(*(strike(service, "full disk", node, seconds) for node in nodes))


@pytest.mark.parametrize(
    ("full", "leader"), [((2,), 1), *(pytest.param(*case, marks=extensive) for case in [((2,), 2), ((1, 2), 1)])], ids=str
)
async def test_full_disks_cost_no_lock_within_the_lease(cluster_of_three, full, leader):
    service = await Service(cluster_of_three()).start(2, 1, leader=leader)
    await fail_disks(service, full, LEASE)
    assert service.shared[2].status.state is State.DISK_FAILED
    await service.cluster.wait_until(service.is_ready, 5)
    await asyncio.sleep(2)
    assert (service.holder(), service.losses, service.lost_keys) == (2, [], [])


@extensive
async def test_holder_whose_disk_stays_full_is_replaced(cluster_of_three):
    service = await Service(cluster_of_three()).start(2, 1, leader=1)
    _, seconds = await asyncio.gather(fail_disks(service, [2], 30), service.handover())
    assert 2 * LEASE - MARGIN < seconds < 2 * LEASE + MARGIN


async def test_single_replica_with_a_full_disk_loses_its_lock_with_its_connection(simulated_cluster):
    service = await Service(simulated_cluster(1)).start(1)
    service.cluster._hosts[1].disk_is_full = True
    service.cluster.spawn(1, service.shared[1].set, "key", b"", None, lock=False)
    await service.cluster.wait_until(lambda: service.shared[1].status.state is State.DISK_FAILED)
    assert service.holder() == 1
    service.cluster.nodes[1].leave()
    await service.cluster.wait_until(lambda: service.losses, 5)


async def test_each_lock_of_a_process_has_its_own_lease_and_keys_have_the_longest(cluster_of_three):
    graces = {"short": lambda node: 4, "job": lambda node: None, "long": lambda node: 30}
    service = await Service(cluster_of_three(), graces=graces).start(2, 3)
    hold_back_messages(service)
    start = now()
    await service.cluster.wait_until(lambda: "service/2" not in service.shared[1]._machine.data)
    assert now() - start > 29
    await asyncio.sleep(1)
    for name, lease in {"short": 4, "job": LEASE, "long": 30}.items():
        assert lease - 1.1 < service.lost_at[name] - start < service.granted_at[name] - start < lease + MARGIN


@pytest.mark.parametrize("grace", [None, pytest.param(30, marks=extensive)])
async def test_replicas_that_restart_with_lower_timers_wait_for_the_lease(cluster_of_three, grace, monkeypatch):
    service = await Service(cluster_of_three(), grace=grace).start(2, 3, leader=2)
    hang_daemon(service)
    monkeypatch.setattr(Leases, "set_timers", lambda *_: None)
    for node in (1, 3):
        service.processes[node].restart()
    assert await service.handover() > (grace or LEASE)


@extensive
async def test_holder_outlasts_a_restart_of_both_other_replicas(cluster_of_three):
    service = await Service(cluster_of_three()).start(2, 3)
    await asyncio.gather(*(strike(service, "restart", node, 1) for node in (1, 3)))
    await asyncio.sleep(LEASE + 2)
    assert (service.holder(), service.losses) == (2, [])


@pytest.mark.parametrize(
    "tokens", [(1, 10, 1), *(pytest.param(each, marks=extensive) for each in [(10, 1, 10), (1, 1, 1)])], ids=str
)
@pytest.mark.parametrize("delay", [0, pytest.param(2, marks=extensive)])
async def test_lease_follows_the_timers_of_its_holder(cluster_of_three, tokens, delay, monkeypatch):
    """As when a reload reaches the nodes around the time at which the holder falls silent."""
    service, set_timers = await Service(cluster_of_three()).start(2, 3), Leases.set_timers
    monkeypatch.setattr(Leases, "set_timers", lambda *_: None)
    for node, token in enumerate(tokens, 1):
        set_timers(service.shared[node]._core._leases, token, 1.2 * token)
    await asyncio.sleep(delay)
    hang_engine(service)  # A holder that still receives would learn of an early release, and hide it.
    lease = 2.2 * tokens[1] + 2.5 if delay else LEASE
    assert lease - 0.5 < await service.handover() < lease + MARGIN


async def test_without_the_timers_the_lease_is_the_failure_timeout(cluster_of_three, monkeypatch, caplog):
    class Denied(AsyncCmap):
        async def connect(self):
            raise AccessDenied

    monkeypatch.setattr(daemon_monitor, "AsyncCmap", Denied)
    service = await Service(cluster_of_three()).start(2, 3)
    isolate(service.cluster, 2)
    start = now()
    assert await service.handover() < STALL + 1
    assert service.losses[0][1] - start < 3.6
    assert caplog.text.count("cannot read the ring's timers") == 3


# Beside 3.0.0


@extensive
@pytest.mark.parametrize("silence", [hang_daemon, hang_engine, hold_back_messages])
@pytest.mark.parametrize("leader", [1, 2])
@pytest.mark.parametrize("old", [*combinations((1, 2, 3), 1), *combinations((1, 2, 3), 2)], ids=str)
async def test_beside_the_previous_version_a_silent_holder_stops_first(cluster_of_three, old, leader, silence):
    service = await Service(cluster_of_three(), old=old).start(2, 3, leader=leader)
    silence(service)
    assert await service.handover() < LEASE + MARGIN
    assert service.losses[0][1] < service.grants[1][1]


@pytest.mark.parametrize("silence", [hang_daemon, pytest.param(hang_engine, marks=extensive)])
async def test_rollback_while_the_holder_is_silent_cannot_cut_its_lease_short(cluster_of_three, silence):
    service = await Service(cluster_of_three(), grace=30).start(2, 3, leader=2)
    silence(service)
    service.old.add(1)
    service.processes[1].restart()
    assert await service.handover() > 29
    assert service.shared[3].status.leader == 1
