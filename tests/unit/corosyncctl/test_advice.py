"""Advice about votes is followed on real vote counts, and every logged warning is accounted for."""

import pytest

from corosyncctl.cluster.handshakes import with_handshakes
from corosyncctl.cluster.snapshot import ObservedLink, Votes
from corosyncctl.diagnose.analysis import logged
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.analysis.vote_advice import quorum_advice
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.model.case import Files
from corosyncctl.diagnose.model.findings import IDS
from tests.unit.corosyncctl.observations import ALL, EXIT, START, case, changed, view
from tests.unit.log.test_catalog import calls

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
    text, remedy = quorum_advice(snapshot)
    assert [step.command for step in (remedy.steps if remedy else ())] == commands == text.split("\n  ")[1:]
    assert ("would not help" in text) == (not commands)


def test_complete_cluster_without_quorum_is_told_to_lower_its_expected_votes():
    found = diagnose(case(view(votes=Votes(3, 4, 7, None, 0, ()), quorate=False))).findings[0]
    assert [step.command for step in found.remedy.steps] == ["corosyncctl quorum expect 3"]


@pytest.mark.parametrize("errors", [(), ("typo",)])
def test_start_is_not_advised_with_an_invalid_file(errors):
    found = diagnose(case(None, (99, ALL), (9, EXIT), files={1: Files(errors)})).findings[0]
    assert (found.remedy is None, "systemctl start" not in found.next_step) == (bool(errors), bool(errors))


@pytest.mark.parametrize(("usual", "offered"), [({"totem.mcastport": "5405"}, True), ({}, False)])
def test_config_sync_is_offered_only_if_it_would_discard_nothing(usual, offered):
    files = {1: Files(settings=usual), 2: Files(settings=usual), 3: Files(settings={"totem.mcastport": "1"})}
    views = {2: view(members=(1, 2), node=2), 3: view(members=(3,), node=3)}
    (found,) = diagnose(case(view(members=(1, 2)), views=views, files=files, asked=True)).findings
    steps = [((3,), "systemctl stop corosync"), ((1,), "corosyncctl config sync"), ((3,), "systemctl start corosync")]
    assert (found.id, list(found.remedy.steps if found.remedy else ())) == ("settings-mismatch", steps * offered)


@pytest.mark.extensive
def test_every_warning_in_the_catalog_has_a_finding_or_an_exemption():
    warnings = {name for name, _, level in calls() if level not in ("notice", "info", "debug")} - {"cpg_mcast_requested"}
    accounted = [*" ".join(logged.COVERED.values()).split(), *logged.EXEMPT, *logged.LASTING, *logged.PASSING]
    assert sorted(accounted) == sorted({*warnings, "realtime_enabled"})  # Daemons up to 1.0.0rc6 log it.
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
