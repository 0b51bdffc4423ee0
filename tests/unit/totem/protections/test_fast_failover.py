"""A member is removed before the token timeout by its own exit notice, and by nothing else."""

import pytest

from corosyncd.totem.ring import State
from corosyncd.totem.wire import decode_memb_join, exit_notice
from tests.support.totem_cluster import formed
from tests.unit.totem.scripted_ring import Member


def crash(cluster, *nodes):
    for node in nodes:
        cluster.kill(node)
    for node in nodes:
        cluster.multicast(node, [cluster[node].ring.exit_notice()])


@pytest.mark.parametrize("dead", [(1,), (5,), (2, 3)])
def test_exit_notices_remove_members_without_a_timeout(dead):
    cluster = formed(5)
    crash(cluster, *dead)
    cluster.run_until(lambda: cluster.formed([node for node in range(1, 6) if node not in dead]), 0.2)
    assert cluster[4].ring.statistics.early_suspicions == len(dead)


def test_crash_is_not_logged_as_a_clean_leave():
    cluster = formed(3)
    crash(cluster, 3)
    cluster.run(0.2)
    assert "Failed to receive the leave message. failed: 3" in [notice.text for notice in cluster[1].notices]


def test_closed_port_is_left_to_the_token_timeout():
    cluster = formed(3)
    cluster.refuses = lambda sender, receiver: 3 if receiver == 3 else None
    cluster.run(0.9 * cluster.parameters.token)
    assert cluster[2].ring.statistics.port_refused >= 3
    assert cluster.formed((1, 2, 3))


@pytest.mark.parametrize("gathering", [False, True])
def test_replayed_notice_does_not_remove_the_restarted_node(gathering):
    cluster = formed(3)
    notice = cluster[3].ring.exit_notice()
    crash(cluster, 3)
    cluster.run(0.2)
    cluster.restart(3)
    cluster.run_until(lambda: cluster.formed((1, 2, 3)))
    seen = len(cluster[1].configurations)
    if gathering:
        cluster[1].ring.force_gather(cluster.now)
    cluster.multicast(3, [notice])
    cluster.run(0.2)
    assert cluster.formed((1, 2, 3))
    assert not any(configuration.left for configuration in cluster[1].configurations[seen:])


def test_notice_from_another_host_is_ignored():
    cluster = formed(3)
    cluster[1].ring.receive(cluster[3].ring.exit_notice(), 0, cluster.now, source=2)
    assert cluster[1].ring.state is State.OPERATIONAL


def test_disabled_fast_failover_neither_prepares_nor_accepts_notices():
    cluster = formed(3, {"fast_failover": 0})
    assert cluster[3].ring.exit_notice() == b""
    cluster[1].ring.receive(formed(3)[3].ring.exit_notice(), 0, cluster.now, source=3)
    assert cluster[1].ring.state is State.OPERATIONAL


def test_clean_leave_withdraws_the_notice():
    cluster = formed(2)
    cluster[2].ring.leave(cluster.now)
    assert cluster[2].ring.exit_notice() == b""


def notice_for(member, node=3, age=0):
    return exit_notice(sender=node, ring_seq=member.ring.ring_id.sequence - age)


def test_notice_names_its_node_and_the_installed_ring():
    member = Member()
    assert decode_memb_join(member.ring.exit_notice()) == notice_for(member, 2)


@pytest.mark.parametrize("source", [0, 3])
@pytest.mark.parametrize("age", [0, -4])
def test_notice_of_this_or_a_later_ring_starts_a_gather_and_is_logged_once(source, age):
    member = Member()
    member.receive(notice_for(member, age=age), source)
    assert member.ring.state is State.GATHER
    assert member.logged("peer_exited") == [{"node": 3}]
    member.receive(notice_for(member, age=age), source)
    assert member.logged("peer_exited") == []


@pytest.mark.parametrize(
    ("node", "age", "changes", "source"),
    [
        pytest.param(9, 0, {}, 0, id="no member"),
        pytest.param(2, 0, {}, 0, id="this node"),
        pytest.param(3, 1, {}, 0, id="earlier ring"),
        pytest.param(3, 0, {"proc": (1, 2)}, 0, id="proposes members"),
        pytest.param(3, 0, {"failed": (1, 3)}, 0, id="fails another member"),
        pytest.param(3, 0, {}, 1, id="from another host"),
    ],
)
def test_invalid_notice_is_ignored(node, age, changes, source):
    member = Member()
    member.receive(notice_for(member, node, age)._replace(**changes), source)
    assert member.ring.state is State.OPERATIONAL
    assert member.logged("peer_exited") == []


def test_exit_notices_need_the_early_gather_wait():
    member = Member(early_gather_wait=0)
    assert member.ring.exit_notice() == b""
    member.receive(notice_for(member))
    assert member.ring.state is State.OPERATIONAL
