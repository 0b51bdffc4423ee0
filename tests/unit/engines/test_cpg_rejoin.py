"""After an engine dies under a cluster manager, other nodes see its clients leave only on their rejoin or a timeout."""

import pytest

from coroipc.layouts import encode
from corosyncd.engines.cpg.engine import CpgEngine
from corosyncd.engines.cpg.rejoin import MEMBERS_LIMIT
from corosyncd.engines.testing import Cluster
from corosyncd.icmap.values import uint32
from libcpg.messages import LeaveRequest, Reason
from tests.unit.engines.cpg_members import change, changes, join, members

PEER, OLD, NEW = 10, 20, 21


def running(manager=1):
    keys = {"engines.cfg.cluster_manager": manager, "config.totem.token": 3000, "config.totem.consensus": 3600}
    cluster = Cluster(CpgEngine, (1, 2), {2: {f"runtime.{name}": uint32(value) for name, value in keys.items()}})
    peer, client = join(cluster[1], PEER), join(cluster[2], OLD)
    cluster.run()
    changes(cluster[1], peer)
    return cluster, peer, client


def crash(cluster, client=None):
    cluster.replace_engine(2)
    cluster.form((1, 2))


def crash_another(cluster, client):
    client.orphaned = True
    cluster[2].disconnect(client)
    cluster.form((1, 2))


any_death = pytest.mark.parametrize("death", [crash, crash_another])
LEFT = change(b"g", [(1, PEER)], left=[(2, OLD)], reason=Reason.PROCESS_DOWN)


@pytest.mark.parametrize("pid", [NEW, OLD], ids=["restarted", "reconnected"])
@any_death
def test_the_leave_comes_immediately_before_the_join_that_replaces_it(pid, death):
    cluster, peer, client = running()
    death(cluster, client)
    cluster.form((1, 2))
    assert changes(cluster[1], peer) == []
    client = join(cluster[2], pid)
    cluster.run()
    joined = change(b"g", [(1, PEER), (2, pid)], joined=[(2, pid)], reason=Reason.JOIN)
    assert changes(cluster[1], peer) == [LEFT, joined]
    assert changes(cluster[2], client) == [joined]
    cluster[2].host.expire(cluster[2].engine, "rejoin")
    cluster.run()
    assert members(cluster[1]) == members(cluster[2]) == [(1, PEER), (2, pid)]


@any_death
def test_a_member_that_does_not_return_leaves_after_the_token_and_consensus_timeouts(death):
    cluster, peer, client = running()
    death(cluster, client)
    join(cluster[2], NEW, b"another group")
    cluster.run()
    assert changes(cluster[1], peer) == []
    assert cluster[2].host.timers == {"rejoin": pytest.approx(6.6)}
    cluster[2].host.expire(cluster[2].engine, "rejoin")
    cluster.run()
    assert changes(cluster[1], peer) == [LEFT]
    assert members(cluster[2]) == [(1, PEER)]


@any_death
def test_without_a_cluster_manager_members_leave_immediately(death):
    cluster, peer, client = running(manager=0)
    death(cluster, client)
    assert changes(cluster[1], peer) == [LEFT]


def test_a_client_that_exits_by_itself_leaves_immediately():
    cluster, peer, client = running()
    cluster[2].disconnect(client)
    cluster.run()
    assert changes(cluster[1], peer) == [LEFT]


@any_death
def test_a_later_death_of_cpg_does_not_extend_the_time(death):
    cluster, peer, client = running()
    death(cluster, client)
    crash(cluster)
    assert changes(cluster[1], peer) == [LEFT]


def test_a_process_whose_join_or_leave_was_in_flight_is_not_kept():
    cluster, _, client = running()
    cluster[2].request(client, encode(LeaveRequest(b"g", OLD)))
    join(cluster[2], NEW)
    cluster[2].host.take_multicasts()
    crash(cluster)
    assert members(cluster[1]) == members(cluster[2]) == [(1, PEER)]


def test_above_the_limit_no_member_is_kept():
    cluster, peer, _ = running()
    for number in range(MEMBERS_LIMIT):
        join(cluster[2], 1000 + number, b"crowd")
    cluster.run()
    crash(cluster)
    assert changes(cluster[1], peer) == [LEFT]
