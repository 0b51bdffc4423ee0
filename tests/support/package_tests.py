"""The tests of an installed Debian package. A file that imports them provides the fixture ``installed``."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from devtools.hosts.container import Machine
from tests.support.packaged import SERVICES, check_nothing_is_left, check_unit, enabled, install, running, wait_online


@pytest.fixture
def node(installed: Machine) -> Iterator[Machine]:
    """A copy of that machine, which has booted."""
    with Machine(installed.root) as machine:
        machine.boot()
        yield machine


def test_pacemaker_comes_online_on_corosyncd_when_the_machine_boots(node: Machine) -> None:
    assert "corosync: executive" in running(node)
    assert node.run("pidof", "corosync").stdout.split() == running(node).split()[:1]
    wait_online(node)
    client = "import libcfg, libcmap, libcpg, libquorum, libsam, libvotequorum; print(libcpg.Cpg().local_nodeid())"
    assert node.run("python3", "-c", client).stdout == "1\n"


def test_doctor_fails_while_systemd_would_restart_the_daemon_under_pacemaker(node):
    def severity():
        findings = json.loads(node.run("corosyncctl", "doctor", "--json", check=False).stdout)["findings"]
        return next(each["severity"] for each in findings if each["rule"] == "restart")

    folder = "/etc/systemd/system/corosync.service.d"
    node.run("sh", "-ec", f"mkdir {folder}; printf '[Service]\\nRestart=always\\n' >{folder}/a.conf; systemctl daemon-reload")
    assert severity() == "fail"
    node.run("rm", "-r", folder)
    assert severity() == "fail"
    node.run("systemctl", "daemon-reload")
    assert severity() == "pass"


def test_systemctl_status_shows_why_a_start_failed(node):
    conflict = "s/^quorum {/&\\n expected_votes: 9999/"
    for damage, reason in (
        (f"sed -i '{conflict}; s/to_syslog: yes/to_syslog: no/' /etc/corosync/corosync.conf", "expected_votes is 9999"),
        ("rm /etc/corosync/corosync.conf", "corosyncctl config new"),
        ("echo COROSYNC_OPTIONS=-Z > /etc/default/corosync", "usage"),
    ):
        node.run("sh", "-euc", f"systemctl kill --signal=KILL pacemaker || true; systemctl stop pacemaker corosync; {damage}")
        assert node.run("systemctl", "start", "corosync", check=False).returncode != 0
        node.run("journalctl", "--sync")
        assert reason in node.run("systemctl", "status", "--full", "--lines=20", "corosync", check=False).stdout


def test_an_upgrade_leaves_the_running_daemon_alone_and_a_restart_takes_the_new_one(node: Machine) -> None:
    before = running(node)
    assert "the running daemon is still the old version" in install(node, "/root/corosyncd-next.deb")
    assert running(node) == before
    assert node.run("corosyncctl", "wait", "--quorate").returncode == 0
    node.run("systemctl", "restart", *SERVICES)
    assert running(node) != before
    assert enabled(node) == "enabled"


def test_removal_brings_corosync_back(node: Machine) -> None:
    configuration = node.run("cat", "/etc/corosync/corosync.conf").stdout
    node.run("apt-get", "purge", "--yes", "corosyncd")
    check_unit(node, "corosync")
    assert node.run("cat", "/etc/corosync/corosync.conf").stdout == configuration
    check_nothing_is_left(node)


def test_a_purge_leaves_the_cluster_s_configuration_and_nothing_else(node: Machine) -> None:
    node.run("apt-get", "purge", "--yes", "corosync", "pacemaker*")
    node.run("apt-get", "purge", "--yes", "corosyncd")
    assert node.run("sh", "-c", "ps -e -o args= | grep -i [c]orosync", check=False).stdout == ""
    assert node.run("ls", "/dev/shm").stdout == ""
    assert node.run("sh", "-c", "ls -d /var/*/corosync", check=False).stdout == ""
    of_no_package = "find /etc /run /usr -name '*corosync*' -exec dpkg-query --search {} + 2>&1 >/dev/null | sed 's/.* //'"
    assert node.run("sh", "-c", of_no_package).stdout.split() == ["/etc/corosync", "/etc/corosync/corosync.conf"]
    check_nothing_is_left(node)
