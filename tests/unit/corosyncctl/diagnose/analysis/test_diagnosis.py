"""Incidents as observations: each must get exactly its findings. tests/interop/test_incidents.py has some on real daemons."""

import json
import re
from dataclasses import replace
from unittest.mock import Mock

import pytest

from corosyncctl.__main__ import main
from corosyncctl.cluster.interfaces import Interface, inspect
from corosyncctl.cluster.quarantine import Quarantine
from corosyncctl.cluster.snapshot import Hung, ObservedLink, Snapshot, Votes
from corosyncctl.commands import doctor, quorum, serve
from corosyncctl.diagnose.analysis.cause_words import WORDS
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.bundle import read_bundle
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.collect import observe
from corosyncctl.diagnose.history.explanation import Cause
from corosyncctl.diagnose.model.findings import IDS, Severity, exit_status
from corosyncctl.diagnose.model.observations import Files, Network, Peer
from corosyncctl.monitor import metrics
from corosyncctl.monitor.readings import Reading
from corosyncd.daemon.system import sbd_reset
from tests.support.checkout import ROOT
from tests.support.departures import why_left
from tests.support.observations import (
    ALL,
    BACK,
    EXIT,
    LATE_TOKEN,
    LEFT,
    NOW,
    SAME,
    START,
    UNANNOUNCED,
    case,
    changed,
    ids,
    pings,
    record,
    view,
    with_handshake,
)
from tests.support.series import series
from tests.unit.corosyncctl.diagnose.bundles import write_report

TWO, ALONE = view(members=(1, 2)), view(members=(1,))
THIRD = view(members=(3,), node=3)
STOP = ((999, ALL), (90, "Node 3 was shut down by sysadmin"), (90, LEFT))
SILENCE = ((999, ALL), (92, LATE_TOKEN), (90, LEFT), (90, UNANNOUNCED))
CRASH = (
    (999, ALL),
    (90, "A processor failed, forming new configuration: node 3 reports that its daemon has exited"),
    *SILENCE[2:],
)
ISOLATION = (*SILENCE[:2], (90, f"{LEFT} 2"), (90, f"{UNANNOUNCED} 2"))
RESTARTED = {3: record((999, ALL), (90, EXIT), (60, START))}
UNREADABLE = "packets from node 3 (10.0.0.3) cannot be read: it has another key"
NO_ADDRESS, NO_CARRIER = Interface(0, "10.0.0.1"), Interface(0, "10.0.0.1", "eth0", False, 1500)
WAITING = ((30, START), (29, "start_waiting", {"reason": 'the name "n1" to resolve'}))
LATE_RESTART = (
    (99, START),
    (98, ALL),
    (30, START),
    (29, ALL),
    (28, "daemon_exiting", {"status": 15, "reason": sbd_reset.REASON}),
)
RESET_PENDING = ((27, START), (27, "watchdog_reset_pending", {"seconds": 300.0}))
UNRESOLVED = (99, "names_unresolved", {"reason": "10.0.0.3 (node 3, link 0) to resolve"})
EXPELLED = "Node 1 is killing the daemon of node 3: sick"
LOSSY, WENT_DOWN = (30, "link_lossy", {"node": 3, "link": 0}), ("link_down", {"node": 3, "link": 1, "reason": "no response"})
HELD = Quarantine("held", "departed")
PAIR = Votes(1, 1, 2, None, 0, ("two_node", "wait_for_all"))
HALF, OTHER_HALF = (view(2, (node,), node=node, votes=PAIR, quorate=True) for node in (1, 2))
SECOND_LINK_DOWN = tuple(
    changed(view(links=2), id, links=(ObservedLink(0, f"10.0.0.{id}", True), ObservedLink(1, f"10.1.0.{id}", False)))
    for id in (1, 3)
)


def running(third=THIRD, lines=STOP, network=None, **more):
    """n3 has been restarted, and its daemon answers over ssh."""
    return case(TWO, *lines, records=RESTARTED, views={3: third}, asked=True, network=network or pings(2, 3), **more)


def files(**third):
    usual = Files(settings={"totem.token": "3000"}, key_digest="a")
    return {1: usual, 2: usual, 3: usual._replace(**third)}


def with_device(state, members=(1, 2)):
    total = len(members) + (state == "voting")
    votes = Votes(total, 2, 3, "Qdevice", int(state == "voting"), ())
    return changed(view(2, members, votes=votes, quorate=total >= 2, device_host="qnetd"), *members, device=state)


def repeated(*texts):
    return [(age, text) for age in (300, 200, 100) for text in texts]


INCIDENTS = {
    "daemon killed": (case(None, (99, START), (98, ALL)), "daemon-crashed"),
    "host reset": (replace(case(None, (99, START), (98, ALL)), boot="another"), "host-failed"),
    "daemon stopped": (case(None, (99, START), (98, ALL), (9, EXIT)), "daemon-stopped"),
    "daemon expelled": (case(None, (99, ALL), (9, "Killed by node 2 : sick")), "daemon-killed"),
    "daemon never started": (case(None), "daemon-down"),
    "daemon hung": (case(None, (99, START), hung={1}), "daemon-hung"),
    "start refused": (case(None, (9, START), (9, "Corosync Cluster Engine exiting with status 8")), "daemon-failed"),
    "old config_version": (case(None, (9, START), (8, "Received config version (5) is"), (8, EXIT)), "config-version"),
    "start waits for a name": (case(None, *WAITING, files={1: Files(["n1 does not resolve"])}), "daemon-waiting"),
    "killed while waiting": (case(None, *WAITING, process=False), "daemon-crashed"),
    "killed while waiting, long ago": (case(None, (999, *WAITING[1][1:])), "daemon-crashed"),
    "left for sbd's reset": (case(None, *LATE_RESTART, process=False), "daemon-waiting"),
    "left for sbd's reset, long ago": (case(None, (999, *LATE_RESTART[-1][1:]), process=False), "daemon-failed"),
    "restarted, and waits for sbd's reset": (case(None, *LATE_RESTART, *RESET_PENDING, process=True), "daemon-waiting"),
    "waits for sbd's reset, over ssh": (
        case(TWO, records={3: record(*LATE_RESTART, *RESET_PENDING)}, stopped={3}, asked=True),
        "daemon-waiting",
    ),
    "reset by sbd": (replace(case(None, *LATE_RESTART, *RESET_PENDING, process=False), boot="another"), "host-failed"),
    "daemon starting": (case(None, (99, START), (98, ALL), process=True, process_started=NOW), "node-joining"),
    "no connection is accepted": (case(None, (99, START), (98, ALL), process=True), "clients-refused"),
    "crash, and a typo in the file": (case(None, (99, START), files={1: Files(["typo"])}), "daemon-crashed config-invalid"),
    "crash loop": (case(view(), *repeated(START, ALL)), "crash-loop"),
    "crash loop, from a peer": (case(view(), *repeated(LEFT, UNANNOUNCED, BACK)), "node-flapping"),
    "crash loop, over ssh": (
        case(view(), *repeated(LEFT, UNANNOUNCED, BACK), records={3: record(*repeated(START, "x", ALL))}),
        "crash-loop",
    ),
    "partition, and a new key file that is not in force": (
        running(network=pings(2, silent=[3]), files=files(key_digest="b", key_in_force=False)),
        "network-failed key-not-in-force config-differs",
    ),
    "partition, and a new port that is not in force": (
        running(network=pings(2, silent=[3]), files=files(settings={"totem.mcastport": "1"}, needs_restart=["totem.mcastport"])),
        "network-failed config-not-in-force config-differs",
    ),
    "packet loss takes a link down": (case(SECOND_LINK_DOWN[1], (99, ALL), LOSSY, (1, *WENT_DOWN)), "packet-loss"),
    "packet loss, and a link that stays down": (
        case(SECOND_LINK_DOWN[1], (99, ALL), (60, *WENT_DOWN), LOSSY),
        "packet-loss link-down",
    ),
    "another transport, and so no cipher": (
        running(files=files(settings={"totem.transport": "udpu", "totem.crypto_cipher": "none"}, key_digest=None)),
        "settings-mismatch",
    ),
    "partition, and another cluster name": (
        running(network=pings(2, silent=[3]), files=files(settings={"totem.cluster_name": "other"})),
        "network-failed config-differs",
    ),
    "a member has other votes": (case(changed(view(), 2, votes=3)), "config-differs"),
    "daemon stopped here, and the others are parted": (
        case(None, (9, EXIT), views={2: view(members=(2,), node=2), 3: THIRD}, asked=True),
        "daemon-stopped network-failed no-quorum",
    ),
    "a crash loop makes links flap": (
        case(
            view(),
            *[(age, "link_down", {"node": 3, "link": 0, "reason": ""}) for age in (200, 100)],
            records={3: record(*repeated(START, "x", ALL))},
        ),
        "crash-loop",
    ),
    "a partition recurs": (case(view(4, (1, 2, 3, 4)), *repeated(f"{LEFT} 4", f"{UNANNOUNCED} 4", f"{BACK} 4")), "node-flapping"),
    "engine dies repeatedly": (case(view(), *[(9, "engine_died", {"engine": "cfg"})] * 2), "engine-restarting"),
    "engine disabled on a peer": (case(view(), views={3: view(node=3, disabled_engines=("cfg",))}), "engine-disabled"),
    "/dev/shm full": (case(view(cpg_refused=True)), "clients-refused"),
    "own address changed": (case(ALONE._replace(interfaces=(NO_ADDRESS,)), *ISOLATION), "address-missing no-quorum"),
    "own cable pulled": (case(ALONE._replace(interfaces=(NO_CARRIER,)), *ISOLATION), "no-carrier no-quorum"),
    "own cable pulled, and a stopped peer": (
        case(ALONE._replace(interfaces=(NO_CARRIER,)), *STOP),
        "no-carrier daemon-stopped no-quorum",
    ),
    "a peer's address changed": (running(THIRD._replace(interfaces=(NO_ADDRESS,))), "address-missing"),
    "a peer's second cable pulled": (
        case(
            SECOND_LINK_DOWN[1],
            views={3: changed(SECOND_LINK_DOWN[0], 2, links=())._replace(node=3, interfaces=(NO_CARRIER._replace(link=1),))},
        ),
        "no-carrier",
    ),
    "a peer's name does not resolve": (case(TWO, UNRESOLVED), "name-unresolved"),
    "a name does not resolve, so the node stays out": (
        case(view(members=(1,), up=(1, 2)), UNRESOLVED, (9, "Node 1 (this node) has a different node list")),
        "name-unresolved no-quorum",
    ),
    "a node drops out while the ring re-forms": (case(TWO, *SILENCE[2:], network=pings(silent=[3])), "node-silent"),
    "clone": (case(TWO, *SILENCE, network=Network(duplicates={"10.0.0.3": ("a", "b")})), "duplicate-address"),
    "link down, seen from both ends": (case(SECOND_LINK_DOWN[1], views={3: SECOND_LINK_DOWN[0]._replace(node=3)}), "link-down"),
    "link blocked one way": (case(SECOND_LINK_DOWN[1], heard={(3, 1)}), "link-blocked"),
    "peer stopped": (case(TWO, *STOP), "daemon-stopped"),
    "peer crashed": (case(TWO, *CRASH, network=pings(3)), "daemon-crashed"),
    "host off": (case(TWO, *SILENCE, network=pings(silent=[3])), "node-silent"),
    "host off, and a one-way link": (
        case(changed(TWO, 2, links=(ObservedLink(0, "a", True), ObservedLink(1, "b", False))), *SILENCE, heard={(2, 1)}),
        "link-blocked node-silent",
    ),
    "upstream killed": (case(TWO, network=pings(3)), "node-unresponsive"),
    "upstream killed, over ssh": (case(TWO, *SILENCE, network=pings(3), stopped={3}, asked=True), "daemon-down"),
    "peer paused, over ssh": (case(TWO, *SILENCE, hung={3}, asked=True), "daemon-hung"),
    "peer never seen": (case(TWO, (9, START)), "node-missing"),
    "restart behind a firewall": (running(), "firewall"),
    "restart behind a one-way firewall": (case(TWO, *STOP, heard={(3, 0)}), "firewall"),
    "restart without a network": (running(network=pings(silent=[3])), "network-failed"),
    "restart on another port": (running(files=files(settings={"totem.interface.0.mcastport": "1"})), "settings-mismatch"),
    "restart with another key": (case(TWO, *STOP, (20, UNREADABLE)), "key-mismatch"),
    "upstream restarts with another key": (running(files=files(key_digest="b")), "key-mismatch"),
    "wrong key, then stopped": (
        case(TWO, *STOP, (20, UNREADABLE), records={3: record((60, START), (10, EXIT))}, stopped={3}, asked=True),
        "daemon-stopped",
    ),
    "restart without the key": (
        case(TWO, *STOP, stopped={3}, asked=True, files={3: Files(["the key file cannot be read"])}),
        "daemon-stopped config-invalid",
    ),
    "restart with an old node list": (running(THIRD._replace(nodes=THIRD.nodes[::2])), "nodelist-mismatch"),
    "links up, but no member": (case(view(members=(1, 2), up=(1, 2, 3)), *SILENCE), "not-joining"),
    "a node is joining": (case(with_handshake(TWO, "answered", (3, 0)), *STOP, network=pings(3)), "node-joining"),
    "a node has begun to ping": (case(with_handshake(TWO, "heard", (3, 0)), network=pings(3)), "node-joining"),
    "links have just come up": (case(with_handshake(view(members=(1, 2), up=(1, 2, 3)), "new", (3, 0))), "node-joining"),
    "a node is joining, over ssh": (running(with_handshake(THIRD, "answered", (1, 0))), "node-joining"),
    "a second link is coming up": (case(with_handshake(SECOND_LINK_DOWN[1], "answered", (3, 1)), network=pings(3)), "link-down"),
    "a file that needs a restart": (case(view(), files={1: Files(refused=["another transport"])}), "config-not-in-force"),
    "one pair blocked": (
        case(view(members=(1, 2), up=(1, 2, 3)), *SILENCE, (89, "Nodes 2 and 3 cannot reach each other")),
        "broken-pair",
    ),
    "one pair blocked, without logs": (running(view(members=(3,), up=(1, 3), node=3)), "broken-pair"),
    "quarantine that only a peer knows of": (
        case(TWO._replace(corosyncd=False), *SILENCE, views={2: changed(TWO, 3, quarantine=HELD)._replace(node=2)}),
        "quarantined",
    ),
    "two daemons down, over ssh": (case(None, (99, START), (9, EXIT), stopped={2}, asked=True), "daemon-stopped daemon-down"),
    "stall": (case(view(stalled=True)), "ring-stalled"),
    "stall from the MTU": (case(view(stalled=True, mtu=900), network=Network(mtus={0: 1500})), "path-mtu ring-stalled"),
    "ring re-forms": (case(view(), *repeated(SAME)), "ring-unstable"),
    "token timeouts differ": (case(view(), views={2: view(node=2), 3: view(node=3, token_timeout_seconds=9)}), "config-differs"),
    "key files differ": (case(view(), files=files(key_digest="b")), "config-differs"),
    "file and key not in force": (
        case(view(), files={1: Files(pending=["totem.token"], key_in_force=False)}),
        "config-not-in-force key-not-in-force",
    ),
    "a member is not listed": (case(changed(view(), 3, name="node 3", links=())), "nodelist-mismatch"),
    "qnetd dead": (case(with_device("not voting")), "device-not-voting"),
    "qdevice stopped on a peer": (case(changed(with_device("voting"), 2, device="not registered")), "device-not-voting"),
    "qnetd dead, and a node off": (case(with_device("not voting", (1,))), "node-missing device-not-voting no-quorum"),
    "expected votes raised, and a stop": (
        case(TWO._replace(votes=Votes(2, 3, 5, None, 0, ()), quorate=False), *STOP),
        "daemon-stopped expected-votes-high no-quorum",
    ),
    "two_node split": (case(HALF, network=pings(2)), "node-unresponsive split-brain-possible"),
    "two_node split, over ssh": (case(HALF, network=pings(2), views={2: OTHER_HALF}, asked=True), "split-brain firewall"),
    "two_node boots alone": (case(HALF._replace(quorate=False)), "node-missing no-quorum"),
    "two_node survivor, over ssh": (case(HALF, stopped={2}, asked=True), "daemon-down"),
    "tie breaker": (case(HALF._replace(votes=Votes(1, 2, 2, None, 0, ("auto_tie_breaker",)))), "node-missing"),
}
HEALTHY = {
    "back after one crash and the exit for sbd": case(view(), *LATE_RESTART, *RESET_PENDING, (9, START), (8, ALL)),
    "plain": case(view(), (99, START), (98, ALL)),
    "one node": case(view(1, (1,))),
    "weights": case(view(weights=(3, 0, 1))),
    "device": case(with_device("voting")),
    "links time out during a peer's pauses": case(
        view(),
        *[(age, "link_down", {"node": 3, "link": 0, "reason": ""}) for age in (200, 100)],
        records={3: record(*[(age, "Process pause detected for 2500 ms") for age in (199, 99)])},
    ),
    "rolling restarts": case(view(), *repeated(START, ALL, LEFT, BACK, EXIT)[:-1]),
    "expelled three times": case(
        view(), *[line for age in (300, 200, 100) for line in ((age, EXPELLED), (age, LEFT), (age, UNANNOUNCED), (age, BACK))]
    ),
    "one crash": case(view(), (99, START), (98, ALL), (50, START), (49, ALL)),
    "refused starts, then a good one": case(view(), *repeated(START, f"{EXIT[:-8]}with status 8"), (9, START), (8, ALL)),
    "old crashes": case(view(), *((age + 900, text) for age, text in repeated(START, ALL))),
    "crashes before a backward clock step": case(view(), *((age - 7200, text) for age, text in repeated(START, ALL)), (9, "x")),
    "an address on a local route": case(view(interfaces=(NO_ADDRESS,))),
    "ping filtered": case(view(), network=pings(silent=[2, 3])),
    "views taken while a node joins": case(view(), views={2: view(members=(1, 2), up=(1, 2, 3), node=2)}, files=files()),
}


@pytest.mark.parametrize("name", INCIDENTS)
def test_an_incident_gets_its_findings(name):
    observed, expected = INCIDENTS[name]
    found = diagnose(observed).findings
    assert [each.id for each in found] == expected.split()
    assert all(
        each.severity >= Severity.WARN and each.next_step and bool(each.candidates) == bool(each.command) for each in found
    )
    critical = observed.snapshot is None or "no-quorum" in expected or "split-brain" in expected.split()
    assert exit_status(found) == 1 + critical


@pytest.mark.parametrize("name", HEALTHY)
def test_a_healthy_cluster_raises_no_alarm(name):
    assert ids(HEALTHY[name]) == []


@pytest.mark.parametrize("name", series(INCIDENTS, 2))
def test_every_view_shows_the_same_findings(name, monkeypatch, capsys):
    observed, expected = INCIDENTS[name]
    found = tuple(diagnose(observed).findings)
    monkeypatch.setattr(observe, "quickly", lambda *_: observed)
    monkeypatch.setattr(observe, "thoroughly", lambda *_, **__: observed)
    monkeypatch.setattr(doctor, "gather", lambda _: HostMeasurements(observed.snapshot, findings=found))
    monkeypatch.setattr(quorum, "partition_of", lambda snapshot: quorum.Partition.of(snapshot, {}))
    for command in ("status", "doctor", "explain", *["quorum"] * bool(observed.snapshot)):
        main([command, "--json"])
        assert [each["id"] for each in json.loads(capsys.readouterr().out)["diagnosis"]] == expected.split(), command
        main([command])
        text = "".join(capsys.readouterr())
        assert [each.id for each in found if each.summary not in text or each.id not in text] == [], command
    if observed.snapshot:
        text = metrics.render(Reading(0, observed.snapshot, {}, {}, {}, False), None, metrics.diagnosed(observed)).decode()
        assert re.findall(r'^corosync_finding\{.*\bid="([^"]+)"', text, re.MULTILINE) == expected.split()


@pytest.mark.parametrize("name", series(sorted([*INCIDENTS, *HEALTHY], key=lambda name: "another" not in name), 4))
def test_a_bundle_gets_the_findings_of_the_live_cluster(name, monkeypatch, tmp_path):
    live = replace(INCIDENTS[name][0] if name in INCIDENTS else HEALTHY[name], asked=True)
    stored = read_bundle(write_report(live, tmp_path, monkeypatch))
    assert [each.as_json() for each in diagnose(stored).findings] == [each.as_json() for each in diagnose(live).findings]


@pytest.mark.parametrize("name", INCIDENTS)
def test_a_diagnosis_over_ssh_does_not_advise_another(name):
    found = diagnose(replace(INCIDENTS[name][0], asked=True)).findings
    assert [line for each in found for line in each.lines() if re.search(r"corosyncctl (explain|status)[\w ]* --ssh", line)] == []


@pytest.mark.parametrize(("asked", "command"), [(False, "corosyncctl explain links --ssh"), (True, "corosyncctl status, on n2")])
def test_a_link_that_is_down_only_by_a_record_names_a_command_that_has_not_run(asked, command):
    [found] = diagnose(case(view(links=2), records={2: record((99, ALL), (60, *WENT_DOWN))}, asked=asked)).findings
    assert command in "\n".join(found.lines())


def test_retransmits_are_a_part_of_the_total(monkeypatch, capsys):
    observed = case(view(stalled=True)._replace(frames_sent=31, frames_resent=6762))
    monkeypatch.setattr(observe, "quickly", lambda *_: observed)
    main(["status"])
    assert "Retransmits: 6,762 of 6,793." in capsys.readouterr().out
    text = RULES["losses"].check(HostMeasurements(observed.snapshot, new_frames=(900, 4))).measured
    assert re.findall(r"[\d,]+ of [\d,]+", text) == ["6,762 of 6,793", "900 of 904"]


def finding(name, place=0):
    return diagnose(INCIDENTS[name][0]).findings[place]


def test_a_recorded_exit_is_certain_only_once_the_daemon_was_asked():
    assert (len(finding("peer stopped").candidates), finding("peer stopped").command) == (2, "corosyncctl explain --ssh")
    assert finding("wrong key, then stopped").candidates == ()


@pytest.mark.parametrize(("lines", "may_have_stopped"), [(SILENCE, False), ((SILENCE[0], *SILENCE[2:]), True)])
def test_departure_without_timeout_may_be_a_stop(lines, may_have_stopped):
    (found,) = diagnose(case(TWO, *lines)).findings
    assert (found.id, found.candidates[0]) == ("node-silent", "the host is off or hung")
    assert (set(finding("peer stopped").candidates) <= set(found.candidates)) == may_have_stopped


@pytest.mark.parametrize(
    ("name", "offered"),
    [("own address changed", False), ("own cable pulled", False), ("two_node boots alone", True)],
)
def test_lowering_the_expected_votes_is_offered_only_without_a_local_fault(name, offered):
    assert ("quorum expect 1" in finding(name, -1).next_step) == offered


@pytest.mark.parametrize(("lines", "culprit"), [(ISOLATION, "n3"), ((*ISOLATION, (60, START)), "n1")])
def test_of_two_lone_nodes_with_different_keys_the_restarted_one_is_blamed(lines, culprit):
    (found,) = (each for each in diagnose(case(ALONE, *lines, (20, UNREADABLE))).findings if each.id == "key-mismatch")
    assert found.next_step.endswith(f"restart {culprit}.")


def test_a_node_that_keeps_losing_all_others_blames_itself():
    (found,) = diagnose(case(view(), *repeated(f"{LEFT} 2", f"{UNANNOUNCED} 2", f"{BACK} 2"))).findings
    assert (found.id, found.nodes) == ("node-flapping", (1,))


@pytest.mark.parametrize(
    ("name", "status"), [("peer stopped", 1), ("peer crashed", 2), ("qnetd dead", 1), ("own cable pulled", 2)]
)
def test_the_exit_status_of_doctor(name, status, monkeypatch):
    observed = INCIDENTS[name][0]
    facts = HostMeasurements(observed.snapshot, findings=tuple(diagnose(observed).findings), peers=pings(2, silent=[3]).peers)
    monkeypatch.setattr(doctor, "gather", lambda _: facts)
    assert main(["doctor"]) == status


def test_the_device_has_a_row(monkeypatch, capsys):
    monkeypatch.setattr(observe, "quickly", lambda *_: INCIDENTS["qnetd dead"][0])
    assert main(["status"]) == 1
    assert re.search(r"○ quorum device +-  qnetd  not voting", capsys.readouterr().out)


def test_interfaces_and_the_device_survive_json():
    snapshot = with_device("voting")._replace(interfaces=(NO_CARRIER,))
    assert Snapshot.from_json(json.loads(json.dumps(snapshot.as_json()))) == snapshot


def test_an_address_that_this_host_lacks_is_observed():
    assert inspect({0: "127.0.0.9", 1: "2001:db8::0:1"}) == (Interface(1, "2001:db8::1"),)


def test_every_id_has_a_check_and_a_section_in_the_manual():
    assert sorted(re.findall(r"^### (\S+)$", (ROOT / "docs/reference/findings.md").read_text(), re.MULTILINE)) == sorted(IDS)
    assert set(IDS.values()) <= RULES.keys()
    assert set(WORDS) == set(Cause)
    assert {words.id for words in WORDS.values()} <= IDS.keys()


def test_an_earlier_absence_does_not_date_the_present_one():
    observed = case(None, *SILENCE, (80, BACK), (10, EXIT), stopped={3}, asked=True)
    assert diagnose(observed).findings[1].summary == "n3 is not a member: its daemon is not running."


def test_metrics_keep_their_findings_if_comparing_the_files_takes_too_long(monkeypatch, capsys):
    connection = Mock(state_directory="", read=lambda: Reading(0, TWO, {}, {}, {}, False))
    monkeypatch.setattr(serve, "DaemonMonitor", lambda _progress: connection)
    monkeypatch.setattr(serve, "compare_files", Mock(side_effect=Hung("slow")))
    assert main(["metrics"]) == 0
    assert re.search(r"^corosync_health\S* 1", capsys.readouterr().out, re.MULTILINE)


def test_of_two_running_nodes_the_one_with_the_odd_file_differs():
    observed = case(view(members=(1, 3), token_timeout_seconds=5), views={3: view(members=(1, 3), node=3)}, stopped={2})
    usual = files()[1]
    observed = replace(observed, files={1: usual._replace(settings={"totem.token": "5000"}), 2: usual, 3: usual})
    assert [each.nodes for each in diagnose(observed).findings if each.id == "config-differs"] == [(1,)]


@pytest.mark.parametrize(("outages", "certain"), [(1, True), (2, False)])
def test_a_pair_is_certainly_broken_only_if_its_links_do_not_flap(outages, certain):
    lines = [(60 - 10 * each, "link_down", {"node": 1, "link": 0, "reason": ""}) for each in range(outages)]
    observed = case(TWO, records={3: record(*lines)}, views={3: view(members=(3,), up=(2, 3), node=3)}, asked=True)
    assert [(each.id, not each.candidates) for each in diagnose(observed).findings] == [("broken-pair", certain)]


@pytest.mark.parametrize(("line", "cause"), [(EXPELLED, Cause.KILLED), (STOP[1][1], Cause.STOPPED)])
def test_slow_exit_keeps_its_cause_until_the_node_is_back(line, cause):
    assert why_left({1: record((999, ALL), (96, line), *CRASH[1:])}, 1, 3).cause is cause
    again = record((999, ALL), (96, line), (96, LEFT), (94, BACK), *CRASH[1:])
    assert why_left({1: again}, 1, 3).cause is Cause.DAEMON_FAILED


LARGE_PINGS_LOST = Network((Peer("n3", "10.0.0.3", 0.001, False),), {0: 1500})
GUESSES = {
    "large pings are lost": (case(view(), network=LARGE_PINGS_LOST), "path-mtu"),
    "knet's probes are lost too": (
        case(changed(view(), 3, links=(ObservedLink(0, "10.0.0.3", True, mtu=900),)), network=LARGE_PINGS_LOST),
        "path-mtu",
    ),
    "a second reply to ARP": (case(view(), network=Network(duplicates={"10.0.0.1": ("a", "b")})), "duplicate-address"),
    "one look at a node's links": (case(TWO, views={3: view(members=(3,), up=(2, 3), node=3)}, asked=True), "broken-pair"),
    **{name: INCIDENTS[name] for name in ("link blocked one way", "restart without a network", "stall from the MTU")},
}


@pytest.mark.parametrize("name", GUESSES)
def test_a_few_probes_make_no_finding_certain(name):
    observed, expected = GUESSES[name]
    assert [(each.id, bool(each.candidates)) for each in diagnose(observed).findings] == [(id, True) for id in expected.split()]


@pytest.mark.parametrize(("state", "finding"), [("watched", "node-unstable"), ("held", "quarantined")])
def test_a_node_with_a_lossy_port_does_not_blame_its_peers(state, finding):
    alone = case(changed(ALONE, 1, quarantine=Quarantine(state, "lossy")), *ISOLATION, LOSSY, network=pings(2, 3))
    found = diagnose(alone).findings
    assert [(each.id, each.nodes) for each in found if each.id != "no-quorum"] == [(finding, (1,))]


@pytest.mark.parametrize("handshake", ["unanswered", "answered", "new", "established"])
@pytest.mark.parametrize(
    ("snapshot", "lines", "lossy", "state", "finding"),
    [(ALONE, ISOLATION, 1, "watched", "node-unstable"), (TWO, SILENCE, 3, "held", "quarantined")],
    ids=["this node", "a peer"],
)
def test_a_link_that_half_works_adds_no_finding_for_a_lossy_node(snapshot, lines, lossy, state, finding, handshake):
    link = ObservedLink(0, "10.0.0.3", handshake in ("new", "established"), handshake=handshake)
    snapshot = changed(changed(snapshot, 3, links=(link,)), lossy, quarantine=Quarantine(state, "lossy"))
    found = diagnose(case(snapshot, *lines)).findings
    assert [(each.id, each.nodes) for each in found if each.id != "no-quorum"] == [(finding, (lossy,))]


@pytest.mark.parametrize(
    ("lines", "unheard", "own_side"),
    [
        ((*ISOLATION, (60, START)), "node-missing", True),
        ((*SILENCE, (30, LEFT.replace("left: 3", "left: 2"))), "node-silent", False),
    ],
    ids=["together", "in turn"],
)
def test_a_node_that_has_lost_all_peers_checks_itself_first_although_it_hears_one(lines, unheard, own_side):
    found = diagnose(case(with_handshake(ALONE, "unanswered", (2, 0)), *lines)).findings
    steps = {each.id: "of n1 itself first" in each.next_step for each in found if each.id != "no-quorum"}
    assert steps == {"firewall": own_side, unheard: own_side}


def test_a_node_that_loses_packets_to_all_peers_allows_for_the_network_before_it_offers_to_stop():
    (found,) = diagnose(case(changed(view(), 1, quarantine=Quarantine("watched", "lossy")))).findings
    assert found.next_step.index("stop no node") < found.next_step.index("systemctl stop corosync")


@pytest.mark.parametrize(("lossy", "found"), [(1, ["node-unstable"]), (3, ["packet-loss", "node-unstable"])])
def test_the_mtu_is_not_blamed_where_small_packets_are_lost_too(lossy, found):
    snapshot = changed(view(), 3, links=(ObservedLink(0, "10.0.0.3", True, mtu=900),))
    snapshot = changed(snapshot, lossy, quarantine=Quarantine("watched", "lossy"))
    observed = case(snapshot, LOSSY, (20, "link_mtu_low", {"node": 3, "link": 0}), network=LARGE_PINGS_LOST)
    assert ids(observed) == found
