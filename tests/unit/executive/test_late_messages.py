"""CURRENT messages around a node's last barrier."""

import pytest

from corosyncd.executive.late_messages import LATE_LIMIT
from corosyncd.executive.sync import Phase
from corosyncd.link.messages import Multicast, MulticastClass, SyncProcess, SyncProcessDone
from corosyncd.totem.events import Queue
from tests.support.executive_cluster import ScriptedCluster, ScriptedEngine, ScriptedNode, let_time_pass


def send(node, text, name="votequorum"):
    message = node.engines[name].message(0, text)
    node.send(node.engines[name], Multicast(MulticastClass.CURRENT, [message]))
    return message


@pytest.fixture
def cluster():
    """Node 1 has queued its last barrier, and node 2's votequorum engine still waits for its device."""
    cluster = ScriptedCluster(2)
    cluster.nodes[1].engines["votequorum"].silent = {SyncProcess}
    cluster.configure()
    cluster.settle()
    return cluster


def finish_round(cluster):
    slow = cluster.nodes[1].engines["votequorum"]
    cluster.nodes[1].send(slow, SyncProcessDone())
    cluster.settle()
    return [body for _source, _function, body in slow.delivered]


def test_before_the_last_barrier_a_message_is_sent_in_the_round():
    cluster = ScriptedCluster(2)
    node = cluster.nodes[0]
    node.engines["votequorum"].silent = {SyncProcess}
    cluster.configure()
    steps = set()
    for number in range(20):
        steps.add((node.executive.sync.phase, node.executive.sync.service))
        assert node.ring.used_queue[send(node, b"%d" % number)] is Queue.SYNC
        cluster.order.pop()
        cluster.settle(messages=1)
    assert {(Phase.BUILDING, None), (Phase.BARRIER, 3), (Phase.STEPPING, 5)} <= steps


def test_after_the_last_barrier_messages_follow_the_round_in_order(cluster):
    node = cluster.nodes[0]
    messages = [send(node, b"first"), send(node, b"second")]
    assert not cluster.order
    assert finish_round(cluster) == messages
    assert [node.ring.used_queue[message] for message in messages] == [Queue.NORMAL] * 2


def test_the_next_round_does_not_overtake_a_message_of_an_aborted_one(cluster):
    node = cluster.nodes[0]
    outdated = send(node, b"votes")
    node.engines["votequorum"].sync_data = [latest := node.engines["votequorum"].message(0, b"does not vote")]
    cluster.configure([1, 2])
    cluster.settle()
    assert finish_round(cluster) == [outdated, latest]


def test_a_restarted_engine_loses_only_its_own_waiting_messages(cluster):
    node = cluster.nodes[0]
    send(node, b"dropped")
    kept = send(node, b"kept", "cfg")
    node.kill(node.engines["votequorum"])
    cluster.settle()
    cluster.configure([1, 2])
    cluster.settle()
    assert finish_round(cluster) == []
    assert cluster.nodes[1].engines["cfg"].delivered == [(1, 0, kept)]


def test_a_stopping_node_waits_for_its_last_message(cluster):
    node = cluster.nodes[0]
    leaving = send(node, b"leaving")
    node.executive.shutdown("test", node.now)
    cluster.settle()
    let_time_pass(node, 0.5)
    assert not node.ring.left
    assert finish_round(cluster) == [leaving]
    node.executive.ring_advanced(node.now)
    let_time_pass(node, 0.0)
    assert node.ring.left


def test_a_stopping_node_still_waits_when_the_round_is_aborted(cluster):
    node = cluster.nodes[0]
    send(node, b"leaving")
    node.executive.shutdown("test", node.now)
    cluster.settle()
    node.ring.hold_sync = True
    cluster.configure([1, 2])
    node.executive.ring_advanced(node.now)
    let_time_pass(node, 0.5)
    assert not node.ring.left
    node.ring.synchronization_complete()
    node.executive.ring_advanced(node.now)
    let_time_pass(node, 0.0)
    assert node.ring.left


def test_waiting_messages_are_limited(cluster):
    messages = [send(cluster.nodes[0], bytes(LATE_LIMIT // 32 - 16)) for _ in range(32)]
    with pytest.raises(ValueError, match="wait for the end of synchronisation"):
        send(cluster.nodes[0], b"one more")
    assert finish_round(cluster) == messages


def test_an_oversized_message_is_rejected_while_its_engine_can_still_be_blamed(cluster):
    with pytest.raises(ValueError, match="bytes at most"):
        send(cluster.nodes[0], bytes(1 << 20))
    assert finish_round(cluster) == []


def test_without_synchronised_engines_the_service_list_is_the_last_message():
    cluster = ScriptedCluster(0)
    cluster.nodes = [node := ScriptedNode(1, cluster.order, [ScriptedEngine("cfg", 1, synchronised=False)])]
    node.executive.start(0.0)
    cluster.settle()
    cluster.configure()
    cluster.settle(messages=0)
    message = send(node, b"late", "cfg")
    cluster.settle()
    assert node.ring.used_queue[message] is Queue.NORMAL
