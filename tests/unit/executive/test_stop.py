"""A clean shutdown completes regardless of the engines, and loses no final message on a working ring."""

from __future__ import annotations

import pytest

from corosyncd.executive.actions import Exit, KillEngine
from corosyncd.link.messages import Multicast, Stop
from tests.support.executive_cluster import PROGRESS_LIMIT, ScriptedCluster, ScriptedNode, idle_node, let_time_pass

DRAIN_SECONDS = 1.0
"""Far less than the scripted nodes' token timeout of 3.65 s."""


def stopping(silent: str) -> tuple[ScriptedCluster, ScriptedNode]:
    """The node stops, and one engine does not answer."""
    cluster, node = idle_node()
    node.engines[silent].silent = {Stop}
    node.executive.shutdown("a signal", node.now)
    cluster.settle()
    return cluster, node


def live(cluster: ScriptedCluster, node: ScriptedNode, seconds: float) -> None:
    let_time_pass(node, seconds)
    cluster.settle()


def killed(node: ScriptedNode) -> list[str]:
    return [action.name for action in node.actions if isinstance(action, KillEngine)]


def test_an_engine_that_does_not_stop_is_killed_and_the_others_are_still_stopped() -> None:
    cluster, node = stopping("cfg")
    live(cluster, node, PROGRESS_LIMIT - 0.1)
    assert killed(node) == []
    live(cluster, node, 0.5)
    assert killed(node) == ["cfg"]
    assert node.engines["quorum"].received(Stop)
    live(cluster, node, 5.0)
    assert node.ring.left
    assert node.exits() == [Exit(0, "a signal")]


def test_an_engine_that_dies_while_it_stops_does_not_delay_the_stop() -> None:
    cluster, node = stopping("cfg")
    node.kill(node.engines["cfg"])
    cluster.settle()
    live(cluster, node, 0.1)
    assert node.ring.left


def test_a_stopping_engine_keeps_its_full_timeout_when_the_executive_was_paused() -> None:
    cluster, node = stopping("cfg")
    node.now += 60.0
    node.executive.handle_timer(node.now)
    live(cluster, node, 1.0)
    assert killed(node) == []
    live(cluster, node, PROGRESS_LIMIT)
    assert killed(node) == ["cfg"]


@pytest.mark.parametrize(("links_last", "stays"), [(5.0, DRAIN_SECONDS), (0.5, 0.5), (-1.0, 0.15)])
def test_unsent_messages_delay_leave_while_links_last(links_last, stays):
    cluster, node = idle_node()
    deadline = node.now + links_last
    node.hooks.links_reliable_until = lambda: deadline
    node.ring.hold_normal = True
    cpg = node.engines["cpg"]
    message = cpg.message(1, b"goodbye")
    node.send(cpg, Multicast(0, [message]))
    node.executive.shutdown("a signal", node.now)
    cluster.settle()
    node.executive.ring_advanced(node.now)
    live(cluster, node, stays - 0.01)
    assert not node.ring.left
    live(cluster, node, 0.02)
    assert node.ring.left
    live(cluster, node, 1.0)
    assert node.exits() == [Exit(0, "a signal")]


def test_a_node_stays_as_long_as_the_ring_takes_its_final_messages() -> None:
    cluster, node = idle_node()
    node.ring.hold_normal = True
    cpg = node.engines["cpg"]
    node.send(cpg, Multicast(0, [cpg.message(1, b"goodbye") for _ in range(5)]))
    node.executive.shutdown("a signal", node.now)
    cluster.settle()
    while node.ring.waiting:
        live(cluster, node, DRAIN_SECONDS - 0.1)
        assert not node.ring.left
        node.ring.waiting.pop(0)
        node.executive.ring_advanced(node.now)
    live(cluster, node, 0.0)
    assert node.ring.left


def test_leave_is_immediate_without_final_messages() -> None:
    cluster, node = idle_node()
    node.executive.ring_advanced(node.now)
    live(cluster, node, 1.0)
    assert not node.ring.left
    node.executive.shutdown("a signal", node.now)
    cluster.settle()
    live(cluster, node, 0.0)
    assert node.ring.left
