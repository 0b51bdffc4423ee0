"""``node remove`` while Pacemaker is stopped, when it has to edit the CIB files."""

import re

import pytest

from corosyncctl.__main__ import main
from corosyncctl.pacemaker import stored_cib
from corosyncctl.stack import operations, pacemaker
from corosyncctl.tool import Failed

CIB = """<cib><configuration><crm_config><cluster_property_set><nvpair name="cluster-name" value="debian"/></cluster_property_set>
</crm_config><nodes><node id="1" uname="n1"/><node id="{id}" uname="N3"/></nodes></configuration></cib>"""
FORGET_N3 = operations.Forget(3, "n3")


@pytest.fixture
def file(tmp_path, monkeypatch):
    """The CIB of a stopped Pacemaker, with a stand-in for cibadmin."""
    path = tmp_path / "cib.xml"

    def cibadmin(*command, seconds):
        number = re.search(r"@id='(\d+)'", command[-1])[1]
        path.write_text(re.sub(f'<node id="{number}".*?/>', "", path.read_text()))
        return 0, ""

    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    monkeypatch.setattr(stored_cib, "FILE", path)
    monkeypatch.setattr(pacemaker, "PACEMAKER_CIB", str(path))
    monkeypatch.setattr(pacemaker, "run", cibadmin)
    for probe in ("is_responding", "is_running"):
        monkeypatch.setattr(pacemaker, probe, lambda: False)
    return path


@pytest.mark.parametrize("number", [3, 7])
def test_the_node_is_deleted_whatever_the_cib_calls_its_cluster_and_the_node_s_id(file, number):
    file.write_text(CIB.format(id=number))
    assert "no longer has the node" in pacemaker._forget("", FORGET_N3).how
    assert stored_cib.read().nodes == ["n1"]


@pytest.mark.parametrize("status", [0, 127])
def test_an_edit_without_effect_fails(file, monkeypatch, status):
    file.write_text(CIB.format(id=3))
    monkeypatch.setattr(pacemaker, "run", lambda *_, seconds: (status, ""))
    with pytest.raises(Failed, match="could not edit"):
        pacemaker._forget("", FORGET_N3)


def test_a_backup_from_which_pacemaker_would_start_counts(file):
    assert "has no CIB" in pacemaker._forget("", FORGET_N3).how
    file.with_name("cib-1.raw").write_text(CIB.format(id=3))
    with pytest.raises(Failed, match="in the backup"):
        pacemaker._forget("", FORGET_N3)


@pytest.fixture
def cluster(new_cluster):
    """Five stopped nodes, of which the first has the only CIB."""
    cluster = new_cluster()
    cluster.form(1, 2, 3, 4, 5)
    cluster.services, cluster.installed = {node: [] for node in cluster.files}, dict.fromkeys(cluster.files, "Corosync")
    cluster.members, cluster.cibs = set(), {1: {"exists": True, "nodes": ["n1", "n2", "n3", "n4", "n5"]}}
    cluster.cib_delete = lambda *_: {"how": "deleted"}
    cluster.pacemaker_forget = lambda *_: {"how": "removed"}
    return cluster


@pytest.mark.parametrize(("option", "status"), [("", 0), ("--skip n3", 0), ("--assume-down n2", 0), ("--skip n2", 1)])
def test_a_removal_fails_if_it_cannot_edit_the_cib_of_a_node_that_stays(cluster, capsys, option, status):
    for _ in range(2):
        assert main(f"node remove n3 {option}".split()) == status
        assert ("the CIB on n2 was not edited" in capsys.readouterr().err) == bool(status)


def test_a_cib_that_pacemaker_s_tools_cannot_edit_is_not_passed_over(cluster):
    inspect = cluster.inspect
    cluster.inspect = lambda *call: inspect(*call) | {"has_pacemaker": False}
    cluster.failing = {("pacemaker-forget", 1)}
    assert main(["node", "remove", "n3"]) == 1
