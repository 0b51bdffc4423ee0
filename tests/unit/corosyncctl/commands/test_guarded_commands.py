"""No command changes a cluster without asking the guard."""

import json
import re

import pytest

from corosyncctl.__main__ import main
from corosyncctl.commands import dry_run, local_guard
from corosyncctl.commands.arguments import parser
from corosyncctl.config_files.file_keys import all_keys_of
from corosyncctl.device.server import Server
from corosyncctl.guard import proxmox
from corosyncctl.guard.facts import Dependents, Pacemaker, PacemakerNode
from corosyncctl.tool import Failed
from tests.unit.corosyncctl.command_tree import commands
from tests.unit.corosyncctl.scripted_cluster import FILE, PATH, Cluster, file_of, scripted
from tests.unit.corosyncctl.scripted_device import DeviceCluster
from tests.unit.corosyncctl.scripted_stack import Stacks

READ_ONLY = "status,groups,events,explain,doctor,report,metrics,serve,wait,quarantine,map list,map get,map watch"
LOCAL_FILES = "config new,config check,config show,config convert,config diff,key generate,install,reopen-logs"
UNGUARDED = {
    *READ_ONLY.split(","),
    *LOCAL_FILES.split(","),
    "agent",  # It carries out the steps of a command that has asked.
    "quarantine release",  # It only lets a node rejoin, as Corosync always does.
}
OVER_SSH = {
    "setup": (Cluster, "n8=192.0.2.8 --force"),
    "node add": (Cluster, "n4=192.0.2.4,198.51.100.4"),
    "node remove": (Cluster, "n3"),
    "node set": (Stacks, "n2=192.0.2.22,198.51.100.22"),
    "link add": (Cluster, "n1=203.0.113.1 n2=203.0.113.2 n3=203.0.113.3"),
    "link remove": (Cluster, "1"),
    "device add": (DeviceCluster, "arbiter"),
    "device remove": (DeviceCluster, ""),
    "config set": (Cluster, "totem.token=4000"),
    "config sync": (Cluster, ""),
    "start": (Stacks, "--all"),
    "stop": (Stacks, "--all"),
    "restart": (Stacks, "--all --maintenance"),
}
LOCAL = {
    "reload": "",
    "leave": "",
    "expel": "n2",
    "quorum": "expect 3",
    "map set": "quorum.expected_votes 3 --type u32",
    "map delete": "quorum.two_node",
    "key rotate": "--ssh",
}


def test_every_command_is_classified():
    assert set(commands(parser(None))) == {*UNGUARDED, *OVER_SSH, *LOCAL}


@pytest.fixture
def veto(monkeypatch):
    monkeypatch.setattr(proxmox, "check", lambda _nodes, _step, verdict: verdict.refuse("test", "the guard objects"))


@pytest.mark.extensive
@pytest.mark.parametrize("option", ["", "--dry-run"])
@pytest.mark.parametrize("command", OVER_SSH)
def test_an_objection_stops_a_cluster_command_before_any_change(veto, monkeypatch, capsys, command, option):
    kind, arguments = OVER_SSH[command]
    cluster = scripted(monkeypatch, kind)
    monkeypatch.setattr(Server, "inspect", lambda _: cluster.server)
    if command == "setup":
        cluster.members = set()
    if command == "device remove":
        cluster.previous = {1: "quorum:\n  device:\n    model: net\n"}
    assert main(f"{command} {arguments} {option}".split()) == 1
    assert ("the guard objects" in capsys.readouterr().err, cluster.changes()) == (True, [])


@pytest.mark.parametrize("command", LOCAL)
def test_an_objection_stops_a_local_command_before_any_change(veto, changes, capsys, command):
    assert main(f"{command} {LOCAL[command]}".split()) == 1
    assert ("the guard objects" in capsys.readouterr().err, changes.called) == (True, False)


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("quorum.expected_votes 9 --type u32", "would lose quorum: 3 votes present, 5 needed"),
        ("quorum.device.model net --type str", "sbd would reset n1"),
        ("quorum.expected_votes 9 --type u32 --force", ""),
        ("quorum.expected_votes 4 --type u32", ""),
        ("own.key 9 --type u32", ""),
    ],
)
def test_map_set_refuses_only_what_does_harm(changes, capsys, arguments, reason):
    assert main(["map", "set", *arguments.split()]) == bool(reason)
    assert (reason in capsys.readouterr().err, changes.called) == (True, not reason)


@pytest.mark.parametrize("line", ["map set quorum.expected_votes 9 --type u32", "reload"])
def test_a_node_that_only_votes_protects_the_quorum_of_the_others(changes, monkeypatch, capsys, line):
    monkeypatch.setattr(local_guard.dependents, "read", Dependents)
    monkeypatch.setattr(dry_run, "planned_keys", lambda _path: all_keys_of({PATH: file_of(*range(1, 7))}))
    assert (main(line.split()), changes.called) == (1, False)
    assert "would lose quorum" in capsys.readouterr().err


@pytest.mark.parametrize("line", ["map set totem.token 30000 --type u32", "reload"])
def test_a_local_command_keeps_the_rules_of_sbd_unless_it_is_forced(changes, monkeypatch, capsys, line):
    slow = re.sub(r"token: \d+", "token: 30000", FILE)
    monkeypatch.setattr(dry_run, "planned_keys", lambda _path: all_keys_of({PATH: slow}))
    assert (main(line.split()), changes.called) == (1, False)
    assert "would break a rule of sbd on n1" in capsys.readouterr().err
    changes.return_value = []
    assert (main([*line.split(), "--force"]), changes.called) == (0, True)


ACTIVE = {"pacemaker": {"nodes": {}}}
RINGS = {
    "mixed": ([3], ACTIVE, True),
    "mixed, with a silent Pacemaker": ([3], {"pacemaker_silent": True}, True),
    "mixed, in maintenance mode": ([3], {"pacemaker": {"nodes": {}, "maintenance": True}}, False),
    "mixed, without Pacemaker": ([3], {}, False),
    "only corosyncd": ([], ACTIVE, False),
}


@pytest.mark.extensive
@pytest.mark.parametrize("line", ["key rotate --ssh", "config set totem.crypto_cipher=aes128", "config set totem.join=60"])
@pytest.mark.parametrize(("upstream", "dependents", "is_unsafe"), RINGS.values(), ids=RINGS)
def test_corosync_does_not_switch_keys_under_an_active_pacemaker(
    changes, monkeypatch, capsys, line, upstream, dependents, is_unsafe
):
    class Ring(Cluster):
        def inspect(self, node, request):
            state = super().inspect(node, request) | {"dependents": dependents if node == 2 else {}}
            return state | {"snapshot": state["snapshot"] | {"corosyncd": node not in upstream}}

    cluster = scripted(monkeypatch, Ring)
    changes.side_effect = Failed("the rotation has begun")
    main(line.split())
    is_refused = is_unsafe and "join" not in line
    assert ("can split a ring with Corosync on n3" in capsys.readouterr().err) == is_refused
    assert bool(changes.called or cluster.changes()) != is_refused


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("edited", "line", "is_refused"),
    [
        ((1,), "config sync", True),
        ((1, 2, 3), "config sync", True),
        ((1, 2, 3), "config set totem.crypto_cipher=aes192", True),
        ((2,), "config sync --force", False),
    ],
    ids=["here", "everywhere", "everywhere, and again", "undone"],
)
def test_a_cipher_that_was_edited_by_hand_is_compared_with_the_one_in_force(monkeypatch, capsys, edited, line, is_refused):
    class Ring(Cluster):
        def inspect(self, node, request):
            state = super().inspect(node, request) | {"dependents": ACTIVE}
            pending = ["totem.crypto_cipher"] * (("aes128" in self.files[node]) != ("aes128" in self.in_force))
            return state | {"snapshot": state["snapshot"] | {"corosyncd": node != 3}, "pending": pending}

    cluster = scripted(monkeypatch, Ring)
    cluster.files |= dict.fromkeys(edited, FILE.replace("aes256", "aes128"))
    assert main(line.split()) == is_refused
    assert ("can split a ring with Corosync on n3" in capsys.readouterr().err) == is_refused


def test_the_manual_steps_of_a_rotation_protect_a_ring_with_corosync(changes, capsys):
    assert main(["key", "rotate"]) == 0
    assert "maintenance mode" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("line", "text"),
    [("expel n2", "kill the daemon on n2"), ("quorum expect 5", "3 needed instead of 2"), ("leave", "may leave")],
)
def test_a_local_dry_run_changes_nothing(changes, capsys, line, text):
    assert main([*line.split(), "--dry-run"]) == 0
    assert (text in capsys.readouterr().out, changes.called) == (True, False)


def test_leave_can_be_checked_before_pacemaker_is_stopped(changes, monkeypatch):
    monkeypatch.setattr(local_guard.dependents, "read", lambda: Dependents(Pacemaker({1: PacemakerNode("n1", online=True)})))
    assert (main(["leave", "--check"]), main(["leave"]), changes.called) == (0, 1, False)


def test_a_refused_reload_still_prints_json(veto, changes, capsys):
    assert main(["reload", "--json"]) == 1
    assert {node["status"] for node in json.loads(capsys.readouterr().out)["nodes"]} == {"refused"}
