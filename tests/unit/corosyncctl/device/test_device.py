"""The decisions of ``device add`` and ``device remove``, and of ``node`` with a device, against scripted hosts."""

import re

import pytest

from corosyncctl.agent import client
from corosyncctl.config_files import edits
from corosyncctl.config_files.editor import editor
from corosyncctl.config_files.file_keys import keys_of
from corosyncctl.device import settings
from corosyncctl.device.server import Server, ServerState
from corosyncctl.ssh import Reply, TargetHost
from corosyncctl.tool import Failed
from tests.unit.corosyncctl.layouts import FILES, layouts
from tests.unit.corosyncctl.scripted_cluster import PATH
from tests.unit.corosyncctl.scripted_device import ADD, SECRET, installed, node_add, run


@pytest.fixture
def cluster(monkeypatch):
    return installed(monkeypatch)


def quorum_of(text, name=PATH):
    return {key.removeprefix("quorum."): value for key, value in edits.settings_of(name, text).items() if "quorum." in key}


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("nodes", "option", "algorithm"),
    [(2, "", "ffsplit"), (4, "", "ffsplit"), (3, "--algorithm ffsplit", "ffsplit"), (4, "--algorithm lms", "lms")],
)
def test_every_node_gets_one_certificate_and_the_right_algorithm(cluster, capsys, nodes, option, algorithm):
    cluster.form(*range(1, nodes + 1), two_node=nodes == 2)
    assert run(f"{ADD} {option}") == 0
    assert (cluster.running, cluster.signed) == (dict.fromkeys(cluster.members, algorithm), 1)
    assert "two_node" not in quorum_of(cluster.in_force)
    assert SECRET not in "".join(capsys.readouterr())


@pytest.mark.extensive
def test_repeating_the_command_does_not_interrupt_the_device(cluster):
    assert run(ADD) == 0
    cluster.calls.clear()
    assert run(ADD) == 0
    assert not {operation for operation, _ in cluster.calls} & {"device-stop", "write", "device-request"}


@pytest.mark.extensive
@pytest.mark.parametrize("failing", ["device-stop", "device-import", "write", "device-start"])
@pytest.mark.parametrize(
    ("nodes", "line", "algorithm"),
    [
        (2, ADD, "ffsplit"),
        (2, node_add(3), "ffsplit"),
        (4, f"{node_add(5)} --algorithm lms", "lms"),
        (3, "node remove n3", "ffsplit"),
    ],
)
def test_a_rerun_finishes_the_job(cluster, failing, nodes, line, algorithm):
    cluster.form(*range(1, nodes + 1))
    assert line == ADD or run(f"{ADD} --algorithm ffsplit") == 0
    ask, failed = cluster.ask, []

    def fail_once(_agents, operation, requests, done=None):
        is_due = operation == failing and (failing != "write" or not cluster.running) and any(each.id > 1 for each in requests)
        cluster.failing = {(operation, max(each.id for each in requests))} if is_due and not failed else set()
        failed.extend(cluster.failing)
        return ask(operation, requests, done)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(client.Agents, "ask", fail_once)
        assert run(line) == len(failed)
        assert run(line) == 0
    assert cluster.running == dict.fromkeys(cluster.members, algorithm)
    assert (cluster.certified, cluster.signed) == (cluster.members, 1)
    assert set(cluster.files.values()) == {cluster.in_force}


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("nodes", "algorithm", "line", "advice"),
    [
        (2, "ffsplit", node_add(3), "corosyncctl device remove"),
        (4, "ffsplit", "node remove n4", "corosyncctl device remove"),
        (3, "ffsplit", ADD, "corosyncctl device remove"),
        (3, "ffsplit", node_add(4), None),
        (3, "ffsplit", "node remove n3", None),
        (3, "lms", ADD, "corosyncctl device remove"),
        (3, "lms", node_add(4), "corosyncctl device add 203.0.113.9 --algorithm ffsplit"),
        (3, "lms", "node remove n3", "corosyncctl device add 203.0.113.9 --algorithm ffsplit"),
        (4, "lms", ADD, "corosyncctl device add 203.0.113.9 --algorithm ffsplit"),
    ],
)
def test_no_command_changes_the_algorithm_unasked(cluster, capsys, nodes, algorithm, line, advice):
    cluster.form(*range(1, nodes + 1))
    assert run(f"{ADD} --algorithm {algorithm}") == 0
    cluster.calls.clear()
    for option in ("--dry-run", ""):
        capsys.readouterr()
        assert run(f"{line} {option}") == 0
        assert re.findall(r"corosyncctl device .*", capsys.readouterr().out) == ([advice] if advice else [])
    assert cluster.running == dict.fromkeys(cluster.members, algorithm)
    assert ("device-stop", 1) not in cluster.calls


@pytest.mark.extensive
def test_a_heuristic_that_could_not_follow_the_nodes_is_mentioned(cluster, capsys):
    assert run(ADD) == 0
    cluster.reported = {node: {"unreachable_because": "timed out"} for node in (1, 2, 3)}
    assert run(node_add(3)) == 0
    assert "not adapted to the new nodelist, since its server is unreachable" in capsys.readouterr().out


@pytest.mark.extensive
def test_the_algorithm_stays_while_a_node_is_down(cluster, capsys):
    cluster.form(1, 2, 3, 4, 5)
    assert run(f"{ADD} --algorithm lms") == 0
    cluster.members.remove(4)
    assert run("node remove n5 --skip n4 --algorithm ffsplit") == 0
    assert cluster.running[1] == "lms"
    assert "keeps lms, since some nodes are left out" in capsys.readouterr().out


@pytest.mark.extensive
@pytest.mark.parametrize("option", ["--skip n2", ""])
def test_node_with_device_access_is_not_removed(cluster, capsys, option):
    assert run(ADD) == 0
    cluster.members, cluster.failing, cluster.calls = {1}, {("lock", 2)}, []
    assert run(f"node remove n2 {option}") == 1
    assert "does not vote while the nodelists differ" in capsys.readouterr().err
    assert cluster.changes() == []
    assert run("node remove n2 --assume-down n2") == 0


@pytest.mark.extensive
@pytest.mark.parametrize("option", ["--skip n4", ""])
def test_the_algorithm_stays_while_the_removed_node_may_be_running(cluster, capsys, option):
    cluster.form(1, 2, 3, 4)
    cluster.in_force = cluster.in_force.replace("quorum:", "quorum:\n  expected_votes: 4")
    cluster.files = dict.fromkeys(cluster.files, cluster.in_force)
    assert run(ADD) == 0
    cluster.members, cluster.failing, cluster.calls = {1, 2, 3}, {("lock", 4), ("inspect", 4)}, []
    capsys.readouterr()
    for _ in range(2):
        assert run(f"node remove n4 {option} --algorithm lms") == 0
        output = capsys.readouterr().out
        assert "keeps ffsplit" in output
        assert "does not vote while n4 runs with the old nodelist" in output
        assert "has the quorum device's vote" not in output
    assert ("device-stop", 1) not in cluster.calls


@pytest.mark.extensive
def test_connected_skipped_node_blocks_algorithm_change(cluster, capsys):
    cluster.form(1, 2, 3, 4)
    assert run(ADD) == 0
    cluster.members, cluster.calls = {1, 2, 3}, []
    cluster.server = cluster.server._replace(clients=frozenset((1, 2, 3, 4)))
    assert run(f"{ADD} --algorithm lms --assume-down n4") == 1
    assert ("n4 is still connected" in capsys.readouterr().err, cluster.changes()) == (True, [])
    assert run(f"{ADD} --skip n4") == 0


@pytest.mark.extensive
@pytest.mark.parametrize("line", [ADD, "device remove", node_add(3), "node remove n2"])
def test_a_dry_run_changes_nothing(cluster, line):
    assert line == ADD or run(ADD) == 0
    cluster.calls.clear()
    assert run(f"{line} --dry-run") == 0
    assert cluster.changes() == []


@pytest.mark.parametrize(
    ("state", "line", "reason"),
    [
        ({"reported": {2: {"missing": ["pk12util"]}}}, ADD, "n2 lacks pk12util; install the package corosync-qdevice"),
        ({"reported": {2: {"unreachable_because": "timed out"}}}, ADD, "n2 cannot reach 203.0.113.9 on TCP port 5403"),
        ({"server": ServerState("ca", 5403, frozenset([1]), True)}, ADD, "already serves another cluster named 'test'"),
        ({"extra": {"needs_restart": ["totem.cluster_name"]}}, ADD, "cluster_name is not yet in force on n1 and n2"),
        ({}, "device add n2", "is the node n2"),
        ({}, "device add q=198.51.100.1", "is the node n1"),
        ({"quorum": "last_man_standing: true"}, ADD, "cannot be combined with last_man_standing"),
        ({"quorum": "device: {model: net, net: {host: other}}"}, ADD, "run corosyncctl device add q=other."),
        ({"quorum": "device: {model: disk}"}, ADD, "a quorum device of the model disk; run corosyncctl device remove"),
        ({"nodes": (1,)}, ADD, "at least two nodes"),
        ({"nodes": (1, 2, 3), "members": {1, 2}}, f"{ADD} --algorithm lms", "would lose quorum"),
        ({"nodes": (1, 2, 3)}, ADD, "3 nodes cannot split evenly"),
        ({"nodes": (1, 2, 3, 4, 5)}, f"{ADD} --dry-run", "choose --algorithm"),
    ],
)
def test_a_refused_device_changes_nothing(cluster, capsys, state, line, reason):
    cluster.form(*state.get("nodes", (1, 2)))
    cluster.files = {
        node: text.replace("quorum:", f"quorum:\n  {state.get('quorum', '')}") for node, text in cluster.files.items()
    }
    vars(cluster).update(state)
    assert run(line) == 1
    assert reason in capsys.readouterr().err
    assert cluster.changes() == []


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("state", "reason"),
    [
        ({"reported": {3: {"missing": ["corosync-qdevice"]}}}, "n3 lacks corosync-qdevice"),
        ({"extra": {"needs_restart": ["totem.cluster_name"]}}, "cluster_name is not yet in force"),
    ],
)
def test_a_node_that_could_not_use_the_device_is_not_added(cluster, capsys, state, reason):
    assert run(ADD) == 0
    vars(cluster).update(state, calls=[])
    assert run(node_add(3)) == 1
    assert (reason in capsys.readouterr().err, cluster.changes()) == (True, [])


@pytest.mark.extensive
@pytest.mark.parametrize("option", ["", "--two-node"])
def test_removal_turns_two_node_on_only_with_consent(cluster, option):
    assert run(ADD) == run(f"device remove {option}") == 0
    assert quorum_of(cluster.in_force) == {"provider": "corosync_votequorum"} | ({"two_node": "1"} if option else {})
    assert (cluster.running, cluster.certified) == ({}, set())


@pytest.mark.extensive
def test_a_device_that_quorum_depends_on_stops_after_the_reload(cluster):
    assert run(ADD) == 0
    cluster.members.remove(2)
    cluster.calls.clear()
    assert run("device remove --assume-down n2") == 1
    assert run("device remove --assume-down n2 --two-node") == 0
    assert cluster.calls.index(("reload", 1)) < cluster.calls.index(("device-stop", 1))


@layouts
def test_adding_and_removing_the_device_restores_the_settings(name):
    file = editor(name, FILES[name])
    settings.add(file, "fd00::9", 5404, "ffsplit")
    net = {"host": "fd00::9", "port": "5404", "tls": "required", "algorithm": "ffsplit"}
    assert (file.sections(edits.DEVICE), file.sections(edits.NET)) == ([{"model": "net", "votes": "1"}], [net])
    settings.remove(file, two_node=True)
    assert keys_of({name: file.text}) == keys_of({name: FILES[name]})


def test_explicit_votes_follow_the_device_and_the_nodes():
    file = editor("a.conf", FILES["a.conf"].replace("two_node: 1", "expected_votes: 2"))
    steps = [
        (lambda: settings.add(file, "q", 5403, "ffsplit"), ("3", "1")),
        (lambda: edits.add_node(file, "c", 3, {0: "10.0.0.3"}), ("4", "1")),
        (lambda: settings.retune(file, "lms"), ("5", "2")),
        (lambda: edits.remove_node(file, "c"), ("3", "1")),
        (lambda: settings.remove(file, two_node=False), ("2", None)),
    ]
    for step, votes in steps:
        for _ in range(2):
            step()
            assert (file.get(edits.QUORUM, "expected_votes"), file.get(edits.DEVICE, "votes")) == votes


@pytest.mark.parametrize("tls", ["Supported", "Unsupported"])
def test_a_server_that_does_not_verify_clients_is_refused(tls):
    class Ssh:
        def run(self, commands, *_):
            return dict.fromkeys(commands, Reply(f"QNetd address:\t\t\t*:5403\nTLS:\t\t\t\t{tls}\n", ""))

    with pytest.raises(Failed, match="does not use TLS with client certificates"):
        Server(Ssh(), TargetHost("q"), "test").inspect()


def set_timers(cluster, totem, device=""):
    text = re.sub(r"(?m)^  token\w*: .*\n", "", cluster.in_force).replace("totem:", f"totem:\n  {totem}")
    cluster.in_force = text.replace("quorum:", f"quorum:\n  device:\n    {device}") if device else text
    cluster.files = dict.fromkeys(cluster.files, cluster.in_force)


@pytest.mark.extensive
@pytest.mark.parametrize("token", [1800, 3650, 30000])
@pytest.mark.parametrize(("device", "timeouts"), [("", {}), ("timeout: 10700", {"device.timeout": "10700"})])
def test_the_device_keeps_its_default_or_configured_timeouts(cluster, capsys, token, device, timeouts):
    set_timers(cluster, f"token: {token}", device)
    assert run(ADD) == run(ADD) == 0
    assert {key: value for key, value in quorum_of(cluster.in_force).items() if "timeout" in key} == timeouts
    assert "Warning" not in capsys.readouterr().out


@pytest.mark.extensive
def test_a_dry_run_shows_the_votes_after_the_algorithm_has_changed(cluster, capsys):
    assert (run("device add arbiter"), run(f"{node_add(3)} --algorithm lms --dry-run")) == (0, 0)
    output = capsys.readouterr().out
    assert "Now:        2 nodes and a quorum device with 1 vote; 2 of 3 votes needed" in output
    assert "Afterwards: 3 nodes and a quorum device with 2 votes; 3 of 5 votes needed" in output
