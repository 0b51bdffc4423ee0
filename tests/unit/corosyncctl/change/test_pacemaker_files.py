"""Pacemaker's key and the other files of a host that joins or leaves. The hosts are scripted, but their files are real."""

import grp
import os
import pwd
import stat

import pytest

from corosyncctl.__main__ import main
from corosyncctl.agent import client
from corosyncctl.cluster.codec import decode, encode
from corosyncctl.commands import agent
from corosyncctl.pacemaker import host_files
from tests.unit.corosyncctl.scripted_cluster import scripted
from tests.unit.corosyncctl.scripted_stack import OLD, Stacks, take_down

pytestmark = pytest.mark.extensive

ADD = "node add n4=192.0.2.4,198.51.100.4"
REMOVE = "node remove n3"
IN_USE = {"exists": True, "nodes": ["n1", "n2", "n3"], "has_resources": True}


@pytest.fixture
def cluster(monkeypatch, tmp_path):
    class Hosts(Stacks):
        outdated = ()
        """The hosts whose own corosyncctl is 3.0.0."""

        def key_of(self, node):
            return tmp_path / str(node) / "pacemaker/authkey"

        def store(self, keys):
            for node, text in keys.items():
                self.key_of(node).parent.mkdir(exist_ok=True)
                self.key_of(node).write_text(text)

        def stored(self):
            return {node: self.key_of(node).read_text() for node in range(1, 5) if self.key_of(node).exists()}

        def enter(self, node):
            monkeypatch.setattr(host_files, "KEY_FILE", self.key_of(node))
            monkeypatch.chdir(tmp_path / str(node))

        def is_old(self, node):
            copies = [host.id for host in self.agents._needing_copy]
            return node in self.outdated and not self.agents.uses_copy and node not in copies

        def inspect(self, node, request):
            self.enter(node)
            state = super().inspect(node, request) | {"pacemaker_files": encode(host_files.read())}
            state["has_pacemaker"] = False
            return {name: value for name, value in state.items() if name != "pacemaker_files" or not self.is_old(node)}

        def serve(self, name, node, request):
            assert not self.is_old(node), "3.0.0 has no such operation"
            self.enter(node)
            operation, run = agent.HANDLERS[name]
            return encode(run("", decode(operation.request, request)))

        def pacemaker_key(self, *call):
            return self.serve("pacemaker-key", *call)

        def pacemaker_key_install(self, *call):
            return self.serve("pacemaker-key-install", *call)

        def pacemaker_key_delete(self, node, request):
            assert node not in self.members
            return self.serve("pacemaker-key-delete", node, request)

        def retire(self, node, request):
            return super().retire(node, request) | {"has_key": False}

    made = scripted(monkeypatch, Hosts)
    made.services[4], made.installed[4], made.version[4] = [], OLD, OLD
    for node in range(1, 5):
        (tmp_path / str(node)).mkdir()

    def ask(agents, *arguments):
        made.agents = agents
        return made.ask(*arguments)

    monkeypatch.setattr(client.Agents, "ask", ask)
    monkeypatch.setattr(host_files, "OTHER_FILES", ("booth/*", "sbd"))
    monkeypatch.setattr(host_files, "_ENVIRONMENT_FILES", ("environment",))
    return made


def run(line):
    return main(line.split())


JOINING = {
    "a host without a key": ({1: "ours", 2: "ours"}, "ours"),
    "a host with the package's key": ({1: "ours", 4: "random"}, "ours"),
    "this node lacks it": ({2: "ours"}, "ours"),
    "this node has the package's key": ({1: "random", 2: "ours", 3: "ours"}, "ours"),
    "the nodes disagree": ({1: "ours", 2: "other"}, "ours"),
    "it was copied by hand": ({1: "ours", 2: "other", 4: "other"}, "other"),
    "the cluster has none": ({4: "random"}, "random"),
}


@pytest.mark.parametrize("outdated", [(), (1, 2, 3, 4)], ids=["current", "3.0.0"])
@pytest.mark.parametrize(("keys", "expected"), JOINING.values(), ids=JOINING)
def test_an_added_node_gets_the_cluster_s_key(cluster, capsys, keys, expected, outdated):
    cluster.outdated = outdated
    cluster.store(keys)
    assert (run(f"{ADD} --dry-run"), cluster.stored()) == (0, keys)
    assert run(ADD) == run(ADD) == 0
    assert cluster.stored() == keys | {4: expected}
    backups = [path.read_text() for path in cluster.key_of(4).parent.glob("*.bak")]
    assert backups == ([] if keys.get(4, expected) == expected else [keys[4]])
    assert cluster.calls.count(("pacemaker-key-install", 4)) == (keys.get(4) != expected)
    assert "Warning" not in capsys.readouterr().out


def test_a_node_that_has_never_run_pacemaker_is_no_source(cluster):
    cluster.store({1: "random", 2: "ours"})
    cluster.cibs = {2: IN_USE}
    assert (run(ADD), cluster.stored()[4]) == (0, "ours")


def test_keys_that_differ_matter_only_with_remote_nodes(cluster, capsys):
    cluster.store({1: "ours", 2: "other"})
    cluster.reported_by_pacemaker = {"remote_nodes": ["worker"]}
    assert run(ADD) == 0
    assert "authkey differs among the nodes, and that of n1 is copied" in capsys.readouterr().out


def test_the_key_keeps_its_owner_and_mode(cluster):
    cluster.store({1: "ours"})
    nobody = pwd.getpwnam("nobody")
    owner = (nobody.pw_uid, nobody.pw_gid) if os.geteuid() == 0 else (os.geteuid(), os.getegid())
    os.chown(cluster.key_of(1), *owner)
    cluster.key_of(1).chmod(0o440)
    umask = os.umask(0o077)
    try:
        assert run(ADD) == 0
    finally:
        os.umask(umask)
    copy = cluster.key_of(4).stat()
    assert (copy.st_uid, copy.st_gid, stat.S_IMODE(copy.st_mode)) == (*owner, 0o440)
    assert stat.S_IMODE(cluster.key_of(4).parent.stat().st_mode) == 0o755


def test_a_host_on_which_pacemaker_is_installed_later_gets_the_key_at_its_first_start(cluster, monkeypatch, capsys):
    cluster.store({1: "ours"})
    cluster.cibs = dict.fromkeys((1, 2, 3), IN_USE)
    with monkeypatch.context() as without_pacemaker:
        without_pacemaker.setattr(grp, "getgrnam", {}.__getitem__)
        assert (run(ADD), cluster.stored()) == (0, {1: "ours"})
    assert "once Pacemaker is installed, corosyncctl start copies it" in capsys.readouterr().out
    cluster.store({4: "random"})
    cluster.pacemaker_nodes.add(4)
    cluster.permanent[4], cluster.transient[4] = {}, {}
    assert (run("start n4"), cluster.stored()) == (0, {1: "ours", 4: "ours"})
    assert cluster.calls.index(("stack-start", 4)) > cluster.calls.index(("pacemaker-key-install", 4))


def test_a_first_start_takes_no_key_from_a_node_that_only_votes(cluster):
    for node in (1, 2, 3):
        take_down(cluster, node)
    cluster.store(keys := {1: "ours", 2: "ours", 3: "random"})
    cluster.reported[3] = {"pacemaker_masked": True}
    assert (run("start --all"), cluster.stored()) == (0, keys)


@pytest.mark.parametrize("line", ["node add n3=192.0.2.3,198.51.100.3", "start n3"])
def test_an_established_node_keeps_its_key(cluster, line):
    keys = {1: "random", 3: "ours"}
    cluster.store(keys)
    cluster.cibs = dict.fromkeys((1, 2, 3), IN_USE)
    take_down(cluster, 3)
    assert (run(line), cluster.stored()) == (0, keys)


def test_a_repeated_addition_leaves_a_member_s_key_alone(cluster):
    cluster.store(keys := {1: "ours", 3: "random"})
    cluster.cibs = dict.fromkeys((1, 2), IN_USE)
    assert (run("node add n3=192.0.2.3,198.51.100.3"), cluster.stored()) == (0, keys)


def test_a_host_that_returns_with_the_last_cib_gets_back_the_key_that_its_removal_deleted(cluster):
    cluster.store({1: "ours"})
    cluster.cibs = {4: IN_USE | {"nodes": ["n1", "n2", "n3", "n4"]}}
    assert (run(ADD), cluster.stored()) == (0, {1: "ours", 4: "ours"})


@pytest.mark.parametrize(("cibs", "expected"), [({2: IN_USE}, "ours"), ({}, "random")], ids=["again", "new"])
def test_setup_spreads_only_the_key_of_a_cib_that_it_keeps(cluster, cibs, expected):
    for node in (1, 2, 3):
        take_down(cluster, node)
    cluster.files, cluster.in_force, cluster.cibs = {}, "", cibs
    cluster.store({2: "ours", 4: "random"})
    assert run("setup " + " ".join(f"n{node}=192.0.2.{node}" for node in range(1, 5))) == 0
    assert cluster.stored()[4] == expected


def test_the_files_that_are_not_copied_are_named(cluster, tmp_path, capsys):
    files = {"1/booth/booth.conf": "a", "1/booth/same": "b", "4/booth/same": "b", "4/booth/own": "c", "1/sbd": "d", "4/sbd": "e"}
    files |= {"1/environment": '#PCMK_authkey_location=sbd\nPCMK_authkey_location="moved"\n', "1/moved": "key"}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    assert run(ADD) == 0
    assert "different on n4, and are left to you: booth/booth.conf, moved, sbd.\n" in capsys.readouterr().out


@pytest.mark.parametrize("outdated", [(), (1, 2, 3)], ids=["current", "3.0.0"])
@pytest.mark.parametrize(("staying", "is_deleted"), [({1: "random", 2: "ours"}, True), ({1: "random"}, False), ({}, False)])
def test_a_removed_host_loses_the_key_if_another_node_has_it(cluster, capsys, staying, is_deleted, outdated):
    cluster.outdated = outdated
    take_down(cluster, 3)
    cluster.store(keys := staying | {3: "ours"})
    assert (run(f"{REMOVE} --dry-run"), cluster.stored()) == (0, keys)
    assert ("authkey would be deleted on n3" in capsys.readouterr().out) == is_deleted
    assert (run(REMOVE), cluster.stored()) == (0, staying if is_deleted else keys)
    assert ("No key is left on it" if is_deleted else "authkey, which no remaining node has") in capsys.readouterr().out


def test_a_rerun_of_an_interrupted_removal_deletes_the_key(cluster):
    take_down(cluster, 3)
    cluster.store({1: "ours", 3: "ours"})
    cluster.failing = {("pacemaker-key-delete", 3)}
    assert run(REMOVE) == 1
    cluster.failing = set()
    assert (run(REMOVE), cluster.stored()) == (0, {1: "ours"})


def test_a_named_instance_has_none_of_the_host_s_files(cluster, monkeypatch):
    cluster.store({1: "ours"})
    cluster.enter(1)
    monkeypatch.setenv("COROSYNC_INSTANCE", "other")
    assert host_files.read() == host_files.PacemakerFiles()
