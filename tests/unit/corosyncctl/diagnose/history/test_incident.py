"""Incidents that only several records together, or one node's whole sequence, explain."""

from dataclasses import replace
from datetime import timedelta

import pytest

from corosyncctl.diagnose.analysis.answer import answer
from corosyncctl.diagnose.analysis.local import crash_loops
from corosyncctl.diagnose.collect.events import parse
from corosyncctl.diagnose.history.records import prepared
from corosyncctl.diagnose.model.observations import Observations
from tests.support.observations import ALL, EXIT, LATE_TOKEN, NAMES, NOW, START, record, view

NO_QUORUM = "This node is within the non-primary component and will NOT provide any services."
EXITED = "A processor failed, forming new configuration: node 3 reports that its daemon has exited"
PAUSE = "Corosync main process was not scheduled (@1) for 30000.0 ms (threshold is 2400.0 ms)."


def loses(ring, *nodes, symptom=LATE_TOKEN):
    ids = " ".join(map(str, nodes))
    formed = f"A new membership ({ring}) was formed. Members left: {ids}"
    return [(95, symptom), (90, formed), (90, f"Failed to receive the leave message. failed: {ids}")]


def joins(*nodes):
    return [(20, f"A new membership (1.21) was formed. Members joined: {' '.join(map(str, nodes))}")]


def history(*lines, rebooted=()):
    after = [replace(each, boot="new") for each in record((40, START), *rebooted)] if rebooted else []
    return record((1000, START), (999, ALL), *lines) + after


def others(node):
    return sorted({1, 2, 3} - {node})


def ask(records, here, what="", members=(1, 2, 3), **more):
    snapshot = view(members=members, node=here) if here in members else None
    return answer(Observations(here, NAMES, snapshot, records, asked=len(records) > 1, now=NOW, **{"boot": "boot"} | more), what)[
        0
    ]


def same_everywhere(records, what=""):
    (found,) = {tuple(each._replace(observer=0) for each in ask(records, here, what)) for here in records}
    return found


MAJORITY = history(*loses("1.d", 3), *joins(3))
CUT_OFF = (*loses("3.d", 1, 2), (90, NO_QUORUM))
ALONE = {node: (*loses(f"{node}.d", *others(node)), (90, NO_QUORUM)) for node in NAMES}


@pytest.mark.parametrize("fenced", [False, True])
@pytest.mark.parametrize("has_links", [False, True])
def test_switch_outage_blames_no_node(fenced, has_links):
    downs = {node: [(96, f"link: host: {peer} link: 0 is down") for peer in others(node) if has_links] for node in NAMES}
    records = {
        node: history(*downs[node], *lines, rebooted=joins(1, 2, 3))
        if fenced
        else history(*downs[node], *lines, *joins(*others(node)))
        for node, lines in ALONE.items()
    }
    (found,) = same_everywhere(records)
    assert found.summary.startswith("The cluster split into [n1], [n2] and [n3] at ")
    assert ("reset" in found.summary, not found.candidates, "the switch" in found.next_step) == (fenced, has_links, True)


def test_switch_outage_blames_no_node_while_it_lasts():
    records = {node: history(*lines) for node, lines in ALONE.items()}
    for here in NAMES:
        views = {node: view(members=(node,), node=node) for node in others(here)}
        assert "what all nodes share" in ask(records, here, members=(here,), views=views)[0].next_step


def test_isolated_node_is_named_by_every_node():
    records = {1: MAJORITY, 2: MAJORITY, 3: history(*CUT_OFF, *joins(1, 2))}
    (found,) = same_everywhere(records)
    assert (found.id, found.nodes, found.next_step[-4:]) == ("network-failed", (3,), " n3.")
    assert same_everywhere(records, "n1") == ()


def test_paused_node_is_named_by_every_node():
    back = (20, "A new membership (1.21) was formed. Members joined: 1 2 left: 1 2")
    majority = history((52, LATE_TOKEN), (45, loses("1.d", 3)[1][1]), *joins(3))
    (found,) = same_everywhere({1: majority, 2: majority, 3: history((21, PAUSE), back)})
    assert (found.id, found.nodes) == ("node-paused", (3,))


@pytest.mark.parametrize("nodes", [(3,), (1, 2, 3)])
@pytest.mark.parametrize("restarted", [False, True])
def test_fenced_node_gets_a_timeline_from_the_first_cause(nodes, restarted):
    majority = MAJORITY if restarted else history(*loses("1.d", 3))
    records = {1: majority, 2: majority, 3: history(*CUT_OFF, rebooted=joins(1, 2, 3) * restarted)}
    found = ask({node: records[node] for node in nodes}, 3, "n3", (1, 2, 3) if restarted else (), boot="new")[0]
    assert (found.id, not found.candidates) == ("network-failed", len(nodes) == 3)
    assert "n3 lost quorum at" in found.summary
    assert "The host of n3 was then reset" in found.summary
    kinds = [event.kind for node, event in found.evidence if node == 3]
    assert kinds[kinds.index("ring") :] == ["ring", "no quorum", *["start"] * restarted]
    assert (found.remedy is None) == restarted


def test_peer_knows_of_the_reset_from_the_boot_id():
    records = {1: history(*loses("1.d", 3)), 2: history(*loses("1.d", 3)), 3: history(*CUT_OFF)}
    (found,) = ask(records, 1, "n3", (1, 2), stopped={3}, boots={3: "new"})
    assert (found.id, "The host of n3 was then reset" in found.summary) == ("network-failed", True)


def test_crash_that_led_to_fencing_comes_first():
    majority = history(*loses("1.d", 3, symptom=EXITED), *joins(3))
    (found,) = same_everywhere({1: majority, 2: majority, 3: history(rebooted=joins(1, 2, 3))})
    assert (found.id, "The host of n3 was then reset" in found.summary) == ("daemon-crashed", True)


def test_reset_without_a_record_may_follow_a_stall():
    (found,) = same_everywhere({1: MAJORITY, 2: MAJORITY, 3: history(rebooted=joins(1, 2, 3))})
    assert (found.id, any("stalled" in each for each in found.candidates)) == ("host-failed", True)


def test_survivor_that_lost_quorum_is_not_called_cut_off():
    off = history(rebooted=joins(1, 2, 3))
    (found,) = same_everywhere({1: off, 2: off, 3: history(*CUT_OFF, rebooted=joins(1, 2, 3))}, "n3")
    assert (found.id, "n3 lost quorum at" in found.summary) == ("host-failed", True)


def test_power_failure_of_all_hosts_is_one_finding():
    (found,) = same_everywhere(dict.fromkeys(NAMES, history(rebooted=joins(1, 2, 3))))
    assert (found.id, found.nodes) == ("host-failed", (1, 2, 3))


def test_old_isolation_does_not_explain_the_reset_of_a_node_with_quorum():
    events = [replace(each, time=each.time - timedelta(days=1)) for each in history(*loses("3.d", 1, 2))]
    assert ask({3: events}, 3, members=(), boot="new")[0].id == "host-failed"


def rotated(*lines, members=""):
    """A log that begins after the ring was formed. ``members`` is the list that follows its first ring."""
    first = next(place for place, (_, text) in enumerate(lines) if "new membership" in text) + 2
    listing = [(lines[first - 1][0], f"Members[{len(members.split())}]: {members}")] * bool(members)
    return record(*lines[:first], *listing, *lines[first:])


@pytest.mark.parametrize("listed", [True, False])
def test_rotated_logs_name_the_isolated_node(listed):
    majority = rotated(*loses("1.d", 3), *joins(3), members="1 2" * listed)
    (found,) = same_everywhere({1: majority, 2: majority, 3: rotated(*CUT_OFF, *joins(1, 2), members="3" * listed)})
    assert (found.id, found.nodes, not found.candidates) == ("network-failed", (3,), listed)


def test_rotated_logs_show_a_switch_outage():
    records = {node: rotated(*lines, *joins(*others(node)), members=str(node)) for node, lines in ALONE.items()}
    (found,) = same_everywhere(records)
    assert found.summary.startswith("The cluster split into [n1], [n2] and [n3]")


def test_rotated_logs_show_a_restart_as_a_restart():
    majority = record((90, "A new membership (1.d) was formed. Members left: 3"), *joins(3))
    own = record((91, "Node was shut down by a signal"), (90, EXIT), (40, START), *joins(1, 2, 3))
    (found,) = same_everywhere({1: majority, 2: majority, 3: own})
    assert (found.id, found.nodes) == ("daemon-stopped", (3,))


def test_member_of_both_partitions_has_not_left():
    records = {2: history(*loses("1.d", 3), *joins(3)), 3: history(*loses("1.11", 2), *joins(2))}
    assert {node for each in same_everywhere(records) for node in each.nodes} == {2, 3}


def test_clean_reboot_is_not_called_a_reset():
    (found,) = same_everywhere({1: MAJORITY, 2: MAJORITY, 3: history(*CUT_OFF, (60, EXIT), rebooted=joins(1, 2, 3))})
    assert found.summary.endswith("failed. The daemon of n3 was then shut down.")


def test_pause_after_the_loss_of_the_token_is_not_the_cause():
    lost = (99, "A processor failed, forming new configuration: token timed out (3000ms)")
    own = history(lost, (91, PAUSE.replace("30000", "3500")), *CUT_OFF[1:], *joins(1, 2))
    majority = history(lost, *loses("1.d", 3)[1:], *joins(3))
    assert [each.id for each in same_everywhere({1: majority, 2: majority, 3: own})] == ["network-failed"]


def test_fence_race_of_two_nodes_is_one_finding():
    both = (999, "A new membership (1.9) was formed. Members joined: 1 2")
    loser = record((1000, START), both, *loses("2.d", 1)) + history(rebooted=joins(1, 2))[2:]
    (found,) = same_everywhere({1: record((1000, START), both, *loses("1.d", 2), *joins(2)), 2: loser})
    assert found.summary.endswith("between them failed. The host of n2 was then reset, as fencing or a watchdog would do.")


def test_reset_of_a_survivor_comes_after_the_failure_that_cost_it_quorum():
    off = history(rebooted=joins(1, 2, 3))
    found = same_everywhere({1: off, 2: off, 3: history(*CUT_OFF, rebooted=joins(1, 2, 3))})
    assert [each.nodes for each in found] == [(1, 2), (3,)]


def logged(*lines):
    """Each line has its time of day, pid and text."""
    return list(parse(f"2026-03-01T{time}+00:00 n1 corosync[{pid}]:   [MAIN  ] {text}" for time, pid, text in lines))


RUNNING = (("10:00:00", 7, START), ("10:00:01", 8, ALL))
REFUSED = "Corosync Cluster Engine exiting with status {} at main.c:1."


@pytest.mark.parametrize(
    "visit",
    [
        [(9, START), (10, "Another Corosync instance is already running."), (10, REFUSED.format(18))],
        [(9, "parse error in config"), (9, REFUSED.format(8))],
        [(9, EXIT)],
    ],
)
def test_process_beside_the_daemon_is_not_the_daemon(visit):
    events = logged(*RUNNING, *(("11:00:00", *line) for line in visit))
    assert prepared({1: events}, 1, running={1}) == {1: events[:2]}
    assert ask({1: events}, 1) == []


def test_failed_start_after_a_crash_is_the_daemon():
    events = logged(*RUNNING, ("11:00:00", 9, START), ("11:00:00", 9, REFUSED.format(8)))
    assert ask({1: events}, 1, members=())[0].id == "daemon-failed"


@pytest.mark.parametrize("hours", [2, -2])
def test_uptime_corrects_a_clock_step(hours):
    true = [replace(each, up=(each.time - NOW).total_seconds() + 2000) for each in MAJORITY]
    stepped = [replace(each, time=each.time + timedelta(hours=hours * (place < 2))) for place, each in enumerate(true)]
    earlier = [replace(each, boot="old", time=each.time - timedelta(hours=9)) for each in true]
    assert prepared({1: earlier + stepped}, 1) == {1: earlier + true}


def test_step_in_a_text_log_does_not_shift_its_later_events():
    own = history(*CUT_OFF)
    stepped = [replace(each, time=each.time + timedelta(hours=2 * (place < 2))) for place, each in enumerate(own)]
    found = prepared({1: MAJORITY, 3: stepped}, 1)[3]
    assert (found[2:], found[1].time < found[2].time) == (own[2:], True)


@pytest.mark.parametrize(("boots", "is_loop"), [("aaa", True), ("abc", False), ("aab", False), (["", "", ""], False)])
def test_crash_loop_needs_restarts_within_one_boot(boots, is_loop):
    runs = (record((age, START), (age - 1, ALL)) for age in (300, 200, 100))
    events = [replace(each, boot=boot) for boot, run in zip(boots, runs, strict=True) for each in run]
    assert ("crash-loop" in [each.id for each in ask({1: events}, 1)]) == is_loop


@pytest.mark.parametrize(("uptime", "is_loop"), [(1000, True), (250, False), (110, False)])
def test_crash_loop_in_a_log_without_boot_ids_counts_since_the_boot(uptime, is_loop):
    events = [replace(each, boot="") for age in (300, 200, 100) for each in record((age, START), (age - 1, ALL))]
    now = events[-1].time + timedelta(seconds=99)
    assert bool(list(crash_loops(Observations(1, {1: "a"}, None, {1: events}, now=now, uptimes={1: uptime})))) == is_loop
