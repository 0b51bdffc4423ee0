"""The ping heuristic: its edits, its trial on a node, and when the commands add and remove it."""

import os
import socket
import sys

import pytest

from corosyncctl.config_files import edits
from corosyncctl.config_files.editor import editor
from corosyncctl.config_files.file_keys import keys_of
from corosyncctl.device import heuristic, node, operations, probe, settings
from tests.unit.corosyncctl.layouts import FILES, layouts
from tests.unit.corosyncctl.scripted_cluster import PATH
from tests.unit.corosyncctl.scripted_device import ADD, installed, node_add, run

SERVER = "203.0.113.9"
OURS = {
    "mode": "sync",
    "exec_packet_loss": f"/bin/ping -q -n -c 40 -l 40 -i 0.1 -w 1 -S 212992 {SERVER}",
    "exec_peer_seen": "/usr/sbin/corosync-cmapctl -g runtime.members.1.status runtime.members.2.status",
}
UNBUFFERED = OURS | {"exec_packet_loss": f"/bin/ping -q -n -c 40 -l 40 -i 0.1 -w 1 {SERVER}"}
"""What version 1.3.0 wrote."""
NO_PING = {"probed_address": "", "probe_obstacle": "/bin/ping is missing"}


def with_device(name, heuristics=None):
    file = editor(name, FILES[name])
    settings.add(file, SERVER, 5403, "ffsplit")
    if heuristics:
        file.append(heuristic.SECTION, heuristics)
    return file


@layouts
@pytest.mark.parametrize("address", ["192.0.2.1", "fd00::9", "fd00::", "fe80::9%eth0"])
def test_the_heuristic_is_added_moved_and_removed_without_a_trace(name, address):
    file = with_device(name)
    before = keys_of({name: file.text})
    heuristic.put(file, address)
    assert heuristic.address_in(file) == address
    heuristic.put(file, SERVER)
    assert file.sections(heuristic.SECTION) == [OURS]
    heuristic.put(file, "")
    assert (keys_of({name: file.text}), "heuristics" in file.text) == (before, False)


@layouts
@pytest.mark.parametrize("address", [SERVER, ""])
@pytest.mark.parametrize(
    "own",
    [
        {"mode": "on", "exec_ping": "/bin/ping -c 1 gateway"},
        {"mode": "sync", "exec_packet_loss": "/bin/ping -c 1 gateway"},
        {"mode": "off"},
        {"exec_disk": "/bin/true"},
    ],
)
def test_the_administrator_s_heuristics_are_left_alone(name, own, address):
    file = with_device(name, own)
    before = file.text
    heuristic.put(file, address)
    assert file.text == before


@layouts
@pytest.mark.parametrize("own", [{"exec_gateway": "/bin/true"}, {"mode": "off"}])
def test_the_administrator_s_additions_outlive_the_heuristic(name, own):
    file = with_device(name, OURS | own)
    heuristic.put(file, SERVER)
    assert file.sections(heuristic.SECTION) == [OURS | own]
    heuristic.put(file, "")
    assert file.sections(heuristic.SECTION) == [{"mode": "sync"} | own]


@layouts
@pytest.mark.parametrize(("address", "expected"), [(SERVER, [OURS]), ("", [])])
@pytest.mark.parametrize("present", [UNBUFFERED, {key: value for key, value in OURS.items() if key != "mode"}])
def test_an_ineffective_heuristic_of_ours_is_replaced_or_removed(name, present, address, expected):
    file = with_device(name, present)
    heuristic.put(file, address)
    assert file.sections(heuristic.SECTION) == expected


@pytest.mark.parametrize("empty", ["heuristics:", "heuristics: {}"])
def test_an_empty_section_takes_the_heuristic(empty):
    nodes = "nodelist:\n  node:\n  - nodeid: 1\n  - nodeid: 2\n"
    file = editor(PATH, f"{nodes}quorum:\n  device:\n    model: net\n    {empty}\n")
    heuristic.put(file, SERVER)
    assert file.sections(heuristic.SECTION) == [OURS]


def test_nodes_without_ids_get_only_the_pings():
    file = editor(PATH, "nodelist:\n  node:\n  - name: a\n  - name: b\nquorum:\n  device:\n    model: net\n")
    heuristic.put(file, SERVER)
    assert [set(section) for section in file.sections(heuristic.SECTION)] == [{"mode", "exec_packet_loss"}]


@pytest.fixture
def ping(tmp_path, monkeypatch):
    """Return a function that installs stand-ins for ping and systemctl."""

    def install(script="", version="ping from iputils 20221126", user=""):
        programs = {"ping": f'if [ "$1" = -V ]; then echo "{version}"; exit; fi\n{script}', "systemctl": f"echo User={user}"}
        for name, text in programs.items():
            (tmp_path / name).write_text(f"#!/bin/sh\ncd {tmp_path}\n{text}\n")
            (tmp_path / name).chmod(0o755)

    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(probe, "PING", str(tmp_path / "ping"))
    monkeypatch.setattr(probe, "CMAPCTL", sys.executable)
    monkeypatch.setattr(heuristic, "COMMAND", (probe.PING, "-q"))
    return install


@pytest.mark.parametrize(
    ("stand_in", "reason"),
    [
        (None, "ping is missing"),
        ({"version": "ping (GNU inetutils) 2.4"}, "not the one from iputils"),
        ({"version": "ping: invalid option -- 'V'"}, "not the one from iputils"),
        ({"user": "qdevice"}, "corosync-qdevice runs as qdevice"),
        ({"script": "echo 49 packets transmitted, 0 received; exit 1"}, "answered 0 of 49 pings"),
        ({"script": "mkdir burst && exit; echo 49 packets transmitted, 19 received; exit 1"}, "answered 19 of 49 pings"),
        ({"script": "echo 22 packets transmitted, 22 received; exit 1"}, "could send only 22 of 40 pings"),
        ({"script": "echo 22 packets transmitted, 0 received; exit 1"}, "answered 0 of 22 pings"),
        ({"script": "echo ping: socket: Operation not permitted >&2; exit 2"}, "failed: ping: socket: Operation not permitted"),
    ],
)
def test_a_node_says_why_it_cannot_run_the_heuristic(ping, stand_in, reason):
    if stand_in:
        ping(**stand_in)
    assert reason in probe.obstacle((*heuristic.COMMAND, SERVER))


def test_a_node_without_corosync_cmapctl_cannot_run_the_heuristic(ping, monkeypatch, tmp_path):
    ping()
    monkeypatch.setattr(probe, "CMAPCTL", str(tmp_path / "corosync-cmapctl"))
    assert "corosync-cmapctl is missing" in probe.obstacle((*heuristic.COMMAND, SERVER))


@pytest.mark.parametrize("listening", [True, False])
def test_a_name_is_probed_at_the_address_that_answers(ping, monkeypatch, listening):
    ping('test "$2" = 127.0.0.1')
    resolve = socket.getaddrinfo
    addresses = {"arbiter": ["127.0.0.1", "127.0.0.2"][:: -1 if listening else 1]}
    monkeypatch.setattr(
        socket,
        "getaddrinfo",
        lambda host, *more, **named: [found for each in addresses.get(host, [host]) for found in resolve(each, *more, **named)],
    )
    monkeypatch.setattr(node, "_output", lambda *_: "")
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        if listening:
            server.listen()
        report = node._inspect("", operations.Endpoint("arbiter", server.getsockname()[1], probe=True))
    assert (report.probed_address, report.probe_obstacle, report.refused) == ("127.0.0.1", "", not listening)


def heuristics_of(hosts):
    assert set(hosts.files.values()) == {hosts.in_force}
    return editor(PATH, hosts.in_force).sections(heuristic.SECTION)


@pytest.mark.extensive
class TestCommands:
    @pytest.fixture
    def hosts(self, monkeypatch):
        return installed(monkeypatch)

    @pytest.mark.parametrize(
        ("nodes", "option", "expected"),
        [(2, "", [OURS]), (4, "", []), (3, "--algorithm ffsplit", []), (2, "--algorithm lms", [])],
    )
    def test_only_two_nodes_with_ffsplit_get_the_heuristic(self, hosts, nodes, option, expected):
        hosts.form(*range(1, nodes + 1))
        assert run(f"{ADD} {option}") == 0
        assert heuristics_of(hosts) == expected

    @pytest.mark.parametrize(
        ("report", "reason"),
        [
            (NO_PING, "n2: /bin/ping is missing"),
            ({"probed_address": "203.0.113.10"}, "at 203.0.113.10 and 203.0.113.9"),
        ],
    )
    def test_the_heuristic_follows_the_latest_trial_and_the_device_keeps_running(self, hosts, capsys, report, reason):
        for reported, expected in (({2: report}, []), ({}, [OURS]), ({2: report}, [])):
            was_running, hosts.reported, hosts.calls = bool(hosts.running), reported, []
            assert run(ADD) == 0
            output = capsys.readouterr().out
            assert (heuristics_of(hosts), reason in output, "Warning" in output) == (expected, not expected, False)
            assert (set(hosts.running), was_running and ("device-stop", 1) in hosts.calls) == ({1, 2}, False)

    def test_own_heuristics_are_not_even_compared_with_ours(self, hosts, capsys):
        own = "quorum:\n  device: {heuristics: {mode: on, exec_disk: /bin/true}}"
        hosts.in_force = hosts.in_force.replace("quorum:", own)
        hosts.files, hosts.reported = dict.fromkeys(hosts.files, hosts.in_force), {2: NO_PING}
        assert run(ADD) == 0
        assert heuristics_of(hosts) == [{"mode": "on", "exec_disk": "/bin/true"}]
        assert "is missing" not in capsys.readouterr().out

    @pytest.mark.parametrize("option", ["", "--skip n2"])
    @pytest.mark.parametrize(("first", "second", "expected"), [({1: NO_PING}, {}, []), ({}, {1: NO_PING}, [OURS])])
    def test_the_heuristic_is_not_changed_while_a_node_is_missing(self, hosts, capsys, option, first, second, expected):
        hosts.reported = first
        assert run(ADD) == 0
        hosts.members, hosts.reported = {1}, second
        assert run(f"{ADD} {option}") == 0
        assert heuristics_of(hosts) == expected
        assert "hen both nodes are members" in capsys.readouterr().out

    @pytest.mark.parametrize("line", [node_add(3), f"{node_add(3)} --algorithm lms", f"{ADD} --algorithm lms"])
    def test_a_third_node_or_lms_ends_the_heuristic(self, hosts, line):
        assert (run(ADD), run(line), heuristics_of(hosts)) == (0, 0, [])

    @pytest.mark.parametrize(("reported", "address"), [({}, SERVER), ({2: NO_PING}, "")])
    def test_two_remaining_nodes_get_the_heuristic_if_both_pass(self, hosts, reported, address):
        hosts.form(1, 2, 3)
        hosts.reported = reported
        assert run(f"{ADD} --algorithm ffsplit") == run("node remove n3") == 0
        assert heuristic.address_in(editor(PATH, hosts.in_force)) == address

    @pytest.mark.parametrize(("reported", "address"), [({}, SERVER), ({3: NO_PING}, "")])
    def test_a_replacement_node_is_tried_too(self, hosts, reported, address):
        hosts.reported = reported
        assert run(ADD) == run("node remove n2") == run(f"{node_add(3)} --id 3") == 0
        assert heuristic.address_in(editor(PATH, hosts.in_force)) == address
        assert ("runtime.members.3." in hosts.in_force, "runtime.members.2." in hosts.in_force) == (bool(address), False)

    @pytest.mark.parametrize(("setting", "restart"), [("heuristics.mode=off", False), ("timeout=20000", True)])
    def test_a_changed_heuristic_needs_no_restart(self, hosts, capsys, setting, restart):
        assert run(ADD) == run(f"config set quorum.device.{setting}") == 0
        assert ("restart --all" in capsys.readouterr().out) == restart

    @pytest.mark.parametrize("change", ["tie_breaker=2", "tie_breaker=", "tie_breaker=2 quorum.device.timeout=20000"])
    def test_a_changed_tie_breaker_needs_the_device_stopped_on_all_nodes(self, hosts, capsys, change):
        assert run(ADD) == run("config set quorum.device.net.tie_breaker=highest") == 0
        capsys.readouterr()
        assert run(f"config set quorum.device.net.{change}") == 0
        output = capsys.readouterr().out
        assert "While all nodes are members, stop corosync-qdevice on all of them, and then start it on each" in output
        assert "restart --all" not in output

    def test_removing_the_device_removes_the_heuristic(self, hosts):
        assert run(ADD) == run("device remove") == 0
        assert editor(PATH, hosts.in_force).sections(edits.DEVICE) == heuristics_of(hosts) == []
