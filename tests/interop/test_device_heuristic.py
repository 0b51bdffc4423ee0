"""The heuristic of ``device add``, with the distribution's ping, corosync-qdevice and corosync-qnetd."""

import re
import sys
from contextlib import contextmanager

import pytest

from corosynclab import wait_until
from devtools.lab.operated import DEVICE_PID, SERVER_PID, end, operated, pid_in
from tests.interop.commands import QUORUM_WATCH, finish, run

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(600)]

SERVER = 3
PINGS = "meta l4proto { icmp, ipv6-icmp } @th,0,8 { 8, 128 }"


@contextmanager
def running(upstream=()):
    with operated(2, spare=1, links=1, upstream=upstream) as cluster:
        cluster.stand_in_for_ssh()
        cluster.lab.start(1, 2)
        try:
            yield cluster
        finally:
            for node in cluster.lab:
                end(node, DEVICE_PID)
                end(node, SERVER_PID)


def add(cluster, address=None):
    return run(cluster, f"device add node{SERVER}={address or cluster[SERVER].address}")


@contextmanager
def filtered(node, rule):
    node.run("nft", f"table inet pings {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}")
    yield
    node.run("nft", "delete table inet pings")


def server_view(cluster):
    """Return each client's last result and vote."""
    text = cluster[SERVER].run("corosync-qnetd-tool", "-l", "-v").stdout
    pattern = re.compile(r"(\d+):.*?Heuristics:\s+(\w+).*?Vote:[^\n]*?(N?ACK|Wait|Ask)", re.DOTALL)
    clients = filter(None, map(pattern.match, text.split("Node ID ")))
    return {int(each[1]): (each[2], each[3]) for each in clients}


def wait_view(cluster, expected):
    wait_until(lambda: server_view(cluster) == expected, f"the server to have {expected}", lambda: str(server_view(cluster)))


def is_quorate(node):
    return bool(re.search(r"Quorate:\s+Yes", node.run("corosync-quorumtool", "-s", check=False).stdout))


@pytest.mark.parametrize(("upstream", "family"), [((), 4), ((2,), 6)])
def test_a_lossy_node_loses_the_tie_despite_its_lower_id(upstream, family):
    with running(upstream) as cluster:
        for node in cluster.lab:
            node.run("sh", "-ec", "echo 0 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6")
            node.run("ip", "address", "add", f"fd00::{node.number}/64", "dev", "eth0", "nodad")
        add(cluster, f"fd00::{SERVER}" if family == 6 else None)
        wait_view(cluster, {1: ("Pass", "ACK"), 2: ("Pass", "ACK")})
        with filtered(cluster[1], "meta l4proto { icmp, ipv6-icmp } @th,0,8 { 0, 129 } numgen inc mod 4 == 0 drop"):
            cluster.lab.separate([1], [2])
            wait_view(cluster, {1: ("Fail", "NACK"), 2: ("Pass", "ACK")})
            wait_until(lambda: (is_quorate(cluster[1]), is_quorate(cluster[2])) == (False, True), "one quorum")


@pytest.mark.parametrize(("lost", "survivor"), [(1, 2), (2, 1)])
def test_a_survivor_keeps_quorum_after_the_server_has_stopped_answering_pings(lost, survivor):
    with running() as cluster:
        add(cluster)
        watcher = cluster[survivor].popen(sys.executable, "-c", QUORUM_WATCH)
        with filtered(cluster[SERVER], f"{PINGS} drop"):
            cluster[lost].faults.unplug()
            wait_view(cluster, {survivor: ("Fail", "ACK")})
        wait_until(lambda: cluster.json(survivor, "status")["votes"]["total"] == 2, "the vote")
        assert finish(watcher) == 0


@pytest.mark.parametrize(("booting", "survivor"), [(1, 2), (2, 1)])
def test_a_booting_node_does_not_take_the_vote_from_a_survivor_whose_pings_failed(booting, survivor):
    with running(upstream=[2]) as cluster:
        add(cluster)
        watcher = cluster[survivor].popen(sys.executable, "-c", QUORUM_WATCH)
        with filtered(cluster[SERVER], f"{PINGS} drop"):
            end(cluster[booting], DEVICE_PID)
            cluster[booting].stop()
            wait_view(cluster, {survivor: ("Fail", "ACK")})
        with cluster.lab.separate([1], [2]):
            cluster[booting].start()
            cluster[booting].wait_members([booting])
            cluster[booting].run("corosync-qdevice")
            wait_until(lambda: server_view(cluster).get(booting, ("", ""))[1].endswith("ACK"), "the server's decision")
            assert server_view(cluster)[booting][1] == "NACK"
        wait_view(cluster, {1: ("Pass", "ACK"), 2: ("Pass", "ACK")})
        assert finish(watcher) == 0


def test_a_running_device_gets_the_heuristic_once_pings_are_not_limited():
    with running(upstream=[2]) as cluster:
        for rule in ("drop", "limit rate over 10/second burst 50 packets drop"):
            with filtered(cluster[SERVER], f"{PINGS} {rule}"):
                assert "check for packet loss, a firewall or a rate limit" in add(cluster)
            assert "heuristics" not in cluster[1].file.read_text() + cluster[2].file.read_text()
        pids = [pid_in(cluster[number], DEVICE_PID) for number in (1, 2)]
        add(cluster)
        assert "nothing to do" in add(cluster)
        assert [pid_in(cluster[number], DEVICE_PID) for number in (1, 2)] == pids
        cluster.lab.separate([1], [2])
        wait_view(cluster, {1: ("Pass", "ACK"), 2: ("Pass", "NACK")})


def test_doctor_reports_a_missing_or_failing_heuristic_on_the_node_concerned():
    def verdict(number):
        return next(each["result"] for each in cluster.json(number, "doctor")["findings"] if each["rule"] == "device")

    with running(upstream=[2]) as cluster:
        with filtered(cluster[SERVER], f"{PINGS} drop"):
            add(cluster)
            assert verdict(1) == "pass"
        assert [verdict(1), verdict(2)] == ["warn", "warn"]
        add(cluster)
        assert [verdict(1), verdict(2)] == ["pass", "pass"]
        with filtered(cluster[SERVER], f"ip saddr {cluster[1].address} {PINGS} drop"):
            assert [verdict(1), verdict(2)] == ["warn", "pass"]
            run(cluster, "config set quorum.device.heuristics.mode=off")
            assert verdict(1) == "pass"


def test_the_advice_of_config_set_changes_the_tie_breaker_without_loss_of_quorum():
    with running(upstream=[2]) as cluster:
        add(cluster)
        nodes = cluster[1], cluster[2]
        watchers = [node.popen(sys.executable, "-c", QUORUM_WATCH) for node in nodes]
        assert "stop corosync-qdevice on all of them" in run(cluster, "config set quorum.device.net.tie_breaker=2")
        for node in nodes:
            end(node, DEVICE_PID)
        for node in nodes:
            node.run("corosync-qdevice")
        wait_view(cluster, {1: ("Pass", "ACK"), 2: ("Pass", "ACK")})
        assert [finish(each) for each in watchers] == [0, 0]
        cluster.lab.separate([1], [2])
        wait_view(cluster, {1: ("Pass", "NACK"), 2: ("Pass", "ACK")})
