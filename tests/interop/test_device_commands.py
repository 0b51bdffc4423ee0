"""``device add`` and ``device remove`` over OpenSSH, with the distribution's corosync-qdevice and corosync-qnetd."""

import signal
import sys
from contextlib import ExitStack

import pytest

from corosynclab import wait_until
from devtools.hosts.systemd import SystemdHost
from devtools.lab.operated import DAEMON_PID, DEVICE_PID, PROGRAMS, SERVER_PID, end, operated, pid_in, unconfigured_hosts
from tests.interop.commands import QUORUM_WATCH, finish, kill_after, run

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(1200)]

SERVER = 4


def votes(cluster, number):
    status = cluster.json(number, "status")
    return status["quorate"], status["votes"]["total"], status["votes"]["expected"]


def server_view(cluster):
    return cluster[SERVER].run("corosync-qnetd-tool", "-l", "-v").stdout


def assert_nothing_to_do(cluster, line):
    def processes():
        return [pid_in(node, file) for node in cluster.lab for file in (DAEMON_PID, DEVICE_PID, SERVER_PID)]

    before, output = processes(), run(cluster, line)
    assert "There is nothing to do." in output.splitlines()
    assert ("written" in output, "reloaded" in output, processes()) == (False, False, before)


@pytest.fixture
def hosts():
    with unconfigured_hosts(links=1) as cluster:
        yield cluster


def test_two_commands_give_a_cluster_that_survives_the_loss_of_either_node(hosts):
    one, two, three, server = (f"node{node.number}={node.address}" for node in hosts.lab)
    run(hosts, f"setup --name example {one} {two}")
    output = run(hosts, f"device add {server}")
    assert "MII" not in output  # How every key and certificate begins in base64.
    assert server_view(hosts).count("Yes (client certificate verified)") == 2
    assert "nothing to do" not in output
    assert_nothing_to_do(hosts, f"device add {server}")

    for lost, survivor in ((1, 2), (2, 1)):
        watcher = hosts[survivor].popen(sys.executable, "-c", QUORUM_WATCH)
        end(hosts[lost], DEVICE_PID, signal.SIGKILL)
        end(hosts[lost], DAEMON_PID, signal.SIGKILL)
        wait_until(lambda survivor=survivor: votes(hosts, survivor) == (True, 2, 3), "the survivor to have the device's vote")
        assert finish(watcher) == 0
        wait_until(lambda lost=lost: hosts[lost].run(PROGRAMS / "corosyncd", check=False).returncode == 0, "the daemon to start")
        hosts[lost].run("corosync-qdevice")
        wait_until(lambda lost=lost: votes(hosts, lost) == (True, 3, 3), "the node to rejoin")

    watchers = [hosts[number].popen(sys.executable, "-c", QUORUM_WATCH) for number in (1, 2)]
    kill_after(hosts, f"node add {three}", "certify")
    assert "corosyncctl device remove" in run(hosts, f"node add {three}")
    assert_nothing_to_do(hosts, f"node add {three}")
    assert [votes(hosts, number) for number in (1, 3)] == [(True, 4, 4)] * 2
    assert ("Fifty-Fifty" in server_view(hosts), server_view(hosts).count("client certificate verified")) == (True, 3)
    run(hosts, "node remove node3")
    assert_nothing_to_do(hosts, "node remove node3")
    assert (votes(hosts, 2), "Fifty-Fifty" in server_view(hosts)) == ((True, 3, 3), True)
    assert "nothing to do" not in run(hosts, "device remove")
    assert_nothing_to_do(hosts, "device remove")
    assert [votes(hosts, number) for number in (1, 2)] == [(True, 2, 2)] * 2
    assert [finish(watcher) for watcher in watchers] == [0, 0]
    for node in (hosts[1], hosts[2], hosts[3]):
        assert (pid_in(node, DEVICE_PID), (node.folder / "etc/qdevice/net/nssdb").exists()) == (None, False)


SERVERS = {
    "stopped": ("", None, False, True),
    "started by its package": ("", "", False, True),
    "with other options": ("-p 5410", "-p 5410", False, True),
    "interrupted before its restart": ("-s req", "", False, True),
    "with TLS optional by choice": ("-s on", "-s on", False, False),
    "started by hand": ("", "-p 5410", False, False),
    "shared": ("", "", True, False),
}


@pytest.mark.parametrize(("configured", "running", "is_shared", "requires_tls"), SERVERS.values(), ids=SERVERS)
def test_only_a_new_server_is_made_to_require_tls(configured, running, is_shared, requires_tls):
    with operated(1, links=1) as cluster:
        host, file = cluster[1], "/etc/default/corosync-qnetd"
        server = "Server(Ssh(), TargetHost('q', local=True), 'web')"
        start = f"from corosyncctl.device.server import *; print({server}.start().admits_plain_clients)"
        host.run("sh", "-c", f"""echo 'COROSYNC_QNETD_OPTIONS="{configured}"' >{file}; corosync-qnetd-certutil -i -G""")
        if is_shared:
            host.run("touch", "/etc/corosync/qnetd/nssdb/cluster-other.crt")
        if running is not None:
            host.run("sh", "-ec", f"mkdir /run/corosync-qnetd; corosync-qnetd {running} >/dev/null 2>&1")
            wait_until(lambda: host.run("corosync-qnetd-tool", "-s", check=False).returncode == 0, "the server")
        before = pid_in(host, SERVER_PID)
        assert [host.run(sys.executable, "-c", start).stdout for _ in range(2)] == [f"{not requires_tls}\n"] * 2
        status = host.run("corosync-qnetd-tool", "-s").stdout
        assert ("Required" in status, ":5410" in status) == (requires_tls, "5410" in (running or ""))
        assert host.run("cat", file).stdout.count("-s req") == requires_tls
        assert (pid_in(host, SERVER_PID) == before) != requires_tls


def test_a_mixed_cluster_trades_two_node_for_a_shared_server_and_back():
    with operated(2, spare=2, links=1, upstream=[2], totem={"cluster_name": "mixed"}, quorum={"two_node": 1}) as cluster:
        cluster.stand_in_for_ssh()
        server = cluster[SERVER]
        try:
            server.run("corosync-qnetd-certutil", "-i")
            server.popen("corosync-qnetd", "-f")
            database = server.folder / "etc/qnetd/nssdb"
            (database / "cluster-other.crt").touch()
            before = (database / "qnetd-cacert.crt").read_bytes()
            cluster.lab.start(1, 2)
            started = pid_in(server, SERVER_PID)
            watchers = [cluster[number].popen(sys.executable, "-c", QUORUM_WATCH) for number in (1, 2)]
            line = f"device add node4={server.address}"
            kill_after(cluster, line, "write")
            run(cluster, line)
            assert [votes(cluster, number) for number in (1, 2)] == [(True, 3, 3)] * 2
            assert cluster.json(2, "status")["votes"]["features"] == []
            run(cluster, f"{line} --algorithm lms")
            assert "LMS" in server_view(cluster)
            run(cluster, "device remove --two-node")
            assert [votes(cluster, number) for number in (1, 2)] == [(True, 2, 2)] * 2
            assert "two_node" in cluster.json(2, "status")["votes"]["features"]
            assert [finish(watcher) for watcher in watchers] == [0, 0]
            assert ((database / "qnetd-cacert.crt").read_bytes(), pid_in(server, SERVER_PID)) == (before, started)
        finally:
            for node in cluster.lab:
                end(node, DEVICE_PID)


def test_a_server_that_its_package_started_is_restarted_by_systemd_to_require_tls():
    with operated(2, spare=2, links=1) as cluster, SystemdHost(cluster[SERVER]) as manager:
        cluster.stand_in_for_ssh()
        server = cluster[SERVER]
        server.run("corosync-qnetd-certutil", "-i")
        manager.systemctl("start", "corosync-qnetd")
        cluster.lab.start(1, 2)
        try:
            run(cluster, f"device add node4={server.address}")
        finally:
            for number in (1, 2):
                end(cluster[number], DEVICE_PID)
        assert "Required (client certificate required)" in server.run("corosync-qnetd-tool", "-s").stdout
        assert manager.show("MainPID", "corosync-qnetd") == str(pid_in(server, SERVER_PID))


def test_the_distribution_s_units_are_started_and_stopped_through_systemd():
    with operated(3, spare=1, links=1, upstream=[3]) as cluster, ExitStack() as stack:
        cluster.stand_in_for_ssh()
        managers = {number: stack.enter_context(SystemdHost(cluster[number])) for number in (2, SERVER)}
        for number in (1, 3):
            stack.callback(end, cluster[number], DEVICE_PID)
        cluster.lab.start(1, 3)
        managers[2].systemctl("start", "corosync")
        wait_until(lambda: votes(cluster, 1) == (True, 3, 3), "three members")
        watchers = [cluster[number].popen(sys.executable, "-c", QUORUM_WATCH) for number in (1, 3)]
        run(cluster, f"device add node4={cluster[SERVER].address} --algorithm lms")
        assert managers[2].show("ActiveState", "corosync-qdevice") == "active"
        assert managers[SERVER].show("ActiveState", "corosync-qnetd") == "active"
        assert votes(cluster, 3) == (True, 5, 5)
        run(cluster, "node remove node2")
        assert {managers[2].show("ActiveState", unit) for unit in ("corosync", "corosync-qdevice")} <= {"inactive", "failed"}
        assert [votes(cluster, number) for number in (1, 3)] == [(True, 3, 3)] * 2
        assert [finish(watcher) for watcher in watchers] == [0, 0]
