"""A message that can stop a node reaches its engine only after the ring has confirmed that a member sent it."""

from __future__ import annotations

import pytest

from corosyncd.engines.cfg.wire import Function
from corosyncd.executive.actions import Exit
from corosyncd.link.messages import Unconfirmed
from corosyncd.log.event import LogEvent
from corosyncd.totem.events import Configuration, ConfigurationKind, Group, RingId
from tests.support.executive_cluster import ScriptedCluster, ScriptedEngine, ScriptedNode

KILL, OTHER, REPORT, STOP = 1, 2, 3, 4
CONTROL_MESSAGES = {KILL: Unconfirmed.REPEATED_TO_MEMBER, STOP: Unconfirmed.REPEATED, REPORT: Unconfirmed.DROPPED}

KILLS = ((KILL, 2), (KILL, 1))


def two_nodes() -> tuple[ScriptedCluster, ScriptedNode, ScriptedEngine]:
    """A synchronised ring whose tokens have not yet counted what is delivered from now on, and the first node's cfg."""
    cluster = ScriptedCluster(2)
    cluster.configure()
    cluster.settle()
    for node in cluster.nodes:
        node.executive.engines["cfg"].control_messages = CONTROL_MESSAGES
        node.ring.proved = False
    return cluster, cluster.nodes[0], cluster.nodes[0].engines["cfg"]


def deliver(cluster: ScriptedCluster, source: int, *functions: int) -> None:
    cfg = cluster.nodes[0].engines["cfg"]
    cluster.order += [(source, Group.ENGINES, cfg.message(function, b"node %d" % source)) for function in functions]
    cluster.settle()


def functions(engine: ScriptedEngine) -> list[int]:
    return [function for _source, function, _body in engine.delivered]


def change_ring(cluster: ScriptedCluster, left: tuple[int, ...] = ()) -> None:
    ring = RingId(1, 99)
    for node in cluster.nodes:
        node.executive.configuration(Configuration(ConfigurationKind.TRANSITIONAL, ring, (1, 2), (), left), node.now)
    cluster.settle()


def test_an_order_waits_until_a_token_has_counted_it_and_other_messages_do_not() -> None:
    cluster, node, cfg = two_nodes()
    deliver(cluster, 2, KILL, OTHER, KILL)
    node.executive.ring_advanced(node.now)
    cluster.settle()
    assert functions(cfg) == [OTHER]
    node.ring.proved = True
    node.executive.ring_advanced(node.now)
    cluster.settle()
    assert functions(cfg) == [OTHER, KILL, KILL]


def test_a_nodes_own_order_waits_until_all_members_have_it() -> None:
    cluster, node, cfg = two_nodes()
    node.ring.proved, node.ring.received_everywhere = True, False
    deliver(cluster, 2, KILL)
    node.executive.ring_advanced(node.now)
    deliver(cluster, 1, KILL)
    node.executive.ring_advanced(node.now)
    cluster.settle()
    assert [source for source, _function, _body in cfg.delivered] == [2]


def test_orders_without_a_proof_end_with_the_ring_and_their_sender_repeats_them() -> None:
    cluster, node, cfg = two_nodes()
    deliver(cluster, 2, KILL, REPORT)
    change_ring(cluster)
    (line,) = [action.text for action in node.actions if isinstance(action, LogEvent) and "dropped" in action.text]
    assert "from node 2" in line
    assert functions(cfg) == []
    node.ring.proved = True
    node.executive.ring_advanced(node.now)
    cluster.settle()
    assert functions(cfg) == [KILL], "the report is part of the next round"


def test_a_kill_is_not_repeated_once_its_victim_has_left() -> None:
    """Else it could end that node's next daemon, which the new ring may have let in."""
    cluster, node, cfg = two_nodes()
    cluster.order += [(1, Group.ENGINES, cfg.message(function, target.to_bytes(4, "little"))) for function, target in KILLS]
    cluster.settle()
    change_ring(cluster, left=(2,))
    assert functions(cfg) == [KILL]
    node.ring.proved = True
    node.executive.ring_advanced(node.now)
    cluster.settle()
    assert functions(cfg) == [KILL, KILL]


def test_last_report_precedes_new_configuration() -> None:
    cluster, _node, cfg = two_nodes()
    deliver(cluster, 2, KILL, REPORT)
    change_ring(cluster, left=(2,))
    assert functions(cfg) == [REPORT]


def test_a_round_does_not_wait_for_the_proof_of_its_data() -> None:
    cluster = ScriptedCluster(2)
    votequorum = cluster.nodes[0].engines["votequorum"]
    votequorum.sync_data = [votequorum.message(REPORT, b"votes")]
    for node in cluster.nodes:
        node.executive.engines["votequorum"].control_messages = CONTROL_MESSAGES
        node.ring.proved = False
    cluster.configure()
    cluster.settle()
    assert not cluster.nodes[0].executive.sync.in_process
    assert functions(votequorum) == [REPORT]


def test_a_node_that_stops_waits_until_the_others_have_the_proof_of_its_last_orders() -> None:
    cluster, node, _cfg = two_nodes()
    deliver(cluster, 1, KILL)
    node.executive.shutdown("asked to", node.now)
    cluster.settle()
    assert not node.ring.left
    node.ring.proved = True
    node.executive.ring_advanced(node.now)
    node.executive.handle_timer(node.executive.next_timer())
    cluster.settle()
    assert node.ring.left
    assert [action.status for action in node.actions if isinstance(action, Exit)] == [0]


def test_only_the_sender_waits_for_the_proof_of_a_message_that_concerns_nobody_else() -> None:
    cluster, node, cfg = two_nodes()
    node.executive.engines["cfg"].control_messages = {OTHER: Unconfirmed.REPEATED_TO_SENDER}
    deliver(cluster, 1, OTHER)
    deliver(cluster, 2, OTHER)
    assert [source for source, _function, _body in cfg.delivered] == [2]


@pytest.mark.parametrize(("status", "announcements"), [(0, 1), (15, 0)])
def test_only_a_requested_stop_is_announced(status: int, announcements: int) -> None:
    cluster, node, _cfg = two_nodes()
    for _ in range(2):
        node.executive.shutdown("a reason", node.now, status)
    cluster.settle()
    assert functions(cluster.nodes[1].engines["cfg"]) == [Function.SHUTDOWN] * announcements


def test_a_stopping_node_does_not_hold_up_the_round_of_a_new_ring() -> None:
    """Another node stops at the same time. This one's engines have gone, so its announcement cannot wait for the round."""
    cluster, node, _cfg = two_nodes()
    node.ring.proved = node.ring.hold_normal = True
    node.executive.shutdown("a signal", node.now)
    cluster.settle()
    assert not node.ring.left
    cluster.configure()
    cluster.settle()
    node.executive.ring_advanced(node.now)
    assert node.executive.supervision.next_timer() <= node.now
    assert functions(cluster.nodes[1].engines["cfg"]) == [Function.SHUTDOWN]
