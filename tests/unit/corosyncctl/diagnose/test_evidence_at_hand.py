"""The diagnosis of a live cluster uses what the device, the transport and the other hosts reveal."""

from dataclasses import replace

import pytest

from corosyncctl.agent.state import State
from corosyncctl.cluster import programs, versions
from corosyncctl.cluster.snapshot import Votes
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.collect import files, observe
from corosyncctl.diagnose.collect.remote import with_states
from corosyncctl.diagnose.history.incident import Incidents
from corosyncctl.ssh import TargetHost
from corosyncd.config.load import HostFacts
from tests.support.observations import ALL, START, case, changed, pings, record, view

LOSER = changed(view(2, (1,), votes=Votes(1, 2, 3, "Qdevice", 0, (), 1), device_host="arbiter"), 1, device="not voting")


@pytest.mark.parametrize(
    ("status", "offered"), [("State:\t\tConnected\n", False), (None, False), ("State:\tConnect failed\n", True)]
)
def test_quorum_is_forced_only_if_the_device_is_known_to_be_unreachable(monkeypatch, status, offered):
    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    monkeypatch.setattr(programs, "output_of", lambda *_: status)
    local = LOSER._replace(nodes=LOSER.nodes[:1])
    (found,) = (each for each in diagnose(observe._with_surroundings(case(LOSER), local)).findings if each.id == "no-quorum")
    assert (bool(found.remedy), "quorum expect" in found.next_step) == (offered, offered)


def test_partition_with_quorum_is_named():
    found = diagnose(case(LOSER, views={2: view(2, (2,), node=2, quorate=True)})).findings
    assert any(each.next_step.startswith("The partition of n2 has quorum") for each in found)


@pytest.mark.parametrize("multicast", [False, True])
def test_multicast_is_a_candidate_only_where_it_is_used(multicast):
    found = diagnose(case(view(members=(1,)), network=pings(2, 3), multicast=multicast)).findings[0]
    assert ("multicast" in found.doubt) == multicast


def state(snapshot, version="Corosync 3.1.7"):
    return State(version, "running", snapshot, snapshot.node, {}, "", [], [], [], "", None, False)


def test_daemon_that_replies_as_another_node_is_not_silent():
    observed = with_states(case(view(2, (1,))), {TargetHost("n2", 2): state(view(members=(1,), cluster="sample"))})
    found, no_quorum = diagnose(observed).findings
    assert (found.id, "node 1 of the cluster sample" in found.summary, no_quorum.remedy) == ("settings-mismatch", True, None)


def test_reply_from_the_wrong_host_proves_nothing():
    observed = with_states(case(view(members=(1, 2))), {TargetHost("n3", 3): state(view(members=(1, 2), node=2))})
    assert [each.id for each in diagnose(observed).findings] == ["node-missing"]


@pytest.mark.parametrize("ours", [False, True])
def test_missing_package_matters_only_to_corosyncd(monkeypatch, ours):
    version, checked = "corosyncd 1.0" if ours else "Corosync 3.1.7", []
    monkeypatch.setattr(files, "THIS_HOST", HostFacts(check_libraries=checked.append))
    monkeypatch.setattr(versions, "installed", lambda _: version)
    for snapshot in (view(corosyncd=ours), None):
        files.host_facts(snapshot).check_libraries("document")
    reply = replace(state(view(node=2), version), errors=["cipher and hash need the Python package cryptography"])
    assert (len(checked), 2 in with_states(case(view()), {TargetHost("n2", 2): reply}).files) == (2 * ours, ours)


def test_records_are_not_indexed_again_for_each_missing_node(monkeypatch):
    built, build = [], Incidents.__init__
    monkeypatch.setattr(Incidents, "__init__", lambda *arguments: built.append(build(*arguments)))
    records = dict.fromkeys(range(1, 13), record((99, START), (98, ALL)))
    assert len(diagnose(case(view(12, (1, 2)), records=records, stopped=range(3, 9))).absences) == 10
    assert len(built) == 2
