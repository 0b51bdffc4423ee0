"""What ``leave``, ``expel``, ``quorum --without`` and ``wait`` conclude when the quorum device votes on only some members."""

from unittest.mock import MagicMock

import pytest

from corosyncctl.__main__ import main
from corosyncctl.cluster import pacemaker_presence
from corosyncctl.cluster.prediction import Partition
from corosyncctl.cluster.units import Dependent
from corosyncctl.commands import administration, local_guard, quorum
from corosyncctl.guard.facts import Dependents
from tests.unit.corosyncctl.voting import FFSPLIT, device_view, keys, with_device
from tests.unit.engines.device_requests import poll


@pytest.fixture
def on_node1(monkeypatch):
    """Return a function that sets up a cluster, and returns the snapshot that commands then get."""

    def set_up(voting, count=2, members=None):
        cluster = with_device(count, voting)
        if members:
            ring = cluster.install(members)
            cluster.steps(ring)
            for node in voting:
                poll(cluster, node=node)
            cluster.finish(ring)
        view = device_view(cluster, 1)
        monkeypatch.setattr(administration, "take", lambda: view)
        monkeypatch.setattr(administration, "Cfg", MagicMock())
        monkeypatch.setattr(pacemaker_presence, "Cpg", MagicMock())
        monkeypatch.setattr(administration, "shut_down", lambda force: [])
        monkeypatch.setattr(administration, "restarting_dependents", tuple)
        monkeypatch.setattr(local_guard, "keys_in_force", lambda: keys(count, **FFSPLIT))
        monkeypatch.setattr(local_guard.dependents, "read", Dependents)
        return view

    return set_up


@pytest.mark.parametrize("line", ["leave --check", "leave"])
def test_leave_names_the_survivor_that_lacks_the_device(on_node1, capsys, line):
    on_node1([1])
    assert main(line.split()) == 1
    assert "the quorum device is not registered on n2" in capsys.readouterr().err


def test_a_node_may_leave_although_its_own_device_is_down(on_node1):
    on_node1([2])
    assert main(["leave", "--check"]) == 0
    assert main(["expel", "n2"]) == 1


def test_an_inquorate_node_may_not_leave_a_member_that_is_quorate_through_the_device(on_node1):
    assert not on_node1([2], count=4, members=[1, 2]).quorate
    assert main(["leave", "--check"]) == 1


def test_a_node_may_leave_members_that_have_no_quorum_anyway(on_node1):
    assert on_node1([1], count=4, members=[1, 2]).quorate
    assert main(["leave", "--check"]) == 0


def test_quorum_without_names_the_survivor_that_lacks_the_device(on_node1, capsys):
    view = on_node1([1])
    partition = Partition.of(view, keys(2, **FFSPLIT))
    cases = [quorum.count(partition, []), quorum.count(partition, view.named(["n1"]))]
    assert [(case["votes"], case["quorate"], case["survives_next_loss"]) for case in cases] == [
        (3, True, False),
        (1, False, False),
    ]
    quorum.show(view, cases)
    assert "The quorum device is not registered on n2" in capsys.readouterr().out


@pytest.mark.parametrize(("voting", "option", "status"), [([1], "", 0), ([1], "--device", 1), ([1, 2], "--device", 0)])
def test_wait_requires_the_device_only_on_request(on_node1, capsys, voting, option, status):
    on_node1(voting)
    assert main(f"wait --quorate --members all --timeout 0 {option}".split()) == status
    assert ("not registered on n2" in capsys.readouterr().err) is (voting == [1])


@pytest.mark.parametrize(
    ("voting", "local", "note"),
    [
        ([1, 2], [], "If systemd runs corosync-qdevice there"),
        ([1], ["pacemaker.service"], "n2 may be set up alike"),
        ([1], [], ""),
    ],
)
def test_expel_reports_only_evidence_that_the_daemon_returns(on_node1, monkeypatch, capsys, voting, local, note):
    on_node1(voting)
    monkeypatch.setattr(administration, "restarting_dependents", lambda: [Dependent(name, True) for name in local])
    assert main(["expel", "n2"]) == 0
    after_first_line = capsys.readouterr().out.partition("\n")[2]
    assert (note in after_first_line, bool(after_first_line)) == (True, bool(note))
