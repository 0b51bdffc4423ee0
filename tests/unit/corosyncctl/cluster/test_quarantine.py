"""How every view reports quarantined and unstable nodes, and ``corosyncctl quarantine``, against a fake statistics map."""

import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from coroipc.errors import NotExist, TryAgain
from corosyncctl.__main__ import main
from corosyncctl.cluster.quarantine import Quarantine, read
from corosyncctl.cluster.snapshot import Snapshot, Votes
from corosyncctl.commands import quarantine as command
from corosyncctl.commands import views
from corosyncctl.diagnose.analysis import ring
from corosyncctl.diagnose.analysis.absence import why
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.analysis.vote_advice import quorum_advice
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.checks.report import examine
from corosyncctl.diagnose.collect import observe
from corosyncctl.diagnose.history.event import event
from corosyncctl.diagnose.history.explanation import Cause
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.monitor import metrics, overview
from corosyncctl.monitor.readings import Reading
from tests.support.observations import ALL, BACK, LEFT, NAMES, changed, record, view

HELD = Quarantine("held", "stalled", 0, 3, 60, 18, 42, True)
WHY = "is quarantined after 3 recent faults: it stalled the ring"
UNTIL = "returns in 42 s if it stays healthy"


def having(entry, node=3, **arguments):
    snapshot = view(**{"members": (1, 2), "up": (1, 2, 3), **arguments})
    return snapshot._replace(nodes=tuple(each._replace(quarantine=entry) if each.id == node else each for each in snapshot.nodes))


def reading(snapshot):
    return Reading(0, snapshot, {}, {}, {}, False)


def sampler(snapshot):
    return SimpleNamespace(
        past=lambda: ([], []), state_directory="", heard=(), files=None, current=lambda _age: reading(snapshot)
    )


class Daemon:
    """Both maps. ``states`` are the answers to successive reads of node 3's state after a release."""

    def __init__(self, entry=HELD, states=()):
        self.keys = {f"stats.totem.quarantine.3.{name}": value for name, value in entry._asdict().items()}
        self.states, self.written = list(states), []

    def get(self, key):
        value = self.states.pop(0) if self.written and self.states and key.endswith(".state") else self.keys.get(key, NotExist)
        if value in (NotExist, TryAgain):
            raise value
        return value

    def set(self, key, value):
        self.written.append((key, value))


@pytest.fixture
def ctl(monkeypatch, capsys):
    def run(snapshot, line, daemon=None, events=()):
        monkeypatch.setattr(command, "take", lambda: snapshot)
        monkeypatch.setattr(command, "Cmap", lambda *_: nullcontext(daemon))
        monkeypatch.setattr(command, "POLL_SECONDS", 0)
        for name in ("quickly", "thoroughly"):
            monkeypatch.setattr(observe, name, lambda *_, **__: Observations(1, NAMES, snapshot, {1: events} if events else {}))
        return main(line.split()), "".join(capsys.readouterr())

    return run


def test_an_entry_is_read_whole_or_not_at_all():
    daemon = Daemon(HELD._replace(passing=1))
    assert (read(daemon, 3), read(daemon, 2)) == (HELD, None)
    assert read(daemon, 3).passing is True
    del daemon.keys["stats.totem.quarantine.3.left"]
    assert read(daemon, 3) is None


def test_json_carries_the_entry_and_older_json_is_still_read():
    data = json.loads(json.dumps(having(HELD).as_json()))
    assert data["problems"] == ["n3 is quarantined"]
    assert Snapshot.from_json(data) == having(HELD)
    for node in data["nodes"]:
        del node["quarantine"]
    assert Snapshot.from_json(data) == having(None)


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"passing": False}, "returns 60 s after it is repaired"),
        ({"passing": False, "hold": 0}, "returns as soon as it is repaired"),
        ({"hold": 0, "left": 0}, "is about to return"),
        ({"cause": "unreachable", "peer": 2}, "it and n2 cannot reach each other. The next attempt to readmit it is in 42 s"),
        ({"cause": "{new}", "faults": 1}, "n3 is quarantined: it disrupted the ring ({new})"),
    ],
)
def test_wording(ctl, changes, text):
    assert text in ctl(having(HELD._replace(**changes)), "quarantine")[1]


@pytest.mark.parametrize("up", [(1, 2), (1, 2, 3)])
@pytest.mark.parametrize(
    ("line", "code"),
    [("status", 1), ("quarantine", 1), ("explain", 0), ("explain n3", 0), ("explain quorum", 0)],
)
def test_commands_say_who_why_and_until_when_and_blame_nothing_else(ctl, line, code, up):
    result, text = ctl(having(HELD, up=up), line, events=record((99, ALL), (90, LEFT)))
    assert (result, text.count(f"n3 {WHY}"), text.count(UNTIL)) == (code, 1, 1)
    assert "n3 left" not in text


@pytest.mark.parametrize("snapshot", [having(HELD), having(HELD, 1, members=(1,))], ids=["on a member", "on the node"])
def test_doctor_and_the_page_report_it_instead_of_differing_node_lists(snapshot):
    case = Observations(1, NAMES, snapshot)
    findings = examine(HostMeasurements(snapshot, findings=diagnose(case).findings))
    assert findings["quarantine"].severity is Severity.FAIL
    assert findings["configuration"].severity is Severity.PASS
    on_the_page = diagnose(overview.observe(sampler(snapshot), reading(snapshot))).findings
    (problem,) = (each for each in on_the_page if each.nodes)
    assert problem.nodes == (snapshot.quarantined[0].id,)
    assert all(WHY in text and UNTIL in text for text in (problem.summary, findings["quarantine"].measured))


@pytest.mark.extensive
def test_the_quarantined_node_does_not_blame_its_network(ctl):
    events = record((99, ALL), (90, LEFT.replace("left: 3", "left: 2 3")))
    for line in ("explain", "explain n1", "explain n2"):
        text = ctl(having(HELD, 1, members=(1,)), line, events=events)[1]
        assert (f"n1 (this node) {WHY}" in text, " left " in text) == (True, False), line


def test_watch_prints_a_change_of_health_but_not_the_countdown():
    entries = (HELD, HELD._replace(left=9), HELD._replace(passing=False))
    first, later, failing = (views._local(sampler(having(entry)), views.PacemakerReading()).signature for entry in entries)
    assert first == later != failing


def test_the_underlying_fault_is_still_named():
    crash = "A processor failed, forming new configuration: node 3 reports that its daemon has exited"
    case = Observations(1, NAMES, having(HELD, up=(1, 2)), {1: record((99, ALL), (90.1, crash), (90, LEFT))})
    assert why(case, 3).cause is Cause.DAEMON_FAILED


@pytest.mark.parametrize(("age", "blamed"), [(90, True), (500, False)])
def test_explain_recalls_a_quarantine_during_the_last_absence(ctl, age, blamed):
    began, ended = (each.time for each in record((age, ""), (age - 49, "")))
    events = [
        *record((999, ALL), (90, LEFT), (40, BACK)),
        event(began, "TOTEM", "warning", "Keeping 3 out", "", "node_quarantined", {"node": 3, "cause": "silent"}),
        event(ended, "TOTEM", "notice", "Letting 3 in", "", "node_readmitted", {"node": 3}),
    ]
    text = ctl(view(), "explain n3", events=sorted(events, key=lambda each: each.time))[1]
    assert [part in text for part in ("n3 was quarantined, because it transmits", "Keeping", "Letting")] == [blamed] * 3


@pytest.mark.parametrize("node", [1, 3])
def test_lowering_the_expected_votes_is_not_offered(node):
    assert "quorum expect" in quorum_advice(having(None, members=(1,), up=(1,))).text
    assert "do not lower" in quorum_advice(having(HELD, node, members=(1,), up=(1,))).text


@pytest.mark.parametrize(("faults", "code"), [(1, 0), (2, 1)])
def test_a_watched_node_is_a_warning_from_its_second_fault(ctl, faults, code):
    snapshot = having(Quarantine("watched", "departed", faults=faults), members=(1, 2, 3))
    for line in ("status", "quarantine"):
        result, text = ctl(snapshot, line)
        assert (result, "n3 is unstable (2 recent faults)" in text) == (code, bool(code))
    facts = HostMeasurements(snapshot, findings=diagnose(Observations(1, NAMES, snapshot)).findings)
    assert examine(facts)["quarantine"].severity == code


WITH_DEVICE = view(2, (1, 2), votes=Votes(3, 2, 3, "Qdevice", 1, ()), device_host="arbiter")


@pytest.mark.parametrize(
    ("snapshot", "unstable", "stop", "expel"),
    [
        pytest.param(view(), [3], True, True, id="member"),
        pytest.param(view(), [1], True, False, id="this node"),
        pytest.param(view(members=(1, 2)), [3], True, False, id="absent"),
        pytest.param(view(members=(1, 3)), [3], False, False, id="needed"),
        pytest.param(view(members=(1,)), [3], False, False, id="no quorum"),
        pytest.param(view(weights=(1, 1, 2)), [3], False, False, id="two votes"),
        pytest.param(view(), [2, 3], False, False, id="two of three"),
        pytest.param(changed(WITH_DEVICE, 1, 2, device="voting"), [2], True, False, id="device"),
        pytest.param(changed(WITH_DEVICE, 2, device="not voting"), [1], False, False, id="device votes only here"),
    ],
)
def test_taking_an_unstable_node_out_is_offered_where_it_works(ctl, snapshot, unstable, stop, expel):
    snapshot = changed(snapshot, *unstable, quarantine=Quarantine("watched", "unresponsive", faults=2))
    doctor = examine(HostMeasurements(snapshot, findings=diagnose(Observations(1, NAMES, snapshot)).findings))[
        "quarantine"
    ].next_step
    commands = (f"on n{unstable[0]}: systemctl stop corosync", f"corosyncctl expel {unstable[0]}", "may be needed for quorum")
    for text in (ctl(snapshot, "status")[1], doctor):
        assert [each in text for each in commands] == [stop, expel, not stop]


@pytest.mark.parametrize(("faults", "named"), [(0, True), (1, False)], ids=["carried", "readmitted"])
def test_status_names_a_lossy_member_only_while_it_loses_packets(ctl, faults, named):
    text = ctl(changed(view(), 3, quarantine=Quarantine("watched", "lossy", faults=faults)), "status")[1]
    assert ("n3 is losing packets" in text) is named


def test_a_node_that_was_taken_out_is_not_offered_again():
    seen = Observations(1, NAMES, having(Quarantine("watched", "departed", faults=3))).by_node[1]
    (found,) = ring.quarantines(seen, [Finding("daemon-killed", Severity.FAIL, "", "", (3,))])
    assert "systemctl stop" not in found.next_step


def test_metrics():
    def samples(snapshot):
        lines = metrics.render(reading(snapshot), None).decode().splitlines()
        return [line for line in lines if 'peer="n3"' in line and ("quarantine" in line or "faults" in line)]

    labels = 'cluster_name="test",peer="n3",peer_id="3"'
    assert samples(having(HELD)) == [
        f"corosync_node_quarantined{{{labels}}} 1.0",
        f"corosync_node_recent_faults{{{labels}}} 3.0",
        f'corosync_quarantine_info{{cause="stalled",{labels}}} 1.0',
        f"corosync_quarantine_remaining_seconds{{{labels}}} 42.0",
    ]
    assert samples(having(HELD._replace(passing=False))) == samples(having(HELD))[:3]
    assert [line[-3:] for line in samples(view())] == ["0.0", "0.0"]
    assert samples(view()._replace(corosyncd=False)) == []


def test_list(ctl):
    assert ctl(view(), "quarantine") == (0, "No node is quarantined.\n")
    assert json.loads(ctl(having(HELD), "quarantine --json")[1])["nodes"] == [{"id": 3, "name": "n3", **HELD._asdict()}]


@pytest.mark.parametrize(("name", "last"), [("n3", "watched"), ("3", NotExist)])
def test_release_waits_until_the_node_is_no_longer_held(ctl, name, last):
    daemon = Daemon(states=["held", TryAgain, last])
    assert ctl(having(HELD), f"quarantine release {name}", daemon)[0] == 0
    assert (daemon.written, daemon.states) == ([("runtime.release_quarantine", 3)], [])


def test_release_gives_up(ctl, monkeypatch):
    monkeypatch.setattr(command, "RELEASE_SECONDS", 0)
    code, text = ctl(having(HELD), "quarantine release n3", Daemon())
    assert (code, "n3 is still quarantined" in text) == (1, True)


@pytest.mark.parametrize(
    ("snapshot", "line", "error"),
    [
        (having(HELD), "release n2", "n2 is not quarantined; quarantined: n3"),
        (having(HELD._replace(state="watched")), "release n3", "n3 is not quarantined"),
        (having(HELD), "release n9", "unknown node n9"),
        (having(HELD), "--json release n3", "only to the list"),
        (view()._replace(corosyncd=False), "release n3", "runs Corosync"),
        (view()._replace(corosyncd=False), "", "runs Corosync"),
    ],
)
def test_refusals_change_nothing(ctl, snapshot, line, error):
    daemon = Daemon()
    code, text = ctl(snapshot, f"quarantine {line}", daemon)
    assert (code, error in text, daemon.written) == (1, True, [])
