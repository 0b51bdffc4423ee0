"""The decisions of a cluster change, against scripted agents, and the agent's guarded writes."""

import base64
import hashlib

import pytest

from corosyncctl.__main__ import main
from corosyncctl.change import agent, hosts
from corosyncctl.change.editor import editor
from corosyncctl.change.edits import NODES, addresses_of
from corosyncctl.cluster.snapshot import Link, Node, Snapshot, Votes
from corosyncctl.commands.new_cluster import NewNode, configuration
from corosyncctl.tool import Failed

PATH = "/etc/corosync/corosync.yaml"
FILE = configuration([NewNode(f"n{id}", (f"192.0.2.{id}", f"198.51.100.{id}")) for id in (1, 2, 3)], "test").replace(
    "totem:\n", "totem:\n  config_version: 7\n"
)


class Cluster:
    """Three hosts as their agents would report them. A reload always takes effect."""

    def __init__(self):
        self.files = dict.fromkeys((1, 2, 3), FILE)
        self.members, self.links_up, self.extra, self.failing, self.calls = {1, 2, 3}, {0, 1}, {}, set(), []

    def ask(self, operation, requests, done=None):
        replies = {}
        for host, request in requests.items():
            node = host.id or 1
            self.calls.append((operation, node))
            replies[host] = (
                {"failure": "No route"} if (operation, node) in self.failing else getattr(self, operation)(node, request)
            )
            if done:
                done(host, replies[host])
        return replies

    def inspect(self, node, _request):
        links = tuple(Link(number, "", number in self.links_up) for number in (0, 1))
        nodes = tuple(Node(id, f"n{id}", id in self.members, 1, links, 1, 7) for id in (1, 2, 3))
        view = Snapshot("test", node, len(self.members) > 1, 1, 4, Votes(len(self.members), 2, 3, None, 0, ()), nodes, 1, 0, 0)
        state = {"version": "corosyncd", "daemon": "running", "snapshot": view.as_json(), "node": node, "default_file": PATH}
        state |= {"files": {PATH: self.files[node]}, "key_file": "", "key_digest": None, "proxmox": False}
        return state | {name: [] for name in ("errors", "pending", "needs_restart")} | self.extra

    def check(self, _node, request):
        links = {node["nodeid"]: list(addresses_of(node)) for node in editor(PATH, request["files"][PATH]).sections(NODES)}
        return {"errors": [], "links": links, "votes": dict.fromkeys(links, 1), "consequences": {}}

    def write(self, node, request):
        self.files[node] = base64.b64decode(request["files"][PATH]["data"]).decode()
        return {}

    def reload(self, _node, _request):
        return {}


@pytest.fixture
def cluster(monkeypatch):
    scripted = Cluster()
    monkeypatch.setattr(hosts.Agents, "ask", scripted.ask)
    return scripted


@pytest.mark.parametrize("line", ["link remove 1", "config sync"])
def test_a_rerun_finishes_an_interrupted_change_with_one_version(cluster, capsys, line):
    if line == "config sync":
        cluster.files[1] = FILE.replace("version: 7", "version: 8") + "# New.\n"
    cluster.failing = {("write", 3)}
    assert main(line.split()) == 1
    assert "Rerun the same command" in capsys.readouterr().err
    assert ("reload", 1) not in cluster.calls
    cluster.failing = set()
    assert main(line.split()) == 0
    assert cluster.files[1] == cluster.files[2] == cluster.files[3]
    assert "config_version: 8\n" in cluster.files[3]
    assert cluster.calls.count(("reload", 1)) == 1


@pytest.mark.parametrize(
    ("state", "line", "reason"),
    [
        ({"extra": {"proxmox": True}}, "config sync", "use pvecm"),
        ({"failing": {("inspect", 3)}}, "link remove 1", "failed on n3"),
        ({"failing": {("check", 2)}}, "link remove 1", "failed on n2"),
        ({"links_up": {1}}, "link remove 1", "would have no working link"),
        ({"members": {1, 2}}, "node remove n2", "would lose quorum"),
        ({"members": {1}}, "node remove n3", "has no quorum"),
        ({"failing": {("inspect", 3)}}, "node remove n3", "is running but cannot be reached"),
        ({}, "node remove n1", "is this node"),
        ({}, "node add n4=192.0.2.4", "one address on each"),
        ({}, "node add n3=192.0.2.9,198.51.100.9", "already configured"),
        ({}, "node add n4=192.0.2.4,198.51.100.4 --id 2", "in use"),
        ({}, "link add n1=203.0.113.1", "each of n1, n2 and n3"),
        ({}, "link remove 1 --skip n2", "not a member"),
        (
            {"files": {1: FILE, 2: FILE, 3: FILE.replace("name: test", "name: other")}},
            "link remove 1",
            "differ in totem.cluster_name",
        ),
        ({"files": {1: FILE, 2: FILE, 3: FILE.replace("version: 7", "version: 9\n  join: 60")}}, "config sync", "n3 has a newer"),
        ({"files": {1: FILE.replace("nodeid: 3", "nodeid: 4"), 2: FILE, 3: FILE, 4: FILE}}, "config sync", "n3 is a member but"),
    ],
)
def test_a_refused_change_writes_nothing(cluster, capsys, state, line, reason):
    vars(cluster).update(state)
    assert main(line.split()) == 1
    error = capsys.readouterr().err
    assert reason in error
    assert error.endswith("Nothing was changed.\n")
    assert {operation for operation, _ in cluster.calls} <= {"inspect", "check"}


def test_a_late_write_does_not_overwrite_a_newer_file(tmp_path):
    file = tmp_path / "corosync.yaml"
    file.write_text("old")
    file.chmod(0o640)
    request = {"files": {str(file): {"data": base64.b64encode(b"new").decode(), "previous": hashlib.sha256(b"old").hexdigest()}}}
    for _ in range(2):
        agent._write("", request)
    assert (file.read_text(), file.with_suffix(".yaml.bak").read_text(), file.stat().st_mode & 0o777) == ("new", "old", 0o640)
    file.write_text("newer")
    with pytest.raises(Failed, match="changed by someone else"):
        agent._write("", request)
    assert file.read_text() == "newer"
