"""``doctor`` reports a quorum device that no longer protects the cluster, and accepts every other."""

import os

import pytest

from corosyncctl.cluster.snapshot import VOTING, ObservedNode, Snapshot
from corosyncctl.device import heuristic, probe
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.collect import quorum_device
from corosyncctl.diagnose.model.findings import Severity

PING = " ".join((*heuristic.COMMAND, "203.0.113.9"))
OURS = {"mode": "sync", "exec_packet_loss": PING, "exec_peer_seen": heuristic.peer_command(["1", "2"])}
UNBUFFERED = OURS | {"exec_packet_loss": "/bin/ping -q -n -c 40 -l 40 -i 0.1 -w 1 203.0.113.9"}
DROPPED = "203.0.113.9 answered 0 of 49 pings"


@pytest.fixture
def doctor(monkeypatch):
    """Return a function that examines a cluster, and returns the result and the commands that were run."""

    def examine(heuristics=None, *, ids=(1, 2), algorithm=None, obstacle="", user=0, vote=VOTING, tools=()):
        tried = []
        monkeypatch.setattr(os, "geteuid", lambda: user)
        monkeypatch.setattr(probe, "connect", lambda host, port: ({("arbiter", 5403): "203.0.113.9"}[host, port], None))
        monkeypatch.setattr(probe, "obstacle", lambda command: tried.append(" ".join(command)) or obstacle)
        running = {"quorum.device.model": "net", "quorum.device.net.host": "arbiter"}
        running |= {"quorum.device.net.algorithm": algorithm} if algorithm else {}
        running |= {f"quorum.device.heuristics.{key}": value for key, value in (heuristics or {}).items()}
        for place, node in enumerate(ids):
            running |= {f"nodelist.node.{place}.nodeid": node, f"nodelist.node.{place}.name": f"n{node}"}
        nodes = tuple(ObservedNode(node, f"n{node}", True, 1, (), device=vote) for node in ids)
        snapshot = Snapshot("example", 1, True, 1, 4, None, nodes, 3.65, 0, 0)
        facts = HostMeasurements(snapshot, running, needing_corosync_conf=tools, device=quorum_device.inspect(running, snapshot))
        return RULES["device"].check(facts), tried

    return examine


@pytest.mark.parametrize(
    ("cluster", "problem", "step", "tried"),
    [
        ({"heuristics": OURS, "obstacle": DROPPED}, DROPPED, "device add arbiter", [PING]),
        ({"heuristics": UNBUFFERED, "obstacle": "buffer was full"}, "was full", "updates", [UNBUFFERED["exec_packet_loss"]]),
        ({}, "there is no heuristic", "device add arbiter", [PING]),
        ({"heuristics": {"exec_packet_loss": PING}}, "there is no heuristic", "mode=off", [PING]),
        ({"heuristics": OURS, "ids": (1, 7)}, "written for other nodes", "device add arbiter", [PING]),
        ({"heuristics": OURS, "ids": (1, 2, 3, 4)}, "written for other nodes", "device add arbiter", []),
        ({"algorithm": "lms", "ids": (1, 2, 3)}, "two partitions", "corosyncctl device remove", []),
        ({"algorithm": "lms", "ids": (1, 2, 3, 4)}, "two partitions", "device add arbiter --algorithm ffsplit", []),
        ({"algorithm": "lms", "ids": (1, 2, 3), "tools": ("pmxcfs",)}, "two partitions", "pvecm qdevice remove", []),
    ],
)
def test_a_device_that_does_not_protect_the_cluster_is_a_warning(doctor, cluster, problem, step, tried):
    result, commands = doctor(**cluster)
    assert (result.severity, commands) == (Severity.WARN, tried)
    assert (problem in result.measured, step in result.next_step) == (True, True)


@pytest.mark.parametrize(
    ("cluster", "suggestion"),
    [
        ({"heuristics": OURS}, ""),
        ({"heuristics": OURS, "ids": (2, 1)}, ""),
        ({"heuristics": {"mode": "sync", "exec_packet_loss": PING}}, ""),
        ({"heuristics": UNBUFFERED}, "device add arbiter"),
        ({"obstacle": DROPPED}, "device add arbiter"),
        ({"tools": ("pmxcfs",)}, ""),
        ({"ids": (1,)}, ""),
        ({"ids": (1, 2, 3)}, "device remove"),
        ({"ids": (1, 2, 3, 4)}, ""),
        ({"algorithm": "lms"}, "--algorithm ffsplit"),
    ],
)
def test_an_ordinary_device_passes(doctor, cluster, suggestion):
    result, _ = doctor(**cluster)
    assert (result.severity, result.next_step, bool(result.suggestion)) == (Severity.PASS, "", bool(suggestion))
    assert suggestion in result.suggestion


@pytest.mark.parametrize("heuristics", [{"mode": "off"}, OURS | {"mode": "off"}, {"mode": "on", "exec_disk": "/bin/false"}])
def test_the_administrator_s_choice_is_neither_run_nor_questioned(doctor, heuristics):
    result, commands = doctor(heuristics, obstacle=DROPPED)
    assert (result.severity, result.next_step, result.suggestion, commands) == (Severity.PASS, "", "", [])


@pytest.mark.parametrize("heuristics", [OURS, None])
@pytest.mark.parametrize("cluster", [{"user": 1000}, {"vote": "not voting"}])
def test_pings_that_must_fail_for_another_reason_are_not_blamed(doctor, heuristics, cluster):
    result, commands = doctor(heuristics, obstacle=DROPPED, **cluster)
    assert (result.severity, commands) == (Severity.SKIP, [])
