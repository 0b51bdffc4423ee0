"""When the executive treats an unresponsive engine as dead."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from corosyncd.executive.actions import DisableEngine, KillEngine, Ready, SpawnEngine
from corosyncd.executive.supervision import CHECK_PERIOD
from corosyncd.executive.sync import Phase
from corosyncd.icmap.changes import KeyOperation
from corosyncd.icmap.values import text, uint32
from corosyncd.knet.monitor import TICK
from corosyncd.link.messages import (
    AdmissionClosed,
    Alive,
    ChangeKeys,
    ConfigurationChanged,
    Consumed,
    Deliver,
    KeysResult,
    QuorumChanged,
    RequestStatistics,
    SetQuorate,
    Statistics,
    SyncComplete,
    SyncProcess,
)
from corosyncd.totem.events import Group
from tests.support.executive_cluster import (
    PROGRESS_LIMIT,
    ScriptedCluster,
    ScriptedEngine,
    ScriptedNode,
    at_the_end_of_a_round,
    idle_node,
    let_time_pass,
)


def test_a_silent_engine_is_killed() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.engines["cpg"].silent = {ConfigurationChanged}
    cluster.configure()
    cluster.settle()
    let_time_pass(node, 0.5)
    cluster.settle()
    assert node.engines["cpg"].alive
    node.engines["cpg"].silent = set()
    let_time_pass(node, PROGRESS_LIMIT)
    cluster.settle()
    assert SpawnEngine("cpg", None) in node.actions[6:]


def killed(node: ScriptedNode) -> list[str]:
    node.settle()
    return [action.name for action in node.actions if isinstance(action, KillEngine)]


def test_no_engine_is_late_for_the_absence_of_its_executive() -> None:
    _, node, _ = at_the_end_of_a_round()
    let_time_pass(node, 0.5)
    node.now += 60.0
    node.executive.handle_timer(node.now)  # it was away: what votequorum may have said meanwhile has still to be read
    assert killed(node) == []
    let_time_pass(node, 0.3)
    assert killed(node) == []
    let_time_pass(node, PROGRESS_LIMIT)
    assert killed(node) == ["votequorum"]


def test_a_starting_engine_keeps_its_full_timeout_when_the_executive_was_paused() -> None:
    cluster, node = idle_node()
    node.engines["cpg"].slow_start = True
    node.kill(node.engines["cpg"])
    cluster.settle()
    let_time_pass(node, 1.0)
    node.now += 60.0
    node.executive.handle_timer(node.now)
    let_time_pass(node, PROGRESS_LIMIT - 2)
    assert killed(node) == []
    let_time_pass(node, 2.0)
    assert killed(node) == ["cpg"]
    cluster.settle()
    let_time_pass(node, 10.0)
    cluster.settle()
    assert [exit_.status for exit_ in node.exits()] == [15]


def test_an_engine_that_starts_slowly_because_it_gets_no_cpu_is_not_given_up() -> None:
    cluster, node = idle_node()
    node.engines["cpg"].slow_start = True
    node.kill(node.engines["cpg"])
    cluster.settle()
    node.hooks.cpu_time = lambda _engine: 0.1 * node.now
    let_time_pass(node, 10 * PROGRESS_LIMIT - 5)
    assert killed(node) == []
    let_time_pass(node, 10.0)
    assert killed(node)[:1] == ["cpg"]


def test_an_executive_that_is_always_late_still_judges() -> None:
    _, node, _ = at_the_end_of_a_round()
    for _ in range(round(PROGRESS_LIMIT / CHECK_PERIOD) + 4):
        node.now += 2.5 * CHECK_PERIOD
        node.executive.handle_timer(node.now)
    assert killed(node) == ["votequorum"]


def test_the_checks_share_the_wake_ups_of_knet_and_keep_their_limit() -> None:
    _, node, _ = at_the_end_of_a_round()

    def tick(count: int) -> list[str]:
        for _ in range(count):
            node.now += TICK
            node.executive.share_wake_up(node.now)
            assert node.executive.next_timer() > node.now + TICK
        return killed(node)

    assert tick(round(PROGRESS_LIMIT / TICK) - 1) == []
    assert tick(3) == ["votequorum"]


def test_an_engine_that_hangs_over_its_activation_is_killed() -> None:
    _, node, _ = at_the_end_of_a_round()
    let_time_pass(node, PROGRESS_LIMIT + 0.6)
    assert killed(node) == ["votequorum"]


# What somebody waits for, however long it may rightly take


def hangs(cluster: ScriptedCluster, node: ScriptedNode, name: str, wait_begins: Callable[[], object]) -> None:
    """One engine stands still, then somebody begins to wait for it."""
    node.engines[name].hangs = True
    wait_begins()
    cluster.settle()


def live(cluster: ScriptedCluster, node: ScriptedNode, seconds: float) -> None:
    """Time passes, and engines answer meanwhile."""
    for _ in range(round(seconds / CHECK_PERIOD)):
        let_time_pass(node, CHECK_PERIOD)
        cluster.settle()


def begin_a_step(cluster: ScriptedCluster, node: ScriptedNode) -> None:
    """cpg has closed its admission, and is asked for its data."""
    cpg = node.engines["cpg"]
    cpg.silent = {SyncProcess}
    cluster.configure()
    cluster.settle()
    assert (node.executive.sync.phase, node.executive.sync.service) == (Phase.STEPPING, cpg.service_id)


def test_engine_hung_in_sync_is_restarted() -> None:
    cluster, node = idle_node()
    begin_a_step(cluster, node)
    node.engines["cpg"].hangs = True
    live(cluster, node, PROGRESS_LIMIT)
    assert killed(node) == []
    live(cluster, node, 0.75)
    assert killed(node) == ["cpg"]
    assert node.ring.gathers == 1


def test_an_engine_whose_step_takes_long_lives_as_long_as_it_answers() -> None:
    cluster, node = idle_node()
    begin_a_step(cluster, node)
    live(cluster, node, 60.0)
    assert killed(node) == []
    node.engines["cpg"].hangs = True
    live(cluster, node, PROGRESS_LIMIT + 1)
    assert killed(node) == ["cpg"]


def test_engine_hung_on_key_change_is_killed() -> None:
    cluster, node = idle_node()
    cmap, wish = node.engines["cmap"], KeyOperation("set", "quorum.expected_votes", uint32(3))
    hangs(cluster, node, "votequorum", lambda: node.send(cmap, ChangeKeys(7, [wish])))
    live(cluster, node, PROGRESS_LIMIT + 1)
    assert killed(node) == ["votequorum"]
    assert KeysResult(7, (1,)) in cmap.heard


def test_an_engine_that_hangs_over_the_confirmation_of_quorum_is_killed() -> None:
    cluster, node = idle_node()
    hangs(cluster, node, "quorum", lambda: node.send(node.engines["votequorum"], SetQuorate(True, (1,))))
    live(cluster, node, PROGRESS_LIMIT + 1)
    assert killed(node) == ["quorum"]


def test_votequorum_is_not_timed_out_while_the_quorum_engine_notifies_its_clients() -> None:
    cluster, node, _ = at_the_end_of_a_round()
    node.engines["quorum"].silent = {QuorumChanged}
    node.send(node.engines["votequorum"], SetQuorate(True, (1,)))
    live(cluster, node, PROGRESS_LIMIT + 1)
    assert killed(node) == []


def test_engine_must_acknowledge_each_new_ring() -> None:
    cluster, node = idle_node()
    cpg = node.engines["cpg"]
    cpg.silent = {ConfigurationChanged}
    older = cluster.configure()
    cluster.settle()
    cluster.configure()
    cluster.settle()
    node.send(cpg, AdmissionClosed(), older)
    assert node.executive.sync.phase is Phase.CLOSING_ADMISSION
    live(cluster, node, PROGRESS_LIMIT + 1)
    assert killed(node) == ["cpg"]


def test_an_engine_that_hangs_while_it_opens_admission_is_killed() -> None:
    cluster, node = idle_node()
    node.actions.clear()
    node.engines["cfg"].silent = {SyncComplete}
    cluster.configure()
    cluster.settle()
    assert Ready() not in node.actions
    node.engines["cfg"].hangs = True
    live(cluster, node, PROGRESS_LIMIT + 1)
    assert killed(node) == ["cfg"]
    assert Ready() in node.actions


def test_engine_hung_on_counters_is_killed() -> None:
    cluster, node = idle_node()
    cmap = node.engines["cmap"]
    hangs(cluster, node, "cpg", lambda: node.send(cmap, RequestStatistics(3)))
    live(cluster, node, PROGRESS_LIMIT + 1)
    assert killed(node) == ["cpg"]
    assert [message[0] for message in cmap.received(Statistics)] == [3]


def test_engine_hung_before_admission_is_killed() -> None:
    cluster, node = idle_node()
    cpg = node.engines["cpg"]
    message = cpg.message(1, b"delivered last")
    cpg.silent = {Deliver, ConfigurationChanged, Alive}
    cluster.order.append((1, Group.ENGINES, message))
    cluster.settle()
    cluster.configure()
    cluster.settle()
    node.send(cpg, Consumed(len(message)))
    live(cluster, node, PROGRESS_LIMIT + 1)
    assert killed(node) == ["cpg"]


def test_an_engine_that_answers_everything_and_never_works_off_a_delivery_is_killed() -> None:
    cluster, node = idle_node()
    cpg = node.engines["cpg"]
    cpg.silent = {Deliver}
    cluster.order.append((1, Group.ENGINES, cpg.message(1, b"too hard")))
    cluster.settle()
    cluster.configure([1])  # It closes its admission, hands over its data and activates: all of that is no delivery.
    live(cluster, node, PROGRESS_LIMIT)
    assert node.executive.sync.phase is Phase.COMPLETE
    assert killed(node) == []
    live(cluster, node, 0.5)
    assert killed(node) == ["cpg"]


def test_an_engine_that_works_off_its_deliveries_slowly_lives() -> None:
    cluster, node = idle_node()
    cpg = node.engines["cpg"]
    message = cpg.message(1, b"hard")
    cpg.silent = {Deliver}
    for _ in range(8):
        cluster.order.append((1, Group.ENGINES, message))
        cluster.settle()
    for _ in range(8):
        live(cluster, node, PROGRESS_LIMIT - 0.25)
        node.send(cpg, Consumed(len(message)))
    live(cluster, node, 2 * PROGRESS_LIMIT)
    assert killed(node) == []


def test_an_idle_engine_is_pinged_every_two_seconds() -> None:
    cluster, node = idle_node()
    live(cluster, node, 61.0)
    assert {len(engine.received(Alive)) for engine in node.engines.values()} == {30}


@pytest.mark.parametrize("name", ["cmap", "cfg", "cpg", "quorum", "votequorum"])
def test_an_engine_that_hangs_on_an_idle_ring_is_killed(name) -> None:
    cluster, node = idle_node()
    node.engines[name].hangs = True
    live(cluster, node, PROGRESS_LIMIT + 2.5)
    assert [action.name for action in node.actions if isinstance(action, KillEngine)] == [name]


def test_a_question_is_no_longer_open_when_its_executive_was_away() -> None:
    cluster, node = idle_node()
    begin_a_step(cluster, node)
    live(cluster, node, 0.5)
    node.engines["cpg"].hangs = True
    live(cluster, node, 0.5)
    node.now += 60.0
    node.executive.handle_timer(node.now)  # it was away: what cpg may have said meanwhile has still to be read
    assert killed(node) == []
    live(cluster, node, PROGRESS_LIMIT + 0.5)
    assert killed(node) == ["cpg"]


def test_time_without_cpu_does_not_count_towards_an_engines_timeout() -> None:
    cluster, node = idle_node()
    begin_a_step(cluster, node)
    node.engines["cpg"].hangs = True
    node.hooks.cpu_time = lambda engine: 0.1 * node.now if engine == "cpg" else None
    live(cluster, node, 10 * PROGRESS_LIMIT - 3)
    assert killed(node) == []
    live(cluster, node, 4.0)
    assert killed(node) == ["cpg"]


def test_starved_engine_keeps_timeout_after_late_check() -> None:
    cluster, node = idle_node()
    begin_a_step(cluster, node)
    node.engines["cpg"].hangs = True
    node.hooks.cpu_time = lambda _engine: 0.0
    for _ in range(400):
        node.now += 1.8 * CHECK_PERIOD
        node.executive.handle_timer(node.now)
    assert killed(node) == []


def test_an_engine_that_has_the_processor_and_does_not_answer_is_killed() -> None:
    cluster, node = idle_node()
    begin_a_step(cluster, node)
    node.engines["cpg"].hangs = True
    node.hooks.cpu_time = lambda _engine: node.now
    live(cluster, node, PROGRESS_LIMIT + 1)
    assert killed(node) == ["cpg"]


def test_the_progress_limit_follows_the_timeouts_in_force():
    cluster, node = idle_node()
    node.executive.keys.publish([(f"runtime.config.totem.{name}", uint32(20_000)) for name in ("token", "consensus")])
    hangs(cluster, node, "cpg", cluster.configure)
    live(cluster, node, 40.0)
    assert killed(node) == []
    live(cluster, node, 2.0)
    assert killed(node) == ["cpg"]


def node_with(engine):
    cluster = ScriptedCluster(0)
    node = ScriptedNode(1, cluster.order, [ScriptedEngine("cpg", 2), engine])
    cluster.nodes.append(node)
    node.executive.start(0.0)
    cluster.settle()
    cluster.configure()
    cluster.settle()
    return cluster, node


@pytest.mark.parametrize("slow_start", [False, True])
@pytest.mark.parametrize("token_ms", [1000, 30_000])
def test_an_optional_engine_that_keeps_hanging_is_disabled(token_ms, slow_start):
    engine = ScriptedEngine("loaded", 9)
    cluster, node = node_with(engine)
    node.executive.keys.publish([("runtime.config.totem.token", uint32(token_ms))])
    engine.silent, engine.slow_start = {Deliver}, slow_start
    for _ in range(5):
        cluster.order.append((1, Group.ENGINES, engine.message(1, b"too hard")))
        live(cluster, node, node.executive.supervision.progress_limit() + 1)
    assert killed(node) == ["loaded"] * 3
    assert DisableEngine("loaded") in node.actions
    assert node.executive.engines["loaded"].outstanding_bytes == 0
    cluster.configure([1])
    cluster.settle()
    assert node.executive.sync.phase is Phase.COMPLETE
    assert node.exits() == []


@pytest.mark.parametrize(("device", "statuses"), [("off", []), ("/dev/watchdog", [15])])
def test_wd_is_optional_only_while_it_guards_nothing(device, statuses):
    cluster, node = node_with(ScriptedEngine("wd", 7, synchronised=False))
    node.executive.keys.publish([("resources.watchdog_device", text(device))])
    for _ in range(3):
        node.kill(node.engines["wd"])
        live(cluster, node, 1.0)
    assert [exit_.status for exit_ in node.exits()] == statuses
