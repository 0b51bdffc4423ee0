"""The decisions of a cluster change, against scripted agents, and the agent's guarded writes."""

import base64
import hashlib

import pytest

from coroipc.errors import LibraryError, NotExist
from corosyncctl.__main__ import main
from corosyncctl.agent import lock
from corosyncctl.agent.operations import Upload, Write
from corosyncctl.cluster.prediction import weights
from corosyncctl.commands import agent
from corosyncctl.config_files.file_keys import keys_of
from corosyncctl.host import shutdown
from corosyncctl.tool import Failed
from tests.unit.corosyncctl.scripted_cluster import FILE, PATH, file_of


@pytest.mark.extensive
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


@pytest.mark.extensive
@pytest.mark.parametrize("option", ["--skip", "--assume-down"])
def test_a_rerun_accepts_the_name_of_the_node_that_it_has_removed(cluster, capsys, option):
    cluster.members = {1, 2}
    assert [main(["node", "remove", "n3", option, "n3"]) for _ in range(2)] == [0, 0]
    assert "n3 has already been removed" in capsys.readouterr().out


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("state", "line", "reason"),
    [
        ({"extra": {"proxmox": True}}, "config sync", "use pvecm"),
        ({"failing": {("inspect", 3)}}, "link remove 1", "failed on n3"),
        ({"failing": {("lock", 3)}}, "link remove 1", "add --skip n3"),
        ({}, "node remove nod3", "unknown node nod3; the nodes are n1, n2 and n3"),
        ({}, "link remove 1 --skip nod3", "cannot skip nod3"),
        ({}, "config sync --skip nod3", "cannot skip nod3"),
        ({}, "config sync --assume-down nod3", "cannot skip nod3"),
        ({}, "config sync --assume-down n1", "cannot skip n1"),
        ({}, "link remove 1 --assume-down n3", "n3 is not down"),
        ({"members": {1}}, "link remove 1 --skip n2 --skip n3", "has no quorum of its own"),
        ({"members": {1}, "files": {1: file_of(1)}}, "config sync", "n2 and n3 are powered off, see --assume-down"),
        ({"files": {1: FILE.replace("nodeid: 1", "nodeid: 1\n      quorum_votes: 3"), 2: FILE, 3: FILE}}, "config sync", "split"),
        ({"files": {1: FILE.replace("quorum:", "quorum:\n  two_node: 1"), 2: FILE, 3: FILE}}, "config sync", "could split"),
        ({"files": {1: FILE, 2: FILE, 3: FILE + "# Mine.\n"}}, "config sync", "n3 would lose the comment 'Mine.'"),
        ({"files": {1: FILE, 2: FILE + "uidgid: {uid: 0}\n", 3: FILE}}, "config sync", "n2 would lose uidgid.uid.0"),
        ({"checked": {2: {"addresses": {1: ["192.0.2.1"], 2: ["127.0.1.1"]}}}}, "link remove 1", "127.0.1.1, a loopback"),
        ({"checked": {2: {"addresses": {1: ["::1"], 2: ["127.0.0.2"]}, "network": "b"}}}, "link remove 1", "::1, a loopback"),
        ({"users": {1: {"a": "x"}, 4: {"a": "y"}}}, "node add n4=192.0.2.4,198.51.100.4", "different uidgid.d/a"),
        ({"failing": {("check", 2)}}, "link remove 1", "failed on n2"),
        ({"links_up": {1}}, "link remove 1", "would have no working link"),
        ({"members": {1, 2}}, "node remove n2", "would lose quorum"),
        ({"members": {1}}, "node remove n3", "has no quorum"),
        ({"failing": {("inspect", 3)}}, "node remove n3", "is running but cannot be reached"),
        ({}, "node remove n1", "is this node"),
        ({"cut_off": {3}}, "node add n4=192.0.2.4,198.51.100.4", "n1 and n3 are running but are not in one ring"),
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
    assert cluster.changes() == []


def test_the_lock_covers_the_leaver_and_precedes_the_inspection(cluster):
    assert main(["node", "remove", "n3"]) == 0
    assert cluster.calls[1:3] == [("lock", ["n1", "n2", "n3"]), ("inspect", 1)]


def test_a_command_stops_when_its_lock_is_lost(cluster, monkeypatch, capsys):
    def verify(_lock):
        if cluster.changes():
            raise Failed("the cluster lock was lost on n2")

    monkeypatch.setattr(lock.ClusterLock, "verify", verify)
    assert main(["link", "remove", "1"]) == 1
    assert cluster.changes() == [("write", 1), ("write", 2), ("write", 3)]
    assert "lock was lost on n2.\nThe change is incomplete" in capsys.readouterr().err


@pytest.mark.extensive
def test_a_rerun_of_config_sync_accepts_the_name_of_a_node_that_was_deleted_by_hand(cluster):
    cluster.members, cluster.files = {1, 2}, {1: file_of(1, 2), 2: FILE}
    assert main(["config", "sync", "--assume-down", "n3"]) == 0
    del cluster.previous[1]  # The administrator's edit left no backup.
    assert main(["config", "sync", "--assume-down", "n3"]) == 0


@pytest.mark.extensive
def test_a_lone_survivor_may_repeat_a_finished_recovery(cluster, capsys):
    cluster.members, cluster.files = {1}, {1: file_of(1)}
    line = ["config", "sync", "--assume-down", "n2", "--assume-down", "n3"]
    assert main([*line, "--assume-down", "nod4"]) == 1
    assert "cannot skip nod4" in capsys.readouterr().err
    assert main(line) == 0
    assert "There is nothing to do" not in capsys.readouterr().out
    cluster.calls.clear()
    assert main(line) == 0
    assert ("There is nothing to do" in capsys.readouterr().out, cluster.changes()) == (True, [])


def test_assume_down_recovers_from_the_loss_of_most_nodes(cluster):
    cluster.members, cluster.files = {1}, {1: file_of(1)}
    assert main(["config", "sync", "--assume-down", "n2", "--assume-down", "n3"]) == 0
    assert "n2" not in cluster.in_force


@pytest.mark.parametrize("flags", [[], ["--two-node"]])
def test_two_node_needs_consent(cluster, capsys, flags):
    assert main(["node", "remove", "n3", *flags]) == 0
    assert ("two_node" in cluster.in_force) is bool(flags)
    assert ("two_node is set" if flags else "the loss of either costs quorum") in capsys.readouterr().out


def test_only_the_last_node_gets_two_node_while_its_partner_stops(cluster):
    cluster.form(1, 2)
    assert main(["node", "remove", "n2"]) == 0
    assert cluster.changes() == [("stand-alone", 1), ("retire", 2), ("write", 1), ("reload", 1)]


@pytest.mark.extensive
@pytest.mark.parametrize("interrupted", [False, True])
def test_a_second_node_gets_its_vote_once_it_has_joined(cluster, interrupted):
    cluster.form(1)
    line = ["node", "add", "n2=192.0.2.2,198.51.100.2"]
    if interrupted:
        cluster.failing = {("start", 2)}
        assert main(line) == 1
        assert weights(keys_of({PATH: cluster.in_force})) == {1: 1, 2: 0}
        cluster.failing = set()
    assert main(line) == 0
    assert cluster.changes()[-3:] == [("start", 2), ("write", 1), ("reload", 1)]
    assert keys_of({PATH: cluster.in_force}) == keys_of({PATH: cluster.files[2]}) == keys_of({PATH: file_of(1, 2)})


@pytest.mark.extensive
def test_a_joiner_gets_its_files_last_with_uidgid_d(cluster):
    cluster.users = {1: {"backup": "uidgid: {uid: 0}\n"}}
    assert main(["node", "add", "n4=192.0.2.4,198.51.100.4"]) == 0
    assert cluster.changes()[-3:] == [("reload", 1), ("write", 4), ("start", 4)]
    assert cluster.written[4]["/etc/corosync/uidgid.d/backup"] == b"uidgid: {uid: 0}\n"


@pytest.mark.extensive
@pytest.mark.parametrize("failing", [("write", 1), ("write", 2), ("reload", 1), None])
def test_a_rerun_finishes_a_removal(cluster, failing):
    cluster.failing = {failing}
    assert main(["node", "remove", "n3"]) == bool(failing)
    cluster.failing = set()
    assert main(["node", "remove", "n3"]) == 0
    assert cluster.files[1] == cluster.files[2] == cluster.in_force
    assert "n3" not in cluster.in_force


def test_every_distinct_diff_and_warning_is_shown(cluster, capsys):
    cluster.files |= {1: FILE.replace("token: 3650", "token: 2600"), 3: FILE + "# Mine.\n"}
    cluster.checked = {2: {"warnings": ["odd"]}}
    assert main(["config", "sync", "--force", "--dry-run"]) == 0
    output = capsys.readouterr().out
    assert (output.count("+  token: 2600"), output.count("-# Mine."), output.count("Warning: odd (on n2)")) == (2, 1, 1)


@pytest.mark.extensive
def test_a_comment_that_was_deleted_on_this_node_needs_no_force(cluster):
    cluster.files |= dict.fromkeys((2, 3), FILE + "# Obsolete.\n")
    cluster.failing = {("write", 3)}
    assert main(["config", "sync"]) == 1
    cluster.failing = set()
    assert main(["config", "sync"]) == 0
    assert cluster.files[3] == FILE


def test_a_node_that_has_missed_changes_needs_no_force(cluster):
    cluster.members, cluster.files[3] = {1, 2}, file_of(1, 2, 3, 4, 5).replace("version: 7", "version: 5")
    assert main(["config", "sync"]) == 0
    assert cluster.files[3] == FILE


@pytest.mark.extensive
def test_setup_reuses_only_its_own_key(cluster, capsys):
    cluster.files, cluster.members, cluster.in_force, cluster.keys = {}, set(), "", {2: b"foreign"}
    line = ["setup", "--name", "test", "n1=192.0.2.1", "n2=192.0.2.2"]
    assert main(line) == 1
    assert "n2 already has a different /key; add --force" in capsys.readouterr().err
    cluster.failing = {("write", 2)}
    assert main([*line, "--force"]) == 1
    first, cluster.failing = cluster.keys[1], set()
    assert main([*line, "--force"]) == 0
    assert cluster.keys[1] == cluster.keys[2] == first != b"foreign"
    assert "two_node" not in cluster.in_force


@pytest.mark.extensive
@pytest.mark.parametrize(("option", "token"), [("", 3650), ("--timers fast", 1800), ("--timers cloud", 30000)])
def test_a_rerun_of_setup_keeps_the_timers(cluster, capsys, option, token):
    cluster.files, cluster.members, cluster.in_force, cluster.keys = {}, set(), "", {}
    line = ["setup", "--name", "test", "n1=192.0.2.1", "n2=192.0.2.2"]
    for options in (option.split(), []):
        assert main([*line, *options]) == 0
        assert f"token: {token}\n" in cluster.files[2]
        assert f"Timers: {option.removeprefix('--timers ') or 'standard'}" in capsys.readouterr().out
    assert main([*line, "--timers", "standard" if option else "fast"]) == 1


def test_stopping_waits_through_a_handshake_that_the_exit_cuts_short(monkeypatch):
    errors = [LibraryError("gone"), NotExist("cut short"), LibraryError("gone")]

    def connect():
        raise errors.pop(0)

    monkeypatch.setattr(shutdown, "Cfg", connect)
    monkeypatch.setattr(shutdown, "Cmap", connect)
    monkeypatch.setenv("COROSYNC_INSTANCE", "test")
    shutdown.shut_down_and_wait(ask_clients=True)
    assert errors == []


def test_a_late_write_does_not_overwrite_a_newer_file(tmp_path):
    file = tmp_path / "corosync.yaml"
    file.write_text("old")
    file.chmod(0o640)
    request = Write({str(file): Upload(base64.b64encode(b"new").decode(), hashlib.sha256(b"old").hexdigest())})
    for _ in range(2):
        agent._write("", request)
    assert (file.read_text(), file.with_suffix(".yaml.bak").read_text(), file.stat().st_mode & 0o777) == ("new", "old", 0o640)
    file.write_text("newer")
    with pytest.raises(Failed, match="changed by someone else"):
        agent._write("", request)
    assert file.read_text() == "newer"


@pytest.mark.parametrize(
    ("dependents", "line", "reason"),
    [
        ({"dlm": {"lockspaces": ["gfs"]}}, "node remove n2", "n2 uses the DLM lockspace"),
        ({"dlm": {}}, "link remove 0", "DLM on n1 uses the addresses of link 0"),
        ({"sbd": {"timeout": 15}}, "node remove n2", "sbd would reset n1"),
    ],
)
def test_a_change_respects_what_depends_on_the_daemon(cluster, capsys, dependents, line, reason):
    cluster.form(1, 2)
    cluster.extra = {"dependents": dependents}
    assert main(line.split()) == 1
    assert (reason in capsys.readouterr().err, cluster.changes()) == (True, [])


def test_ending_encryption_is_pointed_out(cluster, capsys):
    assert main(["config", "set", "totem.crypto_cipher=none", "totem.crypto_hash=none", "--dry-run"]) == 0
    assert "Warning: this ends encryption and authentication" in capsys.readouterr().out


@pytest.mark.parametrize(("corosyncd", "model", "status"), [(False, "zstd", 1), (False, "zlib", 0), (True, "zstd", 0)])
def test_a_running_corosync_is_not_switched_to_zstd(cluster, corosyncd, model, status):
    view = cluster.view
    cluster.view = lambda node, voting: view(node, voting)._replace(corosyncd=corosyncd or node != 3)
    assert main(["config", "set", f"totem.knet_compression_model={model}"]) == status
