"""What a record shows of an earlier run, outage or moment does not explain the present one."""

from dataclasses import replace
from datetime import timedelta

import pytest

from corosyncctl.cluster.snapshot import Votes
from corosyncctl.diagnose.analysis.chain import moment
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.collect import observe
from corosyncctl.monitor import overview
from corosyncctl.monitor.planned_stops import stopped_during
from corosyncctl.monitor.readings import Reading
from corosyncctl.monitor.sampler import Membership
from tests.support.observations import (
    ALL,
    BACK,
    EXIT,
    LATE_TOKEN,
    LEFT,
    NOW,
    START,
    UNANNOUNCED,
    case,
    ids,
    record,
    view,
    with_handshake,
)


def ago(seconds):
    return NOW - timedelta(seconds=seconds)


def ring(age, sequence, change):
    return age, f"A new membership (1.{sequence}) was formed. Members {change}"


TWO, STILL_LINKED = view(members=(1, 2)), view(members=(1, 2), up=(1, 2, 3))
STOP = ((999, ALL), (90, "Node 3 was shut down by sysadmin"), (90, LEFT))
SILENCE = ((999, ALL), (92, LATE_TOKEN), (90, LEFT), (90, UNANNOUNCED))
CUT_OFF = ((82, LATE_TOKEN), ring(80, 21, "left: 2"), (80, "Failed to receive the leave message. failed: 2"))
REUNION = ring(20, 41, "joined: 2")
RESTART = ((80, EXIT), (22, START), ring(21, 31, "joined: 1"), REUNION)


@pytest.mark.parametrize("away", [RESTART, (*CUT_OFF, REUNION)], ids=["restart", "isolation"])
@pytest.mark.parametrize(("departure", "seen"), [(STOP, "clean stop"), (SILENCE, "fell silent")])
def test_a_node_that_has_been_away_reports_only_what_it_last_saw(departure, seen, away):
    (found,) = diagnose(case(TWO, *departure, *away)).findings
    assert (found.id, found.remedy) == ("node-missing", None)
    assert found.summary == f"n3 is not a member: n1 last saw it leave at {moment(ago(90))} ({seen}), but has been away since."


def test_a_planned_restart_of_another_node_does_not_put_a_stop_in_doubt():
    assert ids(case(TWO, *STOP, (80, "Node 2 was shut down by sysadmin"), ring(80, 21, "left: 2"), REUNION)) == ["daemon-stopped"]


@pytest.mark.parametrize("has_crashed", [False, True])
def test_the_record_of_a_node_that_stayed_explains_the_absence(has_crashed):
    notice = "A processor failed, forming new configuration: node 3 reports that its daemon has exited"
    crash = (ring(60, 25, "joined: 3"), (50, notice), ring(50, 29, "left: 3"), (50, UNANNOUNCED)) if has_crashed else ()
    stayed = record(*STOP, ring(80, 21, "left: 1"), *crash, ring(20, 41, "joined: 1"))
    (found,) = diagnose(case(TWO, *STOP, *RESTART, records={2: stayed}, views={2: TWO._replace(node=2)}, asked=True)).findings
    assert found.id == ("daemon-crashed" if has_crashed else "daemon-stopped")
    assert moment(ago(50 if has_crashed else 90)) in found.summary


def test_the_timeline_shows_a_stop_only_until_this_node_was_away():
    memberships = [Membership(ago(age).timestamp(), frozenset({1, 2})) for age in (90, 80, 20)]
    stopped = stopped_during(case(TWO, *STOP, *RESTART), memberships, NOW.timestamp())
    assert (stopped[0], stopped[-1]) == ([3], [])


@pytest.mark.parametrize(("age", "expected"), [(89.9, "daemon-stopped"), (80, "not-joining")])
def test_a_link_that_outlasts_a_stop_is_judged_at_the_time_of_the_reading(monkeypatch, age, expected):
    monkeypatch.setattr(overview, "recent", lambda _: record(*STOP))
    reading = Reading(ago(age).timestamp(), STILL_LINKED, {}, {}, {}, False)
    assert ids(overview.observations_of(reading, "unused", None)) == [expected]


@pytest.mark.parametrize("lines", [(), STOP[:1], (*STOP, (60, BACK))], ids=["no record", "first departure", "second departure"])
@pytest.mark.parametrize(("age", "expected"), [(0.1, "node-missing"), (10, "not-joining")])
def test_a_link_may_outlast_a_departure_that_is_not_on_record_yet(lines, age, expected):
    assert ids(case(STILL_LINKED, *lines, last_seen={3: ago(age)})) == [expected]


def closed(age, link=0):
    return age, f"link: host: 3 link: {link} is down (n3, 10.{link}.0.3): its port is closed"


@pytest.mark.parametrize(("age", "is_closed"), [(89.5, False), (86, True)])
def test_the_closed_port_of_a_restart_does_not_explain_the_next_departure(age, is_closed):
    restart_and_cut = ((89, BACK), (87, LATE_TOKEN), ring(80, 15, "left: 3"), (80, UNANNOUNCED))
    lines = sorted((*STOP, closed(age), *restart_and_cut), key=lambda line: -line[0])
    (found,) = diagnose(case(TWO, *lines)).findings
    assert (found.id, "port as closed" in found.summary) == ("node-silent", is_closed)


@pytest.mark.parametrize(("age", "expected"), [(89, "link-down"), (50, "link-blocked")])
def test_the_closed_port_of_a_restart_does_not_explain_a_link_that_stays_down(age, expected):
    snapshot = view(links=2)
    working, broken = snapshot.nodes[2].links
    third = snapshot.nodes[2]._replace(links=(working, broken._replace(connected=False)))
    lines = sorted((*STOP, closed(age, 1), (60, BACK)), key=lambda line: -line[0])
    assert ids(case(snapshot._replace(nodes=(*snapshot.nodes[:2], third)), *lines)) == [expected]


EARLIER_RUN = ((99, START), (98, ALL))


@pytest.mark.parametrize(
    ("lines", "age", "expected"),
    [
        ((), 1, "node-joining"),
        (EARLIER_RUN, 1, "node-joining"),
        ((*EARLIER_RUN, (2, EXIT)), 1, "node-joining"),
        ((*EARLIER_RUN, (9, EXIT), (3, START), (1, ALL)), 4, "node-joining"),
        ((*EARLIER_RUN, (1, EXIT)), 100, "daemon-stopped"),
        (((3, START), (2, ALL), (1, "Node was shut down by a signal")), 4, "daemon-stopped"),
        ((*EARLIER_RUN, (60, "Node was shut down by a signal")), 100, "clients-refused"),
        (EARLIER_RUN, 100, "clients-refused"),
    ],
)
def test_a_daemon_that_is_starting_or_stopping_does_not_refuse_clients(lines, age, expected):
    assert ids(replace(case(None, *lines, process=True), process_started=ago(age))) == [expected]


def test_an_exit_with_an_error_gives_the_reason_and_the_command_for_the_log():
    exit_ = (9, "daemon_exiting", {"status": 15, "reason": "engine cpg died 3 times within 60 s"})
    (found,) = diagnose(case(None, *EARLIER_RUN, exit_)).findings
    assert found.summary.endswith("its daemon exited with an error (status 15: engine cpg died 3 times within 60 s).")
    assert [command for line in found.advice() for command in line[1::2]] == [
        "journalctl -u corosync",
        "systemctl start corosync",
    ]


def survivor_of_two(departure, age, *, handshake, features=("two_node", "wait_for_all")):
    """n2 left ``age`` seconds ago, and its link is up."""
    alone = with_handshake(view(2, (1,), (1, 2), votes=Votes(1, 1, 2, None, 0, features), quorate=True), handshake, (2, 0))
    left = ring(age, 21, "left: 2")
    lines = {
        "stop": ((age, "Node 2 was shut down by sysadmin"), left),
        "silence": ((age + 2, LATE_TOKEN), left, (age, "Failed to receive the leave message. failed: 2")),
    }
    return ids(case(alone, ring(999, 9, "joined: 1 2"), *lines[departure]))


@pytest.mark.parametrize(
    ("departure", "age", "handshake", "is_possible"),
    [
        ("stop", 1, "established", False),
        ("stop", 90, "new", False),
        ("stop", 90, "established", True),
        ("silence", 1, "established", True),
        ("silence", 90, "new", True),
    ],
)
def test_a_clean_stop_and_start_of_the_peer_suggest_no_split_brain(departure, age, handshake, is_possible):
    assert ("split-brain-possible" in survivor_of_two(departure, age, handshake=handshake)) == is_possible


def test_a_peer_that_starts_without_wait_for_all_may_have_quorum():
    assert "split-brain-possible" in survivor_of_two("stop", 90, handshake="new", features=("two_node",))


def test_a_daemon_that_exits_while_its_record_is_read_has_not_crashed(tmp_path, monkeypatch):
    """The record lacks the exit, and the pid file is free by the time that it has been read."""
    (file := tmp_path / "corosync.conf").write_text(
        "totem {\nversion: 2\ncluster_name: test\ncrypto_cipher: none\n}\n"
        f"system {{\nstate_dir: {tmp_path}\nrun_dir: {tmp_path}\n}}\n"
        "nodelist {\nnode {\nnodeid: 1\nname: localhost\nring0_addr: 127.0.0.1\n}\n}\n"
    )
    reads = []
    monkeypatch.setattr(observe, "recent", lambda _: reads.append(1) or record((99, START), (98, ALL)))
    monkeypatch.setattr(observe, "_is_locked", lambda _: not reads)
    assert observe.without_daemon(str(file)).process is True
