"""The router holds messages while a sync round is being applied, and delivers them afterwards."""

from __future__ import annotations

import struct
from unittest.mock import Mock

from corosyncd.executive.engine_state import EngineState
from corosyncd.executive.flow_control import OUTSTANDING_HIGH_MARK
from corosyncd.executive.router import Router
from corosyncd.link.messages import (
    INTERRUPTED,
    RUN,
    TRANSITIONAL,
    Consumed,
    Deliver,
    Multicast,
    MulticastClass,
    SyncProcess,
    TransitionalConfiguration,
)
from corosyncd.totem.events import Configuration, ConfigurationKind, Group, Queue, RingId
from corosyncd.totem.messages import runs
from tests.support.executive_cluster import ScriptedCluster, at_the_end_of_a_round, idle_node

BODY_SIZE = 20


def body(service: int) -> bytes:
    return struct.pack("=i", service << 16) + bytes(BODY_SIZE - 4)


def router() -> Router:
    made = Router(lambda engine, batch: batch, ())
    for service in (1, 2):
        engine = made.services[service] = EngineState(f"engine{service}")
        engine.service_id = service
        engine.functions = 1
        engine.rx = [0]
    return made


def waiting(made: Router) -> dict[int, int]:
    return {service: engine.outstanding_bytes for service, engine in made.services.items()}


def test_held_messages_are_counted_once_however_often_they_are_flushed() -> None:
    made = router()
    made.hold()
    for source, service in ((1, 1), (2, 2), (3, 1)):
        made.add(source, body(service))
        made.flush(0.0)
        made.flush(0.0)
    assert made.held_bytes == 3 * BODY_SIZE
    assert waiting(made) == {1: 0, 2: 0}
    made.add(4, body(2))
    made.release(0.0)
    assert made.held_bytes == 0
    assert waiting(made) == {1: 2 * BODY_SIZE, 2: 2 * BODY_SIZE}
    made.release(0.0)
    assert waiting(made) == {1: 2 * BODY_SIZE, 2: 2 * BODY_SIZE}


def test_nothing_is_held_without_a_round() -> None:
    made = router()
    made.add(1, body(1))
    made.flush(0.0)
    assert (made.held_bytes, waiting(made)[1]) == (0, BODY_SIZE)


def test_earlier_messages_precede_sync_request() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cmap = node.engines["cmap"]
    cluster.configure()
    node.settle()
    message = (1, Group.ENGINES, cmap.message(1, b"in the same delivery"))
    node.executive.deliver([message, cluster.order.popleft()], node.now)
    cluster.settle()
    heard = [type(message) for message in cmap.heard]
    assert heard.index(Deliver) < heard.index(SyncProcess)


def test_much_that_waits_behind_the_last_barrier_slows_the_token_down() -> None:
    cluster, node, _ = at_the_end_of_a_round()
    assert node.ring.token_delay == 0.0
    cluster.order.append((1, Group.ENGINES, node.engines["cpg"].message(3, bytes(OUTSTANDING_HIGH_MARK))))
    cluster.settle()
    assert node.ring.token_delay > 0.0


def test_run_reaches_its_engine_whole_and_is_counted_by_message():
    made, run = router(), runs.join([body(1)] * 5)
    made.add_run(3, run)
    made.flush(0.0)
    assert list(made.services[1].outstanding) == [([(3, RUN, run)], len(run))]
    assert made.services[1].rx == [5]


def test_run_is_split_if_the_executive_must_see_its_messages():
    made, seen = router(), []
    made.services[1].control_messages = {0: 0}
    made.watchers["engine2"] = [lambda *message: seen.append(message)]
    for service in (1, 2, 9):
        made.add_run(3, runs.join([body(service)] * 5))
    made.flush(0.0)
    assert made.services[1].outstanding[0][0] == [(3, 0, body(1))] * 5
    assert seen == [(3, 0, body(2))] * 5
    assert made.dropped["unknown_service"] == 5


def test_the_token_is_delayed_until_the_engine_has_caught_up():
    cluster, node = idle_node()
    cpg = node.engines["cpg"]
    cpg.silent = {Deliver}
    cluster.order.append((1, Group.ENGINES, cpg.message(3, bytes(OUTSTANDING_HIGH_MARK))))
    cluster.settle()
    node.send(cpg, Consumed(1))
    assert node.ring.token_delay > 0.0
    node.send(cpg, Consumed(OUTSTANDING_HIGH_MARK))
    assert node.ring.token_delay == 0.0


def test_a_safe_message_goes_to_the_safe_queue():
    _cluster, node = idle_node()
    cpg = node.engines["cpg"]
    message = cpg.message(3, b"safe")
    node.send(cpg, Multicast(MulticastClass.SAFE, [message]))
    assert node.ring.used_queue[message] is Queue.SAFE


def test_transitional_members_are_announced_once_before_the_first_transitional_message():
    cluster, node = idle_node()
    cpg = node.engines["cpg"]
    message = cpg.message(3, b"safe")
    node.executive.configuration(Configuration(ConfigurationKind.TRANSITIONAL, RingId(1, 9), (1,), (), (2,)), node.now)
    cluster.settle()
    cpg.heard.clear()
    groups = (Group.INTERRUPTED, Group.TRANSITIONAL, Group.TRANSITIONAL)
    node.executive.deliver([(1, group, message) for group in groups], node.now)
    cluster.settle()
    assert [each for each in cpg.heard if isinstance(each, Deliver | TransitionalConfiguration)] == [
        Deliver([(1, 3 | INTERRUPTED, message)]),
        TransitionalConfiguration((1,)),
        Deliver([(1, 3 | TRANSITIONAL, message)] * 2),
    ]


def test_a_multicast_of_only_foreign_messages_does_not_reach_the_ring():
    _cluster, node = idle_node()
    node.ring.submit = Mock()
    node.send(node.engines["cfg"], Multicast(MulticastClass.NORMAL, [node.engines["cpg"].message(3, b"forged")]))
    node.ring.submit.assert_not_called()
