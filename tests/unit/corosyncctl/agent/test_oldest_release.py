"""Commands that change the cluster refuse a node from before the oldest supported release, and no other."""

import pytest

from corosyncctl.__main__ import main
from corosyncctl.cluster.versions import is_too_old
from corosyncd import OLDEST_RELEASE, VERSION
from tests.unit.corosyncctl.scripted_cluster import scripted
from tests.unit.corosyncctl.scripted_stack import Stacks

TOO_OLD, OLDEST = "corosyncd 2.0.0", f"corosyncd {OLDEST_RELEASE}"
COMMANDS = ["link remove 1", "node remove n3", "restart --all --force", "stop n3"]


def with_n3(monkeypatch, **reported):
    """Return a cluster in which the agent of n3 reports these fields."""

    class Cluster(Stacks):
        def inspect(self, node, request):
            state = super().inspect(node, request) | (reported if node == 3 else {})
            return state | ({} if request["installed"] or state["snapshot"] is None else {"installed": None})

    return scripted(monkeypatch, Cluster)


@pytest.mark.parametrize("daemon", [TOO_OLD, "corosyncd 1.0.0rc9", "corosyncd 0.5.0", "corosyncd of an unknown version"])
def test_earlier_versions_are_too_old(daemon):
    assert is_too_old(daemon)


@pytest.mark.parametrize(
    "daemon", [OLDEST, f"corosyncd {VERSION}", "corosyncd 10.0.0", "Corosync 3.1.7", "Corosync", "no daemon installed"]
)
def test_other_daemons_are_not(daemon):
    assert not is_too_old(daemon)


@pytest.mark.extensive
@pytest.mark.parametrize("line", COMMANDS)
@pytest.mark.parametrize(
    ("reported", "found"),
    [
        ({"version": TOO_OLD}, f"runs {TOO_OLD}"),
        ({"version": "Corosync 3.1.7", "installed": TOO_OLD}, f"has {TOO_OLD} installed"),
        ({"version": "Corosync 3.1.7", "installed": "Corosync 3.1.7", "cib": None}, "has an earlier corosyncctl"),
    ],
    ids=["daemon", "package", "agent beside Corosync"],
)
def test_an_old_node_is_refused_before_anything_changes(monkeypatch, capsys, line, reported, found):
    cluster = with_n3(monkeypatch, **reported)
    assert main(line.split()) == 1
    error = capsys.readouterr().err
    assert f"n3 {found}; first upgrade it to {OLDEST_RELEASE}" in error
    assert error.endswith("Nothing was changed.\n")
    assert cluster.changes() == []


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("version", "installed", "running"),
    [
        (OLDEST, f"corosyncd {VERSION}", True),
        ("Corosync 3.1.7", "Corosync 3.1.7", True),
        ("Corosync", None, True),
        (OLDEST, OLDEST, False),
        ("no daemon installed", None, False),
    ],
)
def test_a_supported_node_is_accepted(monkeypatch, version, installed, running):
    cluster = with_n3(monkeypatch, version=version, installed=installed)
    if not running:
        cluster.members.discard(3)
        cluster.services[3] = []
    assert main(["config", "set", "totem.join=60"]) == 0
    assert ("write", 3) in cluster.changes()
