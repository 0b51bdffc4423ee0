"""The package for Debian, in place of the distribution's: installed, booted, upgraded and removed on machines with systemd."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from corosynclab import wait_until
from tests.interop.machine import NAME, Machine, debian, missing_programs
from tests.interop.pacemaker import SEED

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]

RELEASES = (pytest.param("bookworm", marks=pytest.mark.extensive), "trixie")
DEBIAN = ("systemd-sysv", "dbus", "procps", "python3-venv", "corosync", "pacemaker", "pacemaker-cli-utils")
CHECKOUT = Path(__file__).parents[2]
PACKAGES = f"""
packaging/debian/build
mv dist/corosyncd_*.deb /root/corosyncd.deb
cd /root
dpkg-deb --raw-extract corosyncd.deb next
sed -i 's/^Version: /&1:/' next/DEBIAN/control
dpkg-deb -Znone --build next corosyncd-next.deb
rm -r next
apt-get update
apt-get install --yes --reinstall --download-only corosync
install --owner=hacluster --group=haclient --mode=600 /dev/stdin /var/lib/pacemaker/cib/cib.xml <<END
{SEED}
END
"""
"""Make our package and the same with a higher version, and fetch Debian's, for a machine that reaches no network."""
CONFIGURE = f"""
corosyncctl config new {NAME}=127.0.0.1 --output /root/corosync.yaml
corosyncctl config convert /root/corosync.yaml --output /etc/corosync/corosync.conf
"""
ADMINISTRATION = {
    "pcs status corosync": f"1          1 {NAME} (local)",
    "pcs quorum status": "Quorate:          Yes",
    "pcs cluster config": f"  {NAME}:",
    "pcs status": f"Online: [ {NAME} ]",
    "crm corosync status": "LINK ID 0 udp",
    "crm corosync show": f"name: {NAME}",
    "crm corosync get totem.transport": "knet",
    "crm status": f"Online: [ {NAME} ]",
}
"""What administrators of Pacemaker type, and what it shows."""
NEW_CLUSTER = (
    "systemctl start pcsd; echo hacluster:secret | chpasswd",
    f"pcs host auth {NAME} addr=127.0.0.1 -u hacluster -p secret",
    "pcs cluster config update totem token=3000",
    "corosync-cmapctl -g runtime.config.totem.token | grep '= 3000'",
    "pcs cluster destroy",
    f"pcs cluster setup another {NAME} addr=127.0.0.1 --start --wait=60",
)
"""A changed setting, which pcs sends to all nodes and has them read; then a cluster that pcs makes, with a key of its own."""
SERVICES = ("corosync.service", "pacemaker.service")


@pytest.fixture(scope="module", params=RELEASES)
def installed(request: pytest.FixtureRequest) -> Iterator[Machine]:
    """A machine that is off. Our package was installed while the distribution's corosync and Pacemaker ran."""
    missing = missing_programs()
    if missing:
        pytest.fail(f"a machine needs {', '.join(missing)}", pytrace=False)
    with debian(request.param, DEBIAN) as tree, Machine(tree) as machine:
        machine.prepare(PACKAGES, CHECKOUT)
        machine.boot()
        machine.run("systemctl", "enable", "--now", *SERVICES)
        install(machine, "/root/corosyncd.deb")
        machine.run("sh", "-euc", CONFIGURE)
        machine.power_off()
        yield machine


@pytest.fixture
def node(installed: Machine) -> Iterator[Machine]:
    """A copy of that machine, which has booted."""
    with Machine(installed.root) as machine:
        machine.boot()
        yield machine


@pytest.fixture(scope="module")
def administered(installed: Machine) -> Iterator[Machine]:
    """One that all read commands share, with Pacemaker online."""
    with Machine(installed.root) as machine:
        machine.prepare("apt-get install --yes --no-install-recommends pcs crmsh", CHECKOUT)
        machine.boot()
        wait_online(machine)
        yield machine


def wait_online(node: Machine) -> None:
    """Until Pacemaker has the node."""
    wait_until(
        lambda: f"* Online: [ {NAME} ]" in node.run("crm_mon", "-1", check=False).stdout,
        "Pacemaker online",
        explain=lambda: node.run("journalctl", "--no-pager", "--lines=100").stdout,
    )


def install(machine: Machine, package: str) -> str:
    """Install a package, by name or file, and return what apt has said."""
    return machine.run("apt-get", "install", "--yes", package).stdout


def running(machine: Machine) -> str:
    """The process of corosync.service, by id and command line."""
    pid = machine.run("systemctl", "show", "--property=MainPID", "--value", "corosync").stdout.strip()
    return machine.run("ps", "-o", "pid=,args=", "--pid", pid).stdout.strip()


def enabled(machine: Machine) -> str:
    """Whether the daemon starts at boot, in systemd's word."""
    return machine.run("systemctl", "is-enabled", "corosync", check=False).stdout.strip()


def test_pacemaker_comes_online_on_corosyncd_when_the_machine_boots(node: Machine) -> None:
    assert "corosyncd: executive" in running(node)
    wait_online(node)


@pytest.mark.parametrize(("command", "shown"), ADMINISTRATION.items())
def test_the_commands_of_pcs_and_crmsh_read_a_running_node(administered: Machine, command: str, shown: str) -> None:
    done = administered.run(*command.split(), check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert shown in done.stdout


def test_pcs_changes_a_cluster_makes_another_one_and_kills_it(administered: Machine) -> None:
    before = running(administered)
    for command in NEW_CLUSTER:
        administered.run("sh", "-euc", command)
    assert administered.run("corosyncctl", "status").stdout.startswith("another")
    pid, _ = running(administered).split(maxsplit=1)
    assert pid != before.split()[0]
    administered.run("pcs", "cluster", "kill")
    assert administered.run("kill", "-0", pid, check=False).returncode != 0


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


def test_what_is_left_of_the_distribution_s_package_can_be_purged(node: Machine) -> None:
    """Its scripts would disable the service of that name, and dpkg would delete corosync.conf."""
    configuration = node.run("cat", "/etc/corosync/corosync.conf").stdout
    node.run("apt-get", "purge", "--yes", "corosync")
    assert node.run("cat", "/etc/corosync/corosync.conf").stdout == configuration
    assert node.run("dpkg", "--verify", "corosyncd").stdout == ""
    assert enabled(node) == "enabled"
    node.run("systemctl", "restart", "corosync")
    assert "corosyncd: executive" in running(node)


def test_the_distribution_s_package_comes_back(node: Machine) -> None:
    configuration = node.run("cat", "/etc/corosync/corosync.conf").stdout
    install(node, "corosync")
    node.run("apt-get", "purge", "--yes", "corosyncd")
    assert re.search(r"/usr/sbin/corosync -f$", running(node))
    assert enabled(node) == "enabled"
    assert node.run("cat", "/etc/corosync/corosync.conf").stdout == configuration
    check_nothing_is_left(node)


def test_a_purge_leaves_the_cluster_s_configuration_and_nothing_else(node: Machine) -> None:
    node.run("apt-get", "purge", "--yes", "corosync")
    node.run("apt-get", "purge", "--yes", "corosyncd", "pacemaker*")  # Pacemaker depends on it
    assert node.run("sh", "-c", "ps -e -o args= | grep -i [c]orosync", check=False).stdout == ""
    assert node.run("ls", "/dev/shm").stdout == ""
    assert node.run("sh", "-c", "ls -d /var/*/corosync", check=False).stdout == ""
    of_no_package = "find /etc /run /usr -name '*corosync*' -exec dpkg-query --search {} + 2>&1 >/dev/null | sed 's/.* //'"
    assert node.run("sh", "-c", of_no_package).stdout.split() == ["/etc/corosync", "/etc/corosync/corosync.conf"]
    check_nothing_is_left(node)


def check_nothing_is_left(node: Machine) -> None:
    """No file and no diversion of our package."""
    assert node.run("dpkg-divert", "--list", "*corosync*").stdout == ""
    marked = node.run("grep", "-rl", "Installed by corosyncctl", "/etc", "/usr/lib/systemd", "/usr/share/man", check=False)
    assert marked.stdout == ""
    assert node.run("test", "-e", "/usr/lib/corosyncd", check=False).returncode == 1
