"""What a bundle records about the differences between nodes, and that other releases can read it."""

import json
import tarfile
from dataclasses import fields, replace

import pytest

from corosyncctl.agent.state import State
from corosyncctl.diagnose import bundle, privacy
from corosyncctl.diagnose.collect import stored_survey
from corosyncctl.diagnose.collect.remote import with_states
from corosyncctl.diagnose.model.observations import Files, Observations
from corosyncctl.pacemaker.workload import Outage, Workload
from corosyncctl.ssh import TargetHost
from tests.support.checkout import ROOT
from tests.support.observations import case, ids, pings, view
from tests.unit.corosyncctl.diagnose.bundles import write_report
from tests.unit.corosyncctl.scripted_cluster import file_of

OF_2_0_0 = ROOT / "tests/data/stored/bundle-2.0.0.tar.gz"


def members(path):
    with tarfile.open(path) as archive:
        return {each.name.removeprefix("corosync-report/"): archive.extractfile(each).read().decode() for each in archive}


def test_everything_that_the_nodes_reply_is_restored():
    def state(node, daemon, snapshot=None, text=None, **more):
        files = {"corosync.yaml": file_of(1, 2, 3) if text is None else text} if text != "" else {}
        return State("corosyncd", daemon, snapshot, node, files, "", [], [], [], "", None, False, boot="b", uptime=5.0, **more)

    down = Workload(outages=[Outage("db", faults=["n3 is offline"])], stopped=["db"], unclean=[])
    states = {
        2: state(
            2, "running", view(6, (1, 2), node=2, quorate=True), workload=down, restart_unfinished=True, pacemaker_stopped=True
        ),
        3: state(3, "hung"),
        4: replace(state(None, "stopped"), errors=["a typo"]),
        5: state(None, "stopped", text=""),
        6: state(1, "running", view(2, (1, 2), cluster="other")),
    }
    own = case(view(6, (1, 2)))
    live = with_states(own, {TargetHost(f"n{node}", node): each for node, each in states.items()})
    stored = stored_survey.restored(own, stored_survey.stored(live, live.files))
    changed = [each.name for each in fields(Observations) if getattr(live, each.name) != getattr(own, each.name)]
    assert len(changed) == 13
    assert [name for name in changed if not getattr(stored, name)] == []
    assert stored_survey.stored(stored, {}).count("n3 is offline") == 2  # It is also that node's own reading.
    assert (stored.stopped, stored.hung, stored.unconfigured, stored.views) == (live.stopped, {3}, live.unconfigured, live.views)


@pytest.mark.parametrize("name", ["totem.key", "quorum.device.heuristics.exec_db", "totem.password", "key_digest", "name"])
def test_a_bundle_shows_which_secrets_are_equal_and_does_not_depend_on_them(name):
    def files(secret):
        if name == "key_digest":
            return Files(settings={}, key_digest=secret)
        return Files(settings={f"quorum.exec_db /bin/db -p{secret}": "x"} if name == "name" else {name: f"/bin/db -p{secret}"})

    def stored(*secrets):
        return stored_survey.stored(case(view()), privacy.comparable(dict(enumerate(map(files, secrets), 1))))

    assert stored("a", "b", "a") == stored("z", "c", "z")
    assert ids(stored_survey.restored(case(view()), stored("a", "b", "a"))) == ["config-differs"]
    assert ids(stored_survey.restored(case(view()), stored("a", "a", "a"))) == []


def test_a_bundle_of_one_node_does_not_claim_that_the_others_were_asked(tmp_path, monkeypatch):
    assert not bundle.read_bundle(write_report(case(view(members=(1, 2))), tmp_path, monkeypatch, "")).asked


def test_a_bundle_without_a_survey_compares_its_copies_of_the_files(tmp_path, monkeypatch):
    live = case(view(members=(1, 2)), views={3: view(members=(3,), node=3)}, network=pings(2, 3))
    old = members(write_report(live, tmp_path, monkeypatch))
    del old[stored_survey.FILE]
    for node, port in {1: 5405, 3: 5415}.items():
        old[f"node-{node}/observed.json"] = json.dumps(
            json.loads(old[f"node-{node}/observed.json"]) | {"files": Files()._asdict()}
        )
        old[f"node-{node}/corosync.conf"] = f"totem {{\n  interface {{\n    linknumber: 0\n    mcastport: {port}\n  }}\n}}\n"
    bundle.write_bundle(str(tmp_path / "old"), old)
    assert ids(bundle.read_bundle(str(tmp_path / "old"))) == ["settings-mismatch"]


def test_a_new_bundle_keeps_the_layout_that_2_0_0_reads(tmp_path, monkeypatch):
    """That release takes the network and each peer as lists of fixed length, and every other observed.json for a node's."""
    new, old = members(write_report(case(view(), network=pings(2)), tmp_path, monkeypatch)), members(OF_2_0_0)
    ours, theirs = (json.loads(each[f"node-{json.loads(each['manifest.json'])['node']}/observed.json"]) for each in (new, old))
    assert theirs.keys() <= ours.keys()
    assert theirs["files"].keys() <= Files()._asdict().keys()
    assert [len(ours["network"]), len(ours["network"][0][0])] == [len(theirs["network"]), len(theirs["network"][0][0])]
    assert sorted(name for name in new if "/" not in name) == ["manifest.json", "survey.json"]
