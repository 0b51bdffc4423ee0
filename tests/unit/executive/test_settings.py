"""The executive and the map: its own settings, notifications to engines, and reload requests."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any
from unittest.mock import Mock

import pytest

from coroipc.errors import Status
from coroipc.layouts import encode
from corosyncd.engines.cfg import wire
from corosyncd.executive.actions import SettingsChanged
from corosyncd.executive.config_map_owner import SNAPSHOT_BYTES
from corosyncd.icmap.changes import KeyOperation
from corosyncd.icmap.values import text, uint8, uint32
from corosyncd.link.messages import ChangeKeys, KeysChanged, KeysConfirmed, KeysResult, Reload, Reloaded
from corosyncd.log.event import LogEvent
from tests.support.executive_cluster import ScriptedCluster, ScriptedNode, idle_node


def answers(node: ScriptedNode, engine: str) -> list[list[Any]]:
    return node.engines[engine].received(Reloaded)


def deliver_reloads(node, count=1, message=None):
    node.ring.delivered += 1
    (watcher,) = node.executive.router.watchers["cfg"]
    for _ in range(count):
        watcher(1, wire.Function.RELOAD_CONFIG, message or encode(wire.Reload(1, 0)))


def ask(node: ScriptedNode, engine: str, tokens: Sequence[int]) -> None:
    for token in tokens:
        node.send(node.engines[engine], Reload(token))


def test_simultaneous_setting_changes_apply_once() -> None:
    _cluster, node = idle_node()
    node.actions.clear()
    node.executive.keys.publish((f"program.{number}", uint8(1)) for number in range(100))
    node.executive.keys.publish([("totem.token", text("2000"))])
    for debug in ("on", "off", "on"):
        node.send(node.engines["cmap"], ChangeKeys(None, [KeyOperation("set", "logging.debug", text(debug))]))
    changes = [action for action in node.executive.actions() if isinstance(action, SettingsChanged)]
    assert changes == [SettingsChanged((("totem.token", text("2000")), ("logging.debug", text("on"))))]
    node.executive.keys.publish([("program.1", uint8(2))])
    assert not node.executive.actions()


def test_reloads_that_are_delivered_together_share_one_read_and_are_all_answered():
    cluster, node = idle_node()
    read = node.hooks.read_configuration = Mock(side_effect=[[], ["a mistake"]])
    deliver_reloads(node)
    assert read.call_count == 1
    ask(node, "cfg", [1])
    deliver_reloads(node, 98)
    deliver_reloads(node, message=bytes(16))
    ask(node, "cfg", range(2, 100))
    cluster.settle()
    assert answers(node, "cfg") == [Reloaded(1, Status.OK), *(Reloaded(token, Status.INVALID_PARAM) for token in range(2, 100))]


def test_a_postponed_reload_is_answered_later_but_not_to_a_restarted_engine():
    cluster, node = idle_node()
    node.hooks.read_configuration = Mock(side_effect=[None, []])
    deliver_reloads(node)
    ask(node, "cfg", [1])
    node.kill(node.engines["cfg"])
    cluster.settle()
    ask(node, "cfg", [2])
    cluster.settle()
    assert answers(node, "cfg") == []
    node.executive.reloads.resume(node.now)
    cluster.settle()
    assert answers(node, "cfg") == [Reloaded(2, Status.OK)]


def test_the_request_is_logged_before_its_result():
    _cluster, node = idle_node()
    node.hooks.read_configuration = lambda _now: ["a mistake"]
    deliver_reloads(node)
    assert [(event.subsystem, event.level, event.text) for event in node.executive.actions()] == [
        ("CFG", "notice", "Config reload requested by node 1"),
        ("CFG", "error", "Unable to reload config file: a mistake"),
    ]


def test_another_engines_request_reads_the_file():
    cluster, node = idle_node()
    node.hooks.read_configuration = lambda _now: ["a mistake"]
    ask(node, "cpg", [1])
    cluster.settle()
    assert answers(node, "cpg") == [Reloaded(1, Status.INVALID_PARAM)]


def finish_read(node, slow, *, refused):
    """Finish a reload that changes a key of votequorum, while one engine does not confirm."""
    node.engines[slow].silent = {KeysChanged}
    keys = [("quorum.expected_votes", uint32(7))]
    node.hooks.read_configuration = lambda now: ["a mistake"] if refused else node.executive.apply_configuration(keys, now) or []
    deliver_reloads(node)
    ask(node, "cfg", [1])


@pytest.mark.parametrize(("slow", "refused"), [("votequorum", False), ("cmap", False), ("cmap", True)])
@pytest.mark.parametrize("dies", [False, True])
def test_a_reload_is_answered_once_the_affected_engines_have_applied_it(slow, refused, dies):
    cluster, node = idle_node()
    finish_read(node, slow, refused=refused)
    cluster.settle()
    assert answers(node, "cfg") == []
    engine = node.engines[slow]
    if dies:
        node.kill(engine)
    else:
        node.send(engine, KeysConfirmed(max(message.confirm for message in engine.received(KeysChanged))))
    cluster.settle()
    assert answers(node, "cfg") == [Reloaded(1, Status.INVALID_PARAM if refused else Status.OK)]


def test_a_reload_does_not_wait_for_an_engine_that_it_does_not_affect():
    cluster, node = idle_node()
    finish_read(node, "cpg", refused=False)
    cluster.settle()
    assert answers(node, "cfg") == [Reloaded(1, Status.OK)]


def test_changes_that_wait_for_confirmations_together_are_all_answered() -> None:
    cluster, node = idle_node()
    cmap, votequorum = node.engines["cmap"], node.engines["votequorum"]
    votequorum.silent = {KeysChanged}
    for token, votes in ((7, 3), (8, 5)):
        node.send(cmap, ChangeKeys(token, [KeyOperation("set", "quorum.expected_votes", uint32(votes))]))
    cluster.settle()
    for confirm in [message.confirm for message in votequorum.received(KeysChanged) if message.confirm]:
        node.send(votequorum, KeysConfirmed(confirm))
    cluster.settle()
    assert cmap.received(KeysResult) == [KeysResult(7, (1,)), KeysResult(8, (1,))]


def test_a_restarted_engine_gets_no_answer_to_a_key_change_of_the_process_before() -> None:
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    cmap, votequorum = node.engines["cmap"], node.engines["votequorum"]
    votequorum.silent = {KeysChanged}
    node.send(cmap, ChangeKeys(7, [KeyOperation("set", "quorum.expected_votes", uint32(3))]))
    cluster.settle()
    confirm = next(message.confirm for message in votequorum.received(KeysChanged) if message.confirm)
    node.kill(cmap)
    cluster.settle()
    node.send(votequorum, KeysConfirmed(confirm))
    cluster.settle()
    assert not cmap.received(KeysResult)


def test_an_engine_gets_a_large_map_whole_in_parts_that_its_link_carries() -> None:
    cluster, node = idle_node()
    names = {f"large.{number}" for number in range(60)}
    node.executive.keys.publish([(name, text("x" * 10_000)) for name in names])
    cmap = node.engines["cmap"]
    cluster.settle()
    cmap.heard.clear()
    node.kill(cmap)
    cluster.settle()
    parts = cmap.received(KeysChanged)
    assert names <= {change.name for _confirm, changes in parts for change in changes}
    assert all(sum(len(change.new.data) for change in changes) <= SNAPSHOT_BYTES + 10_000 for _confirm, changes in parts)


def test_an_unknown_key_operation_is_refused_and_the_next_one_applied():
    cluster, node = idle_node()
    cmap = node.engines["cmap"]
    node.send(cmap, ChangeKeys(7, [KeyOperation("swap", "program.a", uint8(1)), KeyOperation("set", "program.b", uint8(2))]))
    cluster.settle()
    assert cmap.received(KeysResult) == [KeysResult(7, (Status.INVALID_PARAM, Status.OK))]
    assert [node.config_map.get(name) for name in ("program.a", "program.b")] == [None, uint8(2)]


def test_a_reload_logs_a_setting_that_needs_a_restart_and_does_not_apply_it():
    _cluster, node = idle_node()
    node.executive.apply_configuration([("quorum.wait_for_all", uint8(1))], node.now)
    events = [action for action in node.executive.actions() if isinstance(action, LogEvent)]
    assert [dict(event.fields) for event in events if event.name == "setting_needs_restart"] == [{"key": "quorum.wait_for_all"}]
    assert node.config_map.get("quorum.wait_for_all") is None
