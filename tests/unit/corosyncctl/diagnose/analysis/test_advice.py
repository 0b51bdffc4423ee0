"""Advice about votes is followed on real vote counts, and every logged warning is accounted for."""

import json

import pytest

from corosyncctl.cluster import programs
from corosyncctl.cluster.handshakes import with_handshakes
from corosyncctl.cluster.quarantine import Quarantine
from corosyncctl.cluster.snapshot import ObservedLink, Votes
from corosyncctl.diagnose.analysis import logged
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.analysis.vote_advice import quorum_advice
from corosyncctl.diagnose.bundle import observations_of
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.collect import observe
from corosyncctl.diagnose.model.findings import IDS
from corosyncctl.diagnose.model.observations import Files
from tests.support.log_calls import calls
from tests.support.observations import ALL, BACK, EXIT, LEFT, START, UNANNOUNCED, case, changed, record, view

REMOVE = "corosyncctl device remove --assume-down n2"


def survivor(votes, weights=(1, 1)):
    device = "not voting" if votes.configured_device_votes else None
    return changed(view(2, (1,), weights=weights, votes=votes, quorate=False, device_host=device and "q"), 1, device=device)


@pytest.mark.parametrize(
    ("snapshot", "commands"),
    [
        (survivor(Votes(1, 2, 2, None, 0, ())), ["corosyncctl quorum expect 1"]),
        (survivor(Votes(1, 1, 2, None, 0, ("two_node", "wait_for_all"))), ["corosyncctl quorum expect 1"]),
        (survivor(Votes(1, 2, 3, "Qdevice", 0, (), 1)), [REMOVE, "corosyncctl quorum expect 1"]),
        (survivor(Votes(1, 2, 3, None, 0, (), 1)), [REMOVE, "corosyncctl quorum expect 1"]),
        (survivor(Votes(2, 3, 5, "Qdevice", 0, (), 1), (2, 2)), ["corosyncctl quorum expect 2"]),
        (survivor(Votes(1, 2, 2, None, 0, (), tracked=2)), []),
        (survivor(Votes(0, 1, 1, None, 0, ()), (0, 1)), []),
    ],
)
def test_only_commands_that_restore_quorum_are_offered(snapshot, commands):
    text, remedy, _ = quorum_advice(snapshot)
    assert [step.command for step in (remedy.steps if remedy else ())] == commands == text.split("\n  ")[1:]
    assert ("would not help" in text) == (not commands)


def test_complete_cluster_without_quorum_is_told_to_lower_its_expected_votes():
    found = diagnose(case(view(votes=Votes(3, 4, 7, None, 0, ()), quorate=False))).findings[0]
    assert [step.command for step in found.remedy.steps] == ["corosyncctl quorum expect 3"]


@pytest.mark.parametrize("errors", [(), ("typo",)])
def test_start_is_not_advised_with_an_invalid_file(errors):
    found = diagnose(case(None, (99, ALL), (9, EXIT), files={1: Files(errors)})).findings[0]
    assert (found.remedy is None, "systemctl start" not in found.next_step) == (bool(errors), bool(errors))


@pytest.mark.parametrize("device", [None, "arbiter"])
@pytest.mark.parametrize(
    ("installed", "cib", "started"),
    [
        (True, "present", True),
        (True, "hidden", True),
        (True, "absent", False),
        (False, "present", False),
        (False, "hidden", False),
    ],
)
@pytest.mark.extensive
def test_start_includes_the_services_that_stop_with_the_daemon(monkeypatch, tmp_path, device, installed, cib, started):
    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    monkeypatch.setattr(programs, "relying_on_fencing", lambda: ("Pacemaker",) * installed)
    monkeypatch.setattr(programs, "PACEMAKER_CIB", str(tmp_path / cib))
    monkeypatch.setattr(programs.os, "access", lambda path, _mode: (path, cib) != (str(tmp_path), "hidden"))
    (tmp_path / "present").touch()
    section = f"device {{\nmodel: net\nnet {{\nhost: {device}\n}}\n}}\n" if device else ""
    (file := tmp_path / "corosync.conf").write_text(
        f"totem {{\nversion: 2\ncluster_name: test\n}}\nsystem {{\nstate_dir: {tmp_path}\nrun_dir: {tmp_path}\n}}\n"
        f"quorum {{\nprovider: corosync_votequorum\n{section}}}\n"
        "nodelist {\nnode {\nnodeid: 1\nname: localhost\nring0_addr: 127.0.0.1\n}\n}\n"
    )
    peer = observe.of_snapshot(view(members=(1, 2), device_host=device), record((99, ALL), (9, LEFT)))
    command = "systemctl start corosync" + " corosync-qdevice" * bool(device) + " pacemaker" * started
    for observed in (peer, observe.without_daemon(str(file))):
        found = diagnose(observed).findings[0]
        assert [step.command for step in found.remedy.steps] == [command]
        assert ("corosyncctl start --all" in found.next_step) == (started and observed is not peer)


@pytest.mark.parametrize("finding", ["node-unstable", "node-flapping"])
@pytest.mark.parametrize("state", [{"stopped": [3]}, {"stopped": [3], "files": {3: Files(["typo"])}}, {"hung": {3}}])
@pytest.mark.parametrize("weights", [(1, 1, 1), (1, 1, 2)])
def test_a_node_that_needs_a_start_is_neither_to_be_stopped_nor_kept_running(finding, state, weights):
    watched = Quarantine("watched", "departed", faults=3) if finding == "node-unstable" else None
    snapshot = changed(view(members=(1, 2), weights=weights), 3, quarantine=watched)
    lines = [line for age in (90, 60, 30) for line in ((age + 5, BACK), (age, LEFT), (age, UNANNOUNCED))]

    def advises(**known):
        (step,) = (each.next_step for each in diagnose(case(snapshot, *lines, **known)).findings if each.id == finding)
        return "systemctl stop" in step or "Keep n3 running" in step

    assert advises()
    assert not advises(asked=True, **state)


@pytest.mark.parametrize(("usual", "offered"), [({"totem.mcastport": "5405"}, True), ({}, False)])
def test_config_sync_is_offered_only_if_it_would_discard_nothing(usual, offered):
    files = {1: Files(settings=usual), 2: Files(settings=usual), 3: Files(settings={"totem.mcastport": "1"})}
    views = {2: view(members=(1, 2), node=2), 3: view(members=(3,), node=3)}
    (found,) = diagnose(case(view(members=(1, 2)), views=views, files=files, asked=True, services=("pacemaker",))).findings
    steps = [((3,), "systemctl stop corosync"), ((1,), "corosyncctl config sync"), ((3,), "systemctl start corosync pacemaker")]
    assert (found.id, list(found.remedy.steps if found.remedy else ())) == ("settings-mismatch", steps * offered)


@pytest.mark.extensive
def test_every_warning_in_the_catalog_has_a_finding_or_an_exemption():
    warnings = {name for name, _, level in calls() if level not in ("notice", "info", "debug")} - {"cpg_mcast_requested"}
    accounted = [*" ".join(logged.COVERED.values()).split(), *logged.EXEMPT, *logged.LASTING, *logged.PASSING]
    assert sorted(accounted) == sorted({*warnings, "realtime_enabled"})  # Stored flight records have it.
    assert logged.COVERED.keys() <= {*IDS, *RULES}


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ((9, "frame_flood", {}), True),
        ((900, "frame_flood", {}), False),
        ((900, "watchdog_unusable", {}), True),
        ((9, "process_not_scheduled", {}), True),
        ((9, "realtime_enabled", {}), False),
        ((9, "An error of a later release"), True),
    ],
)
def test_warning_without_a_finding_is_shown(line, shown):
    assert [each.id for each in logged.warnings(case(view(), (999, START), line))] == ["logged-warning"] * shown


@pytest.mark.parametrize(
    ("counts", "state"),
    [
        ([(0, 0, 0), (0, 1, 0), (0, 2, 0)], None),
        ([(0, 0, 0), (1, 1, 0), (1, 1, 0)], "heard"),
        ([(0, 0, 0), (1, 0, 0), (1, 1, 0)], "heard"),
        ([(0, 0, 0), (1, 0, 0), (1, 1, 0), (2, 1, 0)], "unanswered"),
        ([(0, 0, 0), (1, 0, 0), (2, 1, 1), (3, 1, 1)], "answered"),
    ],
)
def test_handshake_of_corosync_follows_from_its_counters(counts, state):
    links = [
        ObservedLink(0, "a", False, packets_received=got, pings_sent=sent, pongs_received=pongs) for got, sent, pongs in counts
    ]
    samples = [changed(view(members=(1, 2)), 3, links=(link,)) for link in links]
    assert with_handshakes(samples, 1).nodes[2].links[0].handshake == state


@pytest.mark.parametrize(("stored", "others"), [({}, ""), ({"services": ["pacemaker", "; echo"]}, " pacemaker")])
def test_a_bundle_adds_only_known_services_to_the_command(stored, others):
    observed = {"node": 1, "names": {1: "n1"}, "snapshot": None, "hung": False, "network": [None, {}, None], "boot": "boot"}
    (stop,) = record((9, EXIT))
    files = {"observed.json": json.dumps(observed | stored | {"time": stop.time.isoformat()})}
    (step,) = diagnose(observations_of(files, [stop])).findings[0].remedy.steps
    assert step.command == f"systemctl start corosync{others}"
