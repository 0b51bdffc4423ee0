"""A reinstalled host is no witness, and its file is never distributed. Node 2 is the survivor, since the example has id 1."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from corosyncctl.agent.state import State
from corosyncctl.change.refusals import refuse_example, refuse_unconfigured
from corosyncctl.cluster.snapshot import ObservedLink
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.collect import unconfigured
from corosyncctl.diagnose.collect.remote import with_states
from corosyncctl.pacemaker import stored_cib
from corosyncctl.ssh import Ssh, TargetHost
from corosyncctl.tool import Failed
from corosyncd.config import source
from tests.support.documented_commands import ROOT
from tests.support.observations import case, changed, view
from tests.support.packaged_example import EXAMPLE

OURS = (ROOT / "etc/corosync.yaml.example").read_text()
CLUSTER = "totem: {cluster_name: test}\nnodelist:\n  node:\n" + "".join(
    f"    - {{name: n{number}, nodeid: {number}, ring0_addr: 10.0.0.{number}}}\n" for number in (1, 2)
)
SURVIVOR = view(2, (2,), node=2, quorate=True)
ON_EXAMPLE = changed(view(1, (1,), cluster="debian"), 1, links=(ObservedLink(0, "127.0.0.1", True),))
FIRST, SECOND = TargetHost("n1", 1), TargetHost("n2", 2)


def state(files, snapshot=None, **more):
    daemon, node = ("running", snapshot.node) if snapshot else ("stopped", None)
    return State("Corosync 3.1.7", daemon, snapshot, node, files, "", [], [], [], "", None, False, **more)


OWN = state({"c.yaml": CLUSTER}, SURVIVOR)
REINSTALLED = {
    "no file": state({}),
    "stopped example": state({"c.conf": EXAMPLE}, has_only_example=True),
    "running example": state({"c.conf": EXAMPLE}, ON_EXAMPLE, has_only_example=True),
    "diverted example": state({}, ON_EXAMPLE),
    "example with the cluster's name": state({"c.conf": EXAMPLE.replace("debian", "test")}, ON_EXAMPLE._replace(cluster="test")),
    "our example": state({"c.yaml": OURS}),
}


def diagnosed(first, ssh=None):
    return diagnose(with_states(replace(case(SURVIVOR), here=2), {FIRST: first, SECOND: OWN}, ssh)).findings


@pytest.mark.parametrize("host", REINSTALLED.values(), ids=REINSTALLED)
def test_one_finding_and_the_commands_name_node_add(host):
    (found,) = diagnosed(host)
    command = "corosyncctl node add n1=10.0.0.1" + " --force" * (bool(host.files) and not host.has_only_example)
    assert (found.id, found.nodes, found.next_step.endswith(command)) == ("node-unconfigured", (1,), True)
    assert ("systemctl stop" in found.next_step) == bool(host.snapshot)
    with pytest.raises(Failed, match=command):
        refuse_unconfigured({FIRST: host, SECOND._replace(local=True): OWN}, [FIRST])


@pytest.mark.parametrize(
    "other",
    [view(2, (1,), quorate=True), view(1, (1,)), view(2, (1,), quorate=True, cluster="renamed")],
    ids=["same file", "has removed its peer", "renamed"],
)
def test_a_real_split_brain_is_reported_whatever_the_file_is(other):
    assert diagnosed(state({"c.conf": EXAMPLE}, other))[0].id == "split-brain"


def test_a_daemon_that_still_runs_on_the_example_needs_only_a_restart():
    (found,) = diagnosed(state({"c.yaml": CLUSTER}, ON_EXAMPLE))
    assert (found.id, found.nodes, "restart its daemon" in found.next_step) == ("settings-mismatch", (1,), True)


@pytest.mark.parametrize("example", ["stopped example", "example with the cluster's name", "our example"])
def test_an_example_is_not_distributed(example):
    with pytest.raises(Failed, match="node add"):
        refuse_example({FIRST._replace(local=True): REINSTALLED[example], SECOND: OWN})
    refuse_example({FIRST: REINSTALLED[example], SECOND._replace(local=True): OWN})


def test_a_cluster_that_has_kept_our_example_is_an_ordinary_one():
    states = {FIRST._replace(local=True): state({"c.yaml": OURS}), SECOND: state({"c.yaml": OURS})}
    refuse_example(states)
    assert states[SECOND].unconfigured(states[SECOND].outline) is None


@pytest.fixture
def default_files(tmp_path, monkeypatch):
    files = (tmp_path / "corosync.yaml", tmp_path / "corosync.conf")
    monkeypatch.setattr(source, "DEFAULT_FILES", tuple(map(str, files)))
    monkeypatch.setattr(source, "specified", lambda path: path)
    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    return files


class LocalSsh(Ssh):
    def run(self, commands):
        replies = super().run({host._replace(local=True): words for host, words in commands.items()})
        return dict(zip(commands, replies.values(), strict=True))


@pytest.mark.parametrize(("index", "text", "found"), [(0, None, True), (1, EXAMPLE, True), (0, CLUSTER, False)])
def test_a_host_without_corosyncctl_is_recognised_by_its_file(default_files, index, text, found):
    if text:
        default_files[index].write_text(text)
    (finding,) = diagnosed("corosyncctl is not installed there", LocalSsh())
    assert (finding.id == "node-unconfigured", "install corosyncd" in finding.next_step) == (found, found)


@pytest.mark.parametrize(("text", "found"), [(None, True), (OURS, True), (CLUSTER, False)])
def test_the_host_recognises_itself_unless_a_file_was_named(default_files, monkeypatch, text, found):
    monkeypatch.setattr(unconfigured, "interface_addresses", lambda: ["10.0.0.1"])
    if text:
        default_files[0].write_text(text)
    assert bool(unconfigured.this_host("", None)) == found
    assert unconfigured.this_host("other.yaml", None) is None


@pytest.mark.parametrize(
    ("nodes", "resources", "in_use"), [(1, 1, True), (1, 0, False), (2, 1, False)], ids=["in use", "new", "overwritten file"]
)
def test_an_example_that_runs_resources_is_a_cluster_of_one(default_files, tmp_path, monkeypatch, nodes, resources, in_use):
    default_files[1].write_text(EXAMPLE)
    sections = f"<nodes>{'<node/>' * nodes}</nodes><resources>{'<primitive/>' * resources}</resources>"
    (tmp_path / "cib.xml").write_text(f"<cib><configuration>{sections}</configuration></cib>")
    monkeypatch.setattr(stored_cib, "FILE", tmp_path / "cib.xml")
    monkeypatch.setattr(stored_cib, "has_pacemaker_cluster", lambda: True)
    monkeypatch.setattr(unconfigured, "is_packaged_example", lambda _: True)
    assert (unconfigured.this_host("", None) is None) == in_use
    with nullcontext() if in_use else pytest.raises(Failed, match="node add"):
        refuse_example({FIRST._replace(local=True): REINSTALLED["stopped example"]})
