"""How the executive handles an engine's death, and the state that the restarted engine receives."""

from __future__ import annotations

import pytest

from corosyncd.executive.actions import KillEngine, SpawnEngine
from corosyncd.executive.engine_state import BARRIER_TAG, SYNC_TAG
from corosyncd.executive.sync import Phase
from corosyncd.icmap.values import uint32
from corosyncd.link.messages import (
    ConfigurationChanged,
    Consumed,
    Deliver,
    Multicast,
    QuorateConfirmed,
    QuorumChanged,
    QuorumConfirmed,
    Ready,
    SaveState,
    SetQuorate,
    SyncActivate,
    SyncComplete,
    SyncProcess,
)
from tests.support.executive_cluster import PROGRESS_LIMIT, ScriptedCluster, idle_node, let_time_pass, words


def test_idle_engine_restarts_with_saved_state() -> None:
    cluster, node = idle_node()
    votequorum = node.engines["votequorum"]
    node.send(votequorum, SaveState(b"state"))
    node.kill(votequorum)
    cluster.settle()
    assert SpawnEngine("votequorum", b"state", True) in node.actions
    assert node.ring.gathers == 1
    assert node.config_map.get("runtime.engines.votequorum.deaths") == uint32(1)


def test_an_engine_without_sync_state_comes_back_without_a_new_ring() -> None:
    cluster, node = idle_node()
    node.kill(node.engines["cfg"])
    cluster.settle()
    assert node.ring.gathers == 0
    assert words(node.engines["cfg"])[-2:] == [ConfigurationChanged, SyncComplete]


def test_stateless_engine_crash_does_not_block_sync() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cfg = node.engines["cfg"]
    cfg.silent = {ConfigurationChanged}
    cluster.configure()
    cluster.settle()
    assert node.executive.sync.phase is Phase.CLOSING_ADMISSION
    cfg.silent = set()
    node.kill(cfg)
    cluster.settle()
    assert node.executive.sync.phase is Phase.COMPLETE
    assert node.ring.gathers == 0
    assert words(cfg)[-2:] == [ConfigurationChanged, SyncComplete]


def test_while_a_synchronised_engine_is_missing_no_barrier_is_sent() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cpg = node.engines["cpg"]
    cpg.silent = {SyncProcess}
    cpg.slow_start = True
    cluster.configure()
    cluster.settle()
    node.kill(cpg)
    cluster.settle()
    assert node.executive.sync.phase is Phase.STEPPING
    assert not cluster.order
    cpg.silent = set()
    node.send(cpg, Ready())
    assert node.ring.gathers == 1
    cluster.configure([1])
    cluster.settle()
    assert node.executive.sync.phase is Phase.COMPLETE


def test_after_sync_data_of_a_dead_engine_the_ring_is_formed_once_more() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cpg = node.engines["cpg"]
    cpg.sync_data = [cpg.message(2, b"joinlist")]
    cpg.silent = {SyncActivate}
    cluster.configure()
    cluster.settle()
    node.kill(cpg)
    cpg.silent = set()
    cluster.settle()
    assert node.ring.gathers == 1
    cluster.configure([1])
    cluster.settle()
    assert node.ring.gathers == 2


def test_aborted_round_withdraws_only_sync_data() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.ring.hold_sync = True
    cpg = node.engines["cpg"]
    cluster.configure()
    cluster.settle()
    leave = cpg.message(1, b"leave")
    node.send(cpg, Multicast(0, [leave]))
    assert [tag for tag, _group, _message in node.ring.waiting] == [BARRIER_TAG, 2]
    node.ring.hold_sync = False
    cluster.configure([1])
    cluster.settle()
    assert node.executive.sync.phase is Phase.COMPLETE
    assert cpg.delivered == [(1, 1, leave)]


@pytest.mark.parametrize("engine_dies", [False, True])
def test_queued_sync_data_ends_with_round_or_engine(engine_dies: bool) -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cpg = node.engines["cpg"]
    cpg.silent = {SyncProcess}
    cluster.configure()
    cluster.settle()
    node.ring.hold_sync = True
    data = cpg.message(2, b"joinlist")
    node.send(cpg, Multicast(1, [data]))
    assert [tag for tag, _group, _message in node.ring.waiting] == [SYNC_TAG + cpg.service_id]
    if engine_dies:
        node.kill(cpg)
    else:
        cluster.configure([1])
    assert node.ring.waiting == []


def test_a_barrier_that_waits_for_the_ring_is_withdrawn_with_its_round() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.ring.hold_sync = True
    cluster.configure()
    cluster.settle()
    assert [tag for tag, _group, _message in node.ring.waiting] == [BARRIER_TAG]
    cluster.configure([1])
    assert node.ring.waiting == []


def test_dead_engine_messages_are_sent_until_new_ring() -> None:
    cluster, node = idle_node()
    cpg = node.engines["cpg"]
    cpg.slow_start = True
    node.ring.hold_normal = True
    message = cpg.message(1, b"sent")
    node.send(cpg, Multicast(0, [message]))
    node.kill(cpg)
    cluster.settle()
    assert [waiting for _tag, _group, waiting in node.ring.waiting] == [message]
    node.send(cpg, Ready())
    assert (node.ring.waiting, node.ring.gathers) == ([], 1)


def test_restarted_engine_gets_later_batches() -> None:
    cluster, node = idle_node()
    cfg = node.engines["cfg"]
    cfg.silent = {Deliver}
    for word in (b"killer", b"second", b"third"):
        body = cfg.message(1, word)
        node.send(cfg, Multicast(0, [body]))
        cluster.settle()
    cfg.delivered.clear()
    node.kill(cfg)
    cfg.silent = set()
    cluster.settle()
    assert [body[16:22] for _s, _f, body in cfg.delivered] == [b"second", b"third."]


def test_a_restarted_engine_that_hangs_over_what_it_was_handed_on_is_killed() -> None:
    cluster, node = idle_node()
    cfg = node.engines["cfg"]
    cfg.silent = {Deliver}
    for word in (b"first", b"second"):
        body = cfg.message(1, word)
        node.send(cfg, Multicast(0, [body]))
        cluster.settle()
    node.kill(cfg)
    cluster.settle()
    let_time_pass(node, PROGRESS_LIMIT + 0.5)
    node.settle()
    assert "cfg" in [action.name for action in node.actions if isinstance(action, KillEngine)]


@pytest.mark.parametrize(
    ("confirmed", "handed_on"), [(1.0, [b"third"]), (1.5, [b"third"]), (2.0, []), (0.5, [b"killer", b"third"])]
)
def test_restarted_engine_skips_unacknowledged_batch(confirmed: float, handed_on: list[bytes]) -> None:
    """Exactly, or up to the middle of a batch: what is confirmed is counted in bytes."""
    cluster, node = idle_node()
    cfg = node.engines["cfg"]
    cfg.silent = {Deliver}
    for word in (b"first", b"killer", b"third"):
        body = cfg.message(1, word)
        node.send(cfg, Multicast(0, [body]))
        cluster.settle()
    node.send(cfg, Consumed(int(confirmed * len(body))))
    cfg.delivered.clear()
    node.kill(cfg)
    cfg.silent = set()
    cluster.settle()
    assert [body[16:].rstrip(b".") for _s, _f, body in cfg.delivered] == handed_on


def test_deaths_that_refused_clients_have_caused_do_not_end_the_node() -> None:
    cluster, node = idle_node()
    for _ in range(5):
        node.now += 1.0
        node.kill(node.engines["cpg"], by_client=True)
        cluster.settle()
    assert node.executive.supervision._stopping is None
    assert node.ring.gathers == 5  # A restarted engine is one all the same.
    assert node.config_map.get("runtime.engines.cpg.deaths") == uint32(5)


def test_an_engine_whose_crash_policy_is_to_leave_ends_the_node_with_its_first_death() -> None:
    cluster, node = idle_node()
    node.executive.engines["cpg"].crash_policy = "leave"
    node.kill(node.engines["cfg"])
    cluster.settle()
    assert node.executive.supervision._stopping is None
    node.kill(node.engines["cpg"])
    cluster.settle()
    let_time_pass(node, 10.0)
    cluster.settle()
    assert [exit_.status for exit_ in node.exits()] == [15]
    assert node.ring.left


def test_the_third_death_within_a_minute_ends_the_node() -> None:
    cluster, node = idle_node()
    for _ in range(3):
        node.now += 1.0
        node.kill(node.engines["cpg"])
        cluster.settle()
    assert node.executive.supervision._stopping is not None
    node.now += 10.0
    node.executive.handle_timer(node.now)
    cluster.settle()
    assert [exit_.status for exit_ in node.exits()] == [15]
    assert node.ring.left


def test_a_stateless_engine_that_restarts_before_the_first_ring_gets_no_configuration() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.kill(node.engines["cfg"])
    cluster.settle()
    assert node.executive.engines["cfg"].running
    assert ConfigurationChanged not in words(node.engines["cfg"])


def test_a_quorum_decision_is_confirmed_immediately_while_the_quorum_engine_is_dead() -> None:
    _cluster, node = idle_node()
    node.engines["quorum"].slow_start = True
    node.kill(node.engines["quorum"])
    node.send(node.engines["votequorum"], SetQuorate(True, (1,)))
    node.settle()
    assert words(node.engines["votequorum"]).count(QuorateConfirmed) == 1


def test_a_restarting_engine_gets_no_confirmation_of_its_predecessors_decision() -> None:
    cluster, node = idle_node()
    votequorum, quorum = node.engines["votequorum"], node.engines["quorum"]
    quorum.silent, votequorum.slow_start = {QuorumChanged}, True
    node.send(votequorum, SetQuorate(True, (1,)))
    cluster.settle()
    node.kill(votequorum)
    node.send(quorum, QuorumConfirmed(1))
    cluster.settle()
    assert QuorateConfirmed not in words(votequorum)
