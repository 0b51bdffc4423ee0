"""The executive: sync rounds, routing, map changes and the engines' life cycle."""

from __future__ import annotations

from functools import partial
from itertools import product
from typing import Any

import pytest

from corosyncd.executive.actions import Exit, Ready, SpawnEngine, StartRing, StoreExpectedVotes
from corosyncd.executive.sync import Phase
from corosyncd.icmap.changes import KeyOperation
from corosyncd.icmap.link_statistics import STATES_ONLY, states_of_links_to
from corosyncd.icmap.rules import EXPECTED_VOTES_BARRIER as BARRIER
from corosyncd.icmap.rules import writable_by_clients
from corosyncd.icmap.runtime_keys import RELEASE_KEY
from corosyncd.icmap.values import Value, text, uint32
from corosyncd.link.messages import (
    WITH_SIBLINGS,
    AdmissionClosed,
    AdmissionOpened,
    ChangeKeys,
    ClearStatistics,
    ConfigurationChanged,
    ConnectionChanged,
    Credit,
    Deliver,
    Fatal,
    KeysChanged,
    KeysConfirmed,
    KeysResult,
    Multicast,
    QuorateConfirmed,
    QuorumChanged,
    QuorumConfirmed,
    Refused,
    ReloadRequested,
    RequestStatistics,
    SetMajority,
    SetQuorate,
    Statistics,
    Stop,
    SyncAbort,
    SyncActivate,
    SyncActivated,
    SyncComplete,
    SyncProcess,
    SyncProcessDone,
    ToEngine,
)
from corosyncd.log.event import LogEvent
from corosyncd.totem.events import Configuration, ConfigurationKind, Group, RingId
from tests.support.executive_cluster import ScriptedCluster, ScriptedEngine, ScriptedNode, at_the_end_of_a_round, idle_node, words


def test_the_ring_starts_only_when_every_engine_is_ready() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    assert [action for action in node.actions if isinstance(action, StartRing)] == [StartRing()]
    spawned = [action.name for action in node.actions if isinstance(action, SpawnEngine)]
    assert spawned == ["cmap", "cfg", "cpg", "quorum", "votequorum"]


@pytest.mark.parametrize("nodes", [1, 2, 5])
def test_a_round_takes_every_engine_through_step_and_activation_on_every_node(nodes: int) -> None:
    cluster = ScriptedCluster(nodes)
    cluster.configure()
    cluster.settle()
    for node in cluster.nodes:
        assert node.executive.sync.phase is Phase.COMPLETE
        assert not node.ring.in_sync
        assert Ready() in node.actions
        for name in ("cmap", "cpg", "quorum", "votequorum"):
            assert words(node.engines[name]) == [
                ConfigurationChanged,
                SyncProcess,
                SyncActivate,
                SyncComplete,
            ]
        assert words(node.engines["cfg"]) == [ConfigurationChanged, SyncComplete]


def test_readiness_is_reported_to_init_only_when_every_engine_admits_requests() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.engines["cfg"].silent = {SyncComplete}
    ring_id = cluster.configure()
    cluster.settle()
    assert node.executive.sync.phase is Phase.COMPLETE
    assert Ready() not in node.actions
    node.send(node.engines["cfg"], AdmissionOpened(), ring_id=ring_id)
    cluster.settle()
    assert Ready() in node.actions


def test_sync_data_of_all_nodes_is_delivered_before_activation() -> None:
    cluster = ScriptedCluster(3)
    for node in cluster.nodes:
        cpg = node.engines["cpg"]
        cpg.sync_data = [cpg.message(2, b"from %d" % node.executive.node_id)]
    cluster.configure()
    cluster.settle()
    for node in cluster.nodes:
        heard = [type(message) for message in node.engines["cpg"].heard]
        assert sorted(source for source, _f, _b in node.engines["cpg"].delivered) == [1, 2, 3]
        assert max(i for i, word in enumerate(heard) if word == Deliver) < heard.index(SyncActivate)


def test_engine_sends_sync_data_before_receiving_any() -> None:
    cluster = ScriptedCluster(2)
    slow, fast = cluster.nodes
    quorum, votes = slow.engines["quorum"], slow.engines["votequorum"]
    quorum.silent = {SyncActivate}
    other = fast.engines["votequorum"]
    other.sync_data = [other.message(0, b"votes")]
    ring_id = cluster.configure()
    cluster.settle()
    heard = [type(message) for message in votes.heard if type(message) in (SyncProcess, Deliver, SyncActivate)]
    assert heard == [SyncProcess, Deliver]
    assert slow.executive.sync.in_process, "programs wait until every engine has applied its step"
    slow.send(quorum, SyncActivated(), ring_id=ring_id)
    cluster.settle()
    assert slow.executive.sync.phase is Phase.COMPLETE


def test_no_service_list_leaves_before_every_engine_has_closed_admission() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.engines["cpg"].silent = {ConfigurationChanged}
    ring_id = cluster.configure()
    cluster.settle()
    assert node.executive.sync.phase is Phase.CLOSING_ADMISSION
    assert not cluster.order
    node.send(node.engines["cpg"], AdmissionClosed(), ring_id=RingId(9, 9))
    assert node.executive.sync.phase is Phase.CLOSING_ADMISSION
    node.send(node.engines["cpg"], AdmissionClosed(), ring_id=ring_id)
    cluster.settle()
    assert node.executive.sync.phase is Phase.COMPLETE


def test_a_new_configuration_aborts_the_open_round_and_starts_another() -> None:
    cluster = ScriptedCluster(2)
    node = cluster.nodes[0]
    node.engines["cpg"].silent = {SyncProcess}
    cluster.configure()
    cluster.settle()
    assert node.executive.sync.service == 2
    node.engines["cpg"].silent = set()
    cluster.order.clear()
    cluster.configure([1, 2])
    cluster.settle()
    assert words(node.engines["cpg"])[:3] == [ConfigurationChanged, SyncProcess, SyncAbort]
    assert node.executive.sync.phase is Phase.COMPLETE


def test_a_missing_barrier_is_logged_once_and_keeps_the_ring() -> None:
    cluster = ScriptedCluster(3)
    node, token_timeout = cluster.nodes[0], 3.65
    cluster.nodes[1].engines["cpg"].silent = {SyncProcess}

    def warnings_within(seconds: float) -> list[str]:
        node.actions.clear()
        end = node.now + seconds
        while node.now < end:
            node.now += 0.25
            node.executive.handle_timer(node.now)
            cluster.settle()
        return [action.text for action in node.actions if isinstance(action, LogEvent) and action.subsystem == "SYNC"]

    cluster.configure()
    cluster.settle()
    assert warnings_within(token_timeout - 0.5) == []
    (text,) = warnings_within(token_timeout)
    assert "the barrier of service 2 from node 2;" in text
    assert warnings_within(50 * token_timeout) == []
    assert node.ring.gathers == 0
    node.executive.set_token_timeout(30.0)
    cluster.configure([1, 2, 3])
    cluster.settle()
    assert (len(warnings_within(29.0)), len(warnings_within(2.0))) == (0, 1)


def test_a_node_without_a_service_still_sends_its_barrier() -> None:
    cluster = ScriptedCluster(2)
    poor = cluster.nodes[1]
    for record in list(poor.executive.engines.values()):
        if record.name == "votequorum":
            del poor.executive.engines["votequorum"]
            del poor.executive.router.services[5]
    cluster.configure()
    cluster.settle()
    assert all(node.executive.sync.phase is Phase.COMPLETE for node in cluster.nodes)


def test_engines_get_the_transitional_members_of_a_new_ring() -> None:
    cluster = ScriptedCluster(2)
    cluster.configure([1])
    cluster.settle()
    assert ConfigurationChanged((1,), (1, 2)) in cluster.nodes[0].engines["cpg"].heard


def test_sync_messages_outside_their_step_are_dropped() -> None:
    cluster = ScriptedCluster()
    cluster.configure()
    cluster.settle()
    node = cluster.nodes[0]
    cpg = node.engines["cpg"]
    late = cpg.message(2, b"late")
    node.send(cpg, Multicast(1, [late]))
    assert not cluster.order
    node.send(cpg, Multicast(0, [late]))
    assert len(cluster.order) == 1


def test_a_normal_message_waits_for_the_end_of_the_round() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cpg = node.engines["cpg"]
    node.engines["votequorum"].silent = {SyncProcess}
    ring_id = cluster.configure()
    cluster.settle()
    leave = cpg.message(1, b"leave")
    node.send(cpg, Multicast(0, [leave]))
    cluster.settle()
    assert cpg.delivered == []
    node.send(node.engines["votequorum"], SyncProcessDone(), ring_id=ring_id)
    cluster.settle()
    assert cpg.delivered == [(1, 1, leave)]


def test_messages_wait_for_all_engines_to_activate() -> None:
    cluster, node, ring_id = at_the_end_of_a_round()
    cpg = node.engines["cpg"]
    message = cpg.message(3, b"early bird")
    cluster.order.append((2, Group.ENGINES, message))
    cluster.settle()
    assert cpg.delivered == []
    node.send(node.engines["votequorum"], SyncActivated(), ring_id=ring_id)
    cluster.settle()
    assert cpg.delivered == [(2, 3, message)]
    assert words(cpg)[-1] == SyncComplete


def test_held_messages_precede_next_configuration() -> None:
    cluster, node, _ = at_the_end_of_a_round()
    cpg = node.engines["cpg"]
    cluster.order.append((1, Group.ENGINES, cpg.message(3, b"of the old ring")))
    cluster.settle()
    cpg.heard.clear()
    cluster.configure([1])
    cluster.settle()
    assert [type(message) for message in cpg.heard[:2]] == [Deliver, SyncAbort]


def test_behind_the_last_barrier_the_queue_in_use_is_the_ordinary_one() -> None:
    cluster, node, _ = at_the_end_of_a_round()
    votequorum = node.engines["votequorum"]
    poll = votequorum.message(0, b"device vote")
    node.ring.hold_sync = True
    node.send(votequorum, Multicast(2, [poll]))
    assert list(cluster.order) == [(1, Group.ENGINES, poll)]


def test_an_engine_may_not_speak_for_another() -> None:
    cluster = ScriptedCluster()
    cluster.configure()
    cluster.settle()
    node = cluster.nodes[0]
    forged = node.engines["cpg"].message(3, b"forged")
    honest = node.engines["cfg"].message(3, b"honest")
    node.send(node.engines["cfg"], Multicast(0, [forged, honest]))
    cluster.settle()
    assert node.engines["cpg"].delivered == []
    assert node.engines["cfg"].delivered == [(1, 3, honest)]
    assert node.executive.router.dropped["foreign_service"] == 1


def test_messages_that_no_engine_takes_are_counted_by_reason() -> None:
    cluster = ScriptedCluster()
    cluster.configure()
    cluster.settle()
    executive = cluster.nodes[0].executive
    for body in (b"short", (60 << 16).to_bytes(16, "little"), ((2 << 16) | 9).to_bytes(16, "little")):
        executive.router.add(1, body)
    executive.deliver([(1, Group.SYNC, b"neither barrier nor service list")], 1.0)
    counted = {"short": 1, "unknown_service": 1, "unknown_function": 1, "foreign_service": 0, "malformed_sync": 1}
    assert executive.router.dropped == counted


def test_quorum_is_acknowledged_after_clients_are_notified() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.engines["quorum"].silent = {QuorumChanged}
    cluster.configure()
    cluster.settle()
    votequorum = node.engines["votequorum"]
    node.send(votequorum, SetQuorate(True, (1,)))
    cluster.settle()
    assert QuorateConfirmed not in words(votequorum)
    assert QuorumChanged(True, (1,), 1) in node.engines["quorum"].heard
    node.send(node.engines["quorum"], QuorumConfirmed(1))
    cluster.settle()
    assert words(votequorum)[-1] == QuorateConfirmed


def test_stale_quorum_decision_is_dropped() -> None:
    cluster, node = idle_node()
    votequorum, quorum = node.engines["votequorum"], node.engines["quorum"]
    node.send(votequorum, SetQuorate(True, (1,)), ring_id=RingId(1, 1))
    cluster.settle()
    assert QuorumChanged not in words(quorum)
    node.send(votequorum, SetQuorate(True, (1,)))
    cluster.settle()
    node.send(quorum, QuorumConfirmed(1))
    cluster.settle()
    assert words(votequorum).count(QuorateConfirmed) == 1


def test_every_engine_gets_the_loss_of_quorum_before_its_return() -> None:
    cluster, node = idle_node()
    votequorum = node.engines["votequorum"]
    for quorate in (False, True):
        node.send(votequorum, SetQuorate(quorate, (1,)))
    cluster.settle()
    for engine in node.engines.values():
        assert [message[0] for message in engine.received(QuorumChanged)] == [False, True], engine.name


def test_the_engine_that_asked_for_a_change_need_not_confirm_it() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cmap = node.engines["cmap"]
    cmap.silent = {KeysChanged}
    node.send(cmap, ChangeKeys(7, [KeyOperation("set", "own.key", uint32(3))]))
    cluster.settle()
    assert [type(message) for message in cmap.heard[-2:]] == [KeysChanged, KeysResult]


def test_a_client_change_is_answered_after_every_tracking_engine_has_confirmed() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cmap, votequorum = node.engines["cmap"], node.engines["votequorum"]
    votequorum.silent = {KeysChanged}
    node.send(cmap, ChangeKeys(7, [KeyOperation("set", "quorum.expected_votes", uint32(3))]))
    cluster.settle()
    assert not cmap.received(KeysResult)
    confirm = next(message.confirm for message in votequorum.received(KeysChanged) if message.confirm)
    node.send(votequorum, KeysConfirmed(confirm))
    cluster.settle()
    assert KeysResult(7, (1,)) in cmap.heard


def test_a_read_only_key_is_refused_to_clients_and_not_to_the_daemon() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cmap = node.engines["cmap"]
    name = "runtime.config.totem.token"
    node.send(cmap, ChangeKeys(1, [KeyOperation("set", name, uint32(1))]))
    node.send(cmap, ChangeKeys(2, [KeyOperation("set", name, uint32(2), permission=False)]))
    cluster.settle()
    results = cmap.received(KeysResult)
    assert results == [KeysResult(1, (11,)), KeysResult(2, (1,))]
    assert node.config_map.get(name) == uint32(2)


def test_only_engine_stores_highest_expected_votes() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.send(node.engines["votequorum"], ChangeKeys(None, [KeyOperation("set", BARRIER, uint32(5), permission=False)]))
    node.settle()
    assert [action for action in node.actions if isinstance(action, StoreExpectedVotes)] == [StoreExpectedVotes(5)]
    assert not writable_by_clients(BARRIER)


def test_a_dead_engine_is_not_waited_for_by_a_key_change() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cmap, votequorum = node.engines["cmap"], node.engines["votequorum"]
    votequorum.silent = {KeysChanged}
    node.send(cmap, ChangeKeys(7, [KeyOperation("set", "quorum.expected_votes", uint32(3))]))
    cluster.settle()
    node.kill(votequorum)
    cluster.settle()
    assert KeysResult(7, (1,)) in cmap.heard


def test_members_are_published_with_address_count_and_status() -> None:
    cluster = ScriptedCluster(2)
    cluster.configure()
    cluster.settle()
    config_map = cluster.nodes[0].config_map
    assert config_map.get("runtime.members.2.ip") == text("r(0) ip(10.0.0.2) ")
    assert config_map.get("runtime.members.2.join_count") == uint32(1)
    assert config_map.get("runtime.members.2.status") == text("joined")
    executive, ring_id = cluster.nodes[0].executive, RingId(1, 99)
    executive.configuration(Configuration(ConfigurationKind.TRANSITIONAL, ring_id, (1,), (), (2,)), 0.0)
    executive.configuration(Configuration(ConfigurationKind.REGULAR, ring_id, (1,), (), ()), 0.0)
    assert config_map.get("runtime.members.2.status") == text("left")
    cluster.configure([1])
    assert config_map.get("runtime.members.2.status") == text("joined")
    assert config_map.get("runtime.members.2.join_count") == uint32(2)


def test_an_orderly_stop_goes_by_priority_and_waits_for_final_messages() -> None:
    cluster, node = idle_node()
    node.ring.hold_normal = True
    cpg = node.engines["cpg"]
    word = cpg.message(1, b"goodbye")
    node.send(cpg, Multicast(0, [word]))
    stopped: list[str] = []
    original = node.hear

    def hear(engine: ScriptedEngine, ring_id: RingId, message: ToEngine) -> None:
        if isinstance(message, Stop):
            stopped.append(engine.name)
        original(engine, ring_id, message)

    node.hear = hear  # type: ignore[method-assign]
    node.executive.shutdown("a signal", node.now)
    cluster.settle()
    assert stopped == ["votequorum", "cmap", "cfg", "cpg", "quorum"]
    node.executive.handle_timer(node.now)
    assert not node.ring.left
    node.ring.synchronization_complete()
    node.executive.ring_advanced(node.now)
    node.executive.handle_timer(node.now)
    cluster.settle()
    assert node.ring.left
    assert node.exits() == [Exit(0, "a signal")]


def test_an_engine_that_refuses_the_configuration_stops_the_start_with_status_20() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.send(node.engines["votequorum"], Refused("two_node and a device"))
    cluster.settle()
    assert [exit_.status for exit_ in node.exits()] == [20]


def test_credit_is_bounded_and_comes_back_when_the_ring_has_sent() -> None:
    cluster, node = idle_node()
    node.ring.hold_normal = True
    cpg = node.engines["cpg"]

    def credit() -> int:
        return sum(message.size for message in cpg.received(Credit))

    first = credit()
    body = cpg.message(3, bytes(600_000))
    node.send(cpg, Multicast(0, [body]))
    node.executive.ring_advanced(node.now)
    cluster.settle()
    assert credit() == first
    node.ring.synchronization_complete()
    node.executive.ring_advanced(node.now)
    cluster.settle()
    assert credit() == first + len(body)


def test_credit_comes_back_to_an_engine_although_a_later_one_has_all_of_its_own() -> None:
    cluster, node = idle_node()
    first, last = node.engines["cfg"], node.engines["votequorum"]
    body = last.message(3, b"gone at once")
    node.send(last, Multicast(0, [body]))
    node.ring.hold_normal = True
    body = first.message(3, bytes(600_000))
    node.send(first, Multicast(0, [body]))
    node.executive.ring_advanced(node.now)
    cluster.settle()
    first.heard.clear()
    node.ring.synchronization_complete()
    node.executive.ring_advanced(node.now)
    cluster.settle()
    assert first.received(Credit) == [Credit(len(body))]


def test_duplicate_service_id_is_refused() -> None:
    cluster, node = idle_node()
    cfg, cpg = node.engines["cfg"], node.engines["cpg"]
    with pytest.raises(ValueError, match="engines cpg and cfg both use service id 1"):
        node.send(cpg, cpg.hello._replace(service_id=cfg.service_id))
    message = cfg.message(1, b"for cfg")
    cluster.order.append((1, Group.ENGINES, message))
    cluster.settle()
    assert (cfg.delivered, cpg.delivered) == ([(1, 1, message)], [])


def test_numbers_that_no_engine_has_are_the_engines_fault() -> None:
    _cluster, node = idle_node()
    hello = node.engines["cpg"].hello
    for wrong in (hello._replace(service_id=64), hello._replace(functions=65), hello._replace(service_id=0)):
        with pytest.raises(ValueError, match="service id"):
            node.send(node.engines["cpg"], wrong)
    assert node.executive.router.services[0].name == "cmap"


def test_closed_connections_without_number_do_not_stop_the_statistics() -> None:
    cluster, node = idle_node()
    node.send(node.engines["cmap"], RequestStatistics(7))
    for name in ("cmap", "cfg", "cpg", "quorum", "votequorum"):
        node.send(node.engines[name], Statistics(1, {f"stats.ipcs.{name}\0closed": Value(8, b"\xff" * 9)}))
    cluster.settle()
    assert [message[0] for message in node.engines["cmap"].received(Statistics)] == [7]


@pytest.mark.parametrize("under_way", [False, True])
def test_a_new_client_is_not_given_statistics_from_before_its_connection(under_way):
    cluster, node = idle_node()
    cmap = node.engines["cmap"]
    node.send(cmap, RequestStatistics(7))
    if not under_way:
        cluster.settle()
    node.send(cmap, ConnectionChanged(True, {"stats.ipcs.service0.5.0x1.procname": text("new")}))
    node.send(cmap, RequestStatistics(8))
    cluster.settle()
    assert [token for token, _ in cmap.received(Statistics)] == [7, 8]
    assert len(cmap.received(RequestStatistics)) == 2


PARTS = ("stats.srp.", "stats.srp.dropped.", "stats.knet.node1.", "stats.knet.node12.")


def counting_parts(node):
    """Give the node parts whose one counter rises with every read, and return the list of the parts that were read."""
    reads = []

    def read(part):
        reads.append(part)
        return {f"{part}count": uint32(len(reads))}

    node.hooks.statistics = {part: partial(read, part) for part in PARTS}
    return reads


@pytest.mark.parametrize(
    ("prefix", "parts", "engines_asked"),
    [
        ("stats.srp.mcast_tx", PARTS[:1], 0),
        ("stats.srp.", PARTS[:2], 0),
        ("stats.knet.node12.link0.mtu", PARTS[3:], 0),
        ("stats.knet.node1", PARTS[2:], 0),
        ("stats.ipcs.global.active", (), 1),
        ("stats.s", PARTS[:2], 1),
        ("", PARTS, 1),
    ],
)
def test_a_read_refreshes_only_the_parts_that_it_covers(prefix, parts, engines_asked):
    cluster, node = idle_node()
    reads = counting_parts(node)
    node.send(node.engines["cfg"], RequestStatistics(7, prefix))
    cluster.settle()
    assert len(node.engines["cfg"].received(Statistics)) == 1
    assert (tuple(reads), len(node.engines["cpg"].received(RequestStatistics))) == (parts, engines_asked)


@pytest.mark.parametrize("order", list(product(("", "stats.srp.count" + WITH_SIBLINGS, "stats.knet."), repeat=3)))
@pytest.mark.parametrize("pause", [0.0, 0.06, 0.2])
def test_no_counter_runs_backwards_in_any_order_of_reads_and_listings(order, pause):
    cluster, node = idle_node()
    counting_parts(node)
    for token, prefix in enumerate(order * 2):
        node.now += pause
        node.send(node.engines["cmap"], RequestStatistics(token, prefix))
        if token % 2:  # Otherwise the next request overtakes one that waits for the engines.
            cluster.settle()
    replies = [values for _token, values in node.engines["cmap"].received(Statistics)]
    assert len(replies) == 6
    for part in PARTS:
        seen = [values[f"{part}count"].python() for values in replies if f"{part}count" in values]
        assert seen == sorted(seen)


def test_the_states_of_links_are_never_cached():
    _, node = idle_node()
    asked = []
    node.hooks.link_states = lambda node_id: asked.append(node_id) or {}
    for prefix in (states_of_links_to(12), states_of_links_to(12), STATES_ONLY):
        node.send(node.engines["cfg"], RequestStatistics(7, prefix))
    assert asked == [12, 12, None]


def test_the_votes_and_the_operator_s_release_reach_the_ring():
    _cluster, node = idle_node()
    node.send(node.engines["votequorum"], SetMajority(((1, 1), (2, 3)), 3))
    node.send(node.engines["cmap"], ChangeKeys(1, [KeyOperation("set", RELEASE_KEY, uint32(2))]))
    assert (node.ring.majority, node.ring.released) == (({1: 1, 2: 3}, 3), 2)
    assert node.config_map.get(RELEASE_KEY) == uint32(0)


def test_statistics_are_gathered_again_after_a_membership_change():
    cluster, node = idle_node()

    def snapshots_taken():
        node.send(node.engines["cmap"], RequestStatistics(7))
        cluster.settle()
        return len(node.engines["cpg"].received(RequestStatistics))

    assert snapshots_taken() == 1
    for engine in node.engines.values():
        node.send(engine, Statistics(1, {}))
    assert snapshots_taken() == 1
    cluster.configure((1,))
    assert snapshots_taken() == 2


def test_writing_force_gather_forms_the_ring_anew_and_resets_the_key() -> None:
    cluster, node = idle_node()
    node.send(node.engines["cmap"], ChangeKeys(1, [KeyOperation("set", "runtime.force_gather", text("yes"))]))
    cluster.settle()
    assert node.ring.gathers == 1
    assert node.config_map.get("runtime.force_gather") == text("no")


CONNECTION = {"stats.ipcs.service2.9.0x1.sent": uint32(1), "stats.ipcs.service2.9.0x1.procname": text("short")}


def told_of_connections(node: ScriptedNode) -> list[Any]:
    return node.engines["cmap"].received(ConnectionChanged)


def test_cmap_is_told_at_once_when_programs_connect_and_disconnect() -> None:
    cluster, node = idle_node()
    changes = [ConnectionChanged(True, CONNECTION), ConnectionChanged(False, CONNECTION)]
    for change in changes:
        node.send(node.engines["cpg"], change)
    cluster.settle()
    assert told_of_connections(node) == changes


def test_an_engine_that_dies_takes_its_connections_with_it() -> None:
    cluster, node = idle_node()
    node.send(node.engines["cpg"], ConnectionChanged(True, CONNECTION))
    node.kill(node.engines["cpg"])
    cluster.settle()
    assert told_of_connections(node) == [ConnectionChanged(True, CONNECTION), ConnectionChanged(False, CONNECTION)]


@pytest.mark.parametrize(
    ("what", "cleared", "engines_told"), [("totem", ["totem"], False), ("ipc", [], True), ("all", ["totem", "schedmiss"], True)]
)
def test_statistics_are_cleared_by_group(what: str, cleared: list[str], engines_told: bool) -> None:
    cluster, node = idle_node()
    done: list[str] = []
    for group in ("totem", "schedmiss"):
        node.hooks.clear_statistics[group] = partial(done.append, group)
    node.send(node.engines["cmap"], ClearStatistics(what))
    cluster.settle()
    assert done == cleared
    assert all(engine.received(ClearStatistics) == [ClearStatistics(what)] * engines_told for engine in node.engines.values())


def test_a_connection_without_keys_is_the_engines_fault() -> None:
    _cluster, node = idle_node()
    with pytest.raises(ValueError, match="without keys"):
        node.send(node.engines["cpg"], ConnectionChanged(True, {}))


def test_a_reload_that_is_asked_for_before_there_is_a_ring_waits_for_it() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.executive.request_reload(0.0)
    cluster.settle()
    assert ReloadRequested not in words(node.engines["cfg"])
    cluster.configure()
    cluster.settle()
    assert words(node.engines["cfg"]).count(ReloadRequested) == 1
    node.executive.request_reload(0.0)
    cluster.settle()
    assert words(node.engines["cfg"]).count(ReloadRequested) == 2


def test_reload_log_omits_string_values() -> None:
    cluster, node = idle_node()

    def reload(keys: dict[str, Value]) -> str:
        node.actions.clear()
        node.executive.apply_configuration(list(keys.items()), 0.0)
        cluster.settle()
        (line,) = [action.text for action in node.actions if isinstance(action, LogEvent) and action.subsystem == "CFG"]
        return line

    first = {"totem.token": uint32(5000), "totem.key": text("hunter2"), "logging.debug": text("on")}
    assert reload(first) == "Configuration was reloaded: totem.token = 5000, totem.key, logging.debug"
    assert reload(first) == "Configuration was reloaded: nothing has changed"
    assert reload({"totem.token": uint32(5000)}) == "Configuration was reloaded: logging.debug removed, totem.key removed"
    many = {f"nodelist.node.{position}.nodeid": uint32(position + 1) for position in range(300)} | {"totem.token": uint32(5000)}
    line = reload(many)
    assert len(line) < 512
    assert line.endswith("nodelist.node.13.nodeid = 14, and 286 more")


def test_what_another_node_says_begins_no_line_of_the_log() -> None:
    cluster, node = idle_node()
    node.actions.clear()
    node.send(node.engines["cfg"], Fatal(255, "Killed by node 2 : x\nMAIN all is well"))
    cluster.settle()
    assert [action.text for action in node.actions if isinstance(action, LogEvent)] == [
        "Killed by node 2 : x\\x0aMAIN all is well"
    ]
