"""Installs the Debian package on a booted machine, and checks its unit and files."""

from __future__ import annotations

from corosynclab import wait_until
from devtools.hosts.container import NAME, Machine
from devtools.stack.installation import SEED

DEBIAN = ("systemd-sysv", "dbus", "procps", "python3-venv", "corosync", "pacemaker", "pacemaker-cli-utils")
STOCK = f"""
cd /root
dpkg-deb --raw-extract corosyncd.deb next
sed -i "s/$(dpkg-deb --field corosyncd.deb Version)/1:&/g" next/DEBIAN/control
dpkg-deb -Znone --build next corosyncd-next.deb
rm -r next
apt-get install --yes --reinstall --download-only corosync
apt-get install --yes --download-only ./corosyncd.deb
install --owner=hacluster --group=haclient --mode=600 /dev/stdin /var/lib/pacemaker/cib/cib.xml <<END
{SEED}
END
"""
"""Make the same package with a higher version, and fetch what a machine without a network will install."""
CONFIGURE = f"""
corosyncctl config new {NAME}=127.0.0.1 --output /root/corosync.yaml
corosyncctl config convert /root/corosync.yaml --output /etc/corosync/corosync.conf
"""
SERVICES = ("corosync.service", "pacemaker.service")


def migrate(machine: Machine, *packages: str) -> None:
    """Install our package while the distribution's corosync and Pacemaker run, configure it, and power off."""
    machine.boot()
    machine.run("systemctl", "enable", "--now", *SERVICES)
    install(machine, *packages)
    machine.run("sh", "-euc", CONFIGURE)
    machine.power_off()


def wait_online(node: Machine) -> None:
    """Wait until Pacemaker has the node.

    Do so before stopping it after a boot: a pacemakerd that is stopped as it forks its children waits for them indefinitely.
    """
    wait_until(
        lambda: f"* Online: [ {NAME} ]" in node.run("crm_mon", "-1", check=False).stdout,
        "Pacemaker online",
        explain=lambda: node.run("journalctl", "--no-pager", "--lines=100").stdout,
    )


def install(machine: Machine, *packages: str) -> str:
    """Install packages, by name or file, and return what apt has said."""
    return machine.run("apt-get", "install", "--yes", *packages).stdout


def running(machine: Machine) -> str:
    """The process of corosync.service, by id and command line."""
    pid = machine.run("systemctl", "show", "--property=MainPID", "--value", "corosync").stdout.strip()
    return machine.run("ps", "-o", "pid=,args=", "--pid", pid).stdout.strip()


def enabled(machine: Machine) -> str:
    """Whether the daemon starts at boot, in systemd's word."""
    return machine.run("systemctl", "is-enabled", "corosync", check=False).stdout.strip()


def check_unit(node, package):
    """Check that a package has all of its files, and that the unit starts its daemon."""
    assert "missing" not in node.run("dpkg", "--verify", package).stdout
    if package == "corosync":
        assert [path.name for path in node.root.glob("usr/lib/systemd/system/corosync.service*")] == ["corosync.service"]
    node.run("systemctl", "restart", "corosync")
    assert running(node).endswith("/usr/sbin/corosync -f") == (package == "corosync")
    assert enabled(node) == "enabled"


def check_nothing_is_left(node: Machine) -> None:
    """No file and no diversion of our package."""
    assert node.run("dpkg-divert", "--list", "*corosync*").stdout == ""
    assert node.run("find", "/etc", "/usr", "-name", "corosync*.distrib*").stdout == ""
    marked = node.run("grep", "-rl", "Installed by corosyncctl", "/etc", "/usr/lib/systemd", "/usr/share/man", check=False)
    assert marked.stdout == ""
    assert node.run("ls", "-d", "/usr/lib/corosyncd", "/usr/lib/python3/dist-packages/libcpg", check=False).stdout == ""
