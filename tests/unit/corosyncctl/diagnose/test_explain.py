"""The wording of ``corosyncctl explain``. tests/simulation/test_explained_runs.py tests that it finds the right cause."""

from __future__ import annotations

from datetime import datetime, timedelta
from string import Formatter

import pytest

from corosyncctl.cluster.snapshot import ObservedLink, ObservedNode, Snapshot
from corosyncctl.diagnose.analysis.absence import why
from corosyncctl.diagnose.analysis.answer import answer, last_to_leave, links_down
from corosyncctl.diagnose.analysis.cause_words import WORDS
from corosyncctl.diagnose.analysis.narrative import in_words
from corosyncctl.diagnose.collect.events import parse
from corosyncctl.diagnose.history.event import Event, event
from corosyncctl.diagnose.history.explanation import Cause, Confidence, Explanation
from corosyncctl.diagnose.model.observations import Observations
from tests.support.departures import why_left

BEGINNING = datetime(2026, 3, 1, 10, 0, 0).astimezone()
NOW = BEGINNING + timedelta(seconds=60)
NAMES = {1: "node1", 2: "node2", 3: "node3"}


def line(seconds: float, text: str, subsystem: str = "TOTEM") -> Event:
    return event(BEGINNING + timedelta(seconds=seconds), subsystem, "notice", text, "one boot")


def text_of(records, *members, here=1, what="", **more):
    case = Observations(here, NAMES, snapshot(*members)._replace(node=here) if members else None, records, now=NOW, **more)
    return "\n\n".join(in_words(case, each) for each in answer(case, what)[0])


def test_every_cause_has_words_that_can_be_filled_in() -> None:
    fields = {name for words in WORDS.values() for text in words for _, name, _, _ in Formatter().parse(text) if name}
    assert fields == {"culprits", "detail", "exit_reason", "remedy", "join_time"}


def test_a_cause_with_its_confidence_evidence_and_next_step() -> None:
    records = {
        1: [
            line(0, "A new membership (1.9) was formed. Members joined: 1 2 3"),
            line(9, "Node 3 was shut down by sysadmin", "CFG"),
        ],
    }
    records[1].append(line(9.1, "A new membership (1.d) was formed. Members left: 3"))
    assert text_of(records, 1, 2) == (
        "node3 left at 2026-03-01 10:00:09: it was shut down cleanly. [daemon-stopped]\n"
        "This is likely, not certain: there is no record of node3 here (--record node3=FILE).\n"
        "Possible reasons for not rejoining: the daemon is still down; "
        "a firewall, or a different port, key or node list, keeps the restarted "
        "daemon out. To tell them apart: corosyncctl explain --ssh\n"
        "\n"
        "node1  03-01 10:00:09.0  left         3 was shut down by sysadmin\n"
        "node1  03-01 10:00:09.1  ring 1.d     Members left: 3\n"
        "\n"
        "Next: If the daemon is still down, run on node3: systemctl start corosync"
    )


def test_a_node_that_loses_all_others_at_once_looks_at_itself_first() -> None:
    records = {
        1: [line(0, "A new membership (1.9) was formed. Members joined: 1 2 3"), line(8, "Token has not been received in 750 ms")]
    }
    records[1] += [
        line(9, "A new membership (1.d) was formed. Members left: 2 3"),
        line(9, "Failed to receive the leave message. failed: 2 3"),
    ]
    text = text_of(records, 1)
    assert text.startswith("node1 lost contact with all other nodes (node2 and node3) at ")
    assert "Next: Check the network and firewall of node1 itself first" in text


def test_an_order_to_end_explains_the_closed_port_that_was_noticed_before_it() -> None:
    records = {
        1: [
            line(0, "A new membership (1.9) was formed. Members joined: 1 2 3"),
            line(
                9, "A processor failed, forming new configuration: the host of node 3 says that the port of its ring is closed."
            ),
            line(9.1, "Node 2 ends the daemon of node 3: dlm", "CFG"),
            line(9.1, "A new membership (1.d) was formed. Members left: 3"),
            line(9.1, "Failed to receive the leave message. failed: 3"),
        ],
    }
    found = why_left(records, 1, 3)
    assert (found.cause, found.culprits, found.detail) == (Cause.KILLED, (2,), "dlm")


def test_a_node_that_did_not_run_for_long_is_the_one_that_left() -> None:
    pause = "Process pause detected for 39962 ms, flushing membership messages: beyond the token timeout (3650 ms)"
    back = "A new membership (1.d) was formed. Members joined: 1 2 left: 1 2"
    records = {3: [line(0, "A new membership (1.9) was formed. Members joined: 1 2 3"), line(40, pause), line(41.3, back)]}
    found = why_left(records, 3, 1)
    assert (found.cause, found.culprits) == (Cause.NOT_SCHEDULED, (3,))


def test_a_record_without_a_departure_says_so() -> None:
    records = {1: [line(0, "A new membership (1.9) was formed. Members joined: 1 2 3")]}
    found = why_left(records, 1, 3)
    assert found == Explanation(3, Cause.UNKNOWN, Confidence.UNKNOWN)
    assert text_of(records, 1, 2, 3, what="node3") == ""


START = "Corosync Cluster Engine 3.1.7 starting up"
ALL = "A new membership (1.9) was formed. Members joined: 1 2 3"
UNREADABLE = "packets from node {} (10.0.0.1) cannot be read: it has another key, cipher or hash, or does not encrypt"


def snapshot(*members: int) -> Snapshot:
    nodes = tuple(ObservedNode(node, name, node in members, 1, ()) for node, name in NAMES.items())
    return Snapshot("test", 2, True, 1, 9, None, nodes, 1.0, None, None)


def test_a_node_that_was_back_is_not_missing_for_the_old_reason() -> None:
    """Node 2 lost node 3 and had it back; then node 2 was started again, and has not met it."""
    records = {2: [line(0, ALL), line(9, "A new membership (1.d) was formed. Members left: 3")]}
    records[2] += [line(12, "A new membership (1.11) was formed. Members joined: 3"), line(20, START)]
    assert why_left(records, 2, 3).back == records[2][2].time
    assert text_of(records, 1, 2, here=2).startswith("node3 is not a member: nothing has been received from it")
    records[2] += [line(21, UNREADABLE.format(1)), line(22, UNREADABLE.format(3))]
    assert text_of(records, 2, here=2).startswith("node1 and node3 are not members: packets cannot be read, since the key")


def test_another_key_explains_nothing_once_both_nodes_were_in_one_ring() -> None:
    records = {1: [line(0, START), line(1, UNREADABLE.format(2)), line(5, ALL), line(9, "Killed by node 1 : sick", "CFG")]}
    assert why_left(records, 1, 1).cause is Cause.KILLED


def test_a_node_whose_daemon_does_not_run_looks_at_its_own_record() -> None:
    records = {3: [line(0, START), line(1, ALL)]}

    def found(boot):
        return why(Observations(3, NAMES, None, records, now=NOW, boot=boot), 3)

    crash = found("one boot")
    assert (crash.cause, crash.since, crash.at) == (Cause.DAEMON_FAILED, records[3][-1].time, NOW)
    assert found("another boot").cause is Cause.HOST_FAILED
    assert text_of(records, here=3, boot="one boot").startswith("node3 left between 2026-03-01 10:00:01 and ")
    records[3].append(line(2, "Corosync Cluster Engine exiting normally"))
    assert found("one boot").cause is Cause.STOPPED


def test_a_node_whose_packets_name_another_id_has_another_node_list() -> None:
    text = "packets from 10.0.0.3 name node 4, which the node list does not have at that address: compare the node lists"
    records = {1: [line(0, START), line(1, "A new membership (1.9) was formed. Members joined: 1 2"), line(5, text)]}
    nodes = tuple(
        ObservedNode(node, name, node != 3, 1, (ObservedLink(0, f"10.0.0.{node}", connected=False),))
        for node, name in NAMES.items()
    )
    case = Observations(1, NAMES, Snapshot("test", 1, True, 1, 9, None, nodes, 1.0, None, None), records, now=NOW)
    assert why(case, 3).cause is Cause.NODE_LIST
    assert why(case, 2).cause is Cause.UNKNOWN


def test_a_node_that_was_taken_out_of_the_configuration_is_not_explained() -> None:
    records = {1: [line(0, ALL), line(9, "A new membership (1.d) was formed. Members left: 3")]}
    assert last_to_leave(Observations(1, NAMES, snapshot(1, 2, 3), records)) == [3]
    assert last_to_leave(Observations(1, {1: "node1", 2: "node2"}, snapshot(1, 2, 3), records)) == []


def test_a_node_that_crashed_and_runs_again_is_the_one_that_left_last() -> None:
    records = {3: [line(0, START), line(1, ALL), line(60, START), line(62, ALL.replace("1.9", "1.d"))]}
    assert last_to_leave(Observations(3, NAMES, snapshot(1, 2, 3), records)) == [3]
    found = why_left(records, 3, 3)
    assert (found.cause, found.since, found.at) == (Cause.DAEMON_FAILED, records[3][1].time, records[3][2].time)


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        (
            ["link 1 to node 3 (node3) (10.1.0.3) is down: no response for 1.8 s"],
            ["node2 has been unable to reach node3 on link 1 since "],
        ),
        (["link: host: 3 link: 1 is down"], ["node2 has been unable to reach node3 on link 1 since "]),
        (["link: host: 3 link: 1 is down", "rx: host: 3 link: 1 is up"], []),
    ],
)
def test_links_between_members_that_are_down(texts: list[str], expected: list[str]) -> None:
    nodes = tuple(
        ObservedNode(node, name, True, 1, (ObservedLink(0, f"10.0.0.{node}", connected=True),)) for node, name in NAMES.items()
    )
    snapshot = Snapshot("test", 1, True, 1, 9, None, nodes, 1.0, None, None)
    records = {2: [line(place, text, "KNET") for place, text in enumerate(texts)]}
    case = Observations(1, NAMES, snapshot, records)
    found = list(links_down(case))
    assert [text[: len(start)] for text, start in zip(found, expected, strict=True)] == expected


def test_events_as_json_are_a_record_again() -> None:
    events = [line(0, "Corosync Cluster Engine 3.1.7 starting up", "MAIN"), line(1, "Killed by node 1 : sick", "CFG")]
    assert list(parse(each.as_json() for each in events)) == events
