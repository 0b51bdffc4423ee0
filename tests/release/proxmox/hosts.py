"""Booted Debian machines with pmxcfs, sshd and either daemon, under the units of their packages.

The hosts start outside any cluster, as after an installation of Proxmox VE. Their shared folder is /lab in every machine.
"""

import contextlib
import json
import shutil

from corosynclab import wait_until
from corosynclab.namespaces import Namespaces
from devtools.hosts.container import Machine
from tests.release import packages
from tests.release.booted import SSH, shell
from tests.release.cache import CHECKOUT
from tests.release.proxmox import software

PROBE_SECONDS = 0.25
INSTALL = {
    "corosyncd": "apt-get install -y /root/corosyncd.deb",
    "corosync": "apt-get remove -y corosyncd",
}
"""The command that makes the unit start each daemon."""
PREPARE = """
echo 'deb [trusted=yes] file:/srv/debian ./' >/etc/apt/sources.list
rm -f /etc/apt/sources.list.d/*
apt-get update
dpkg --install /root/pve-cluster.deb
systemctl enable pve-cluster
systemctl disable corosync-qdevice corosync-qnetd
# A standalone Proxmox VE host has no configuration, and Proxmox's unit then skips the start.
rm /etc/corosync/corosync.conf
sed -i '/^\\[Unit\\]/a ConditionPathExists=/etc/corosync/corosync.conf' /usr/lib/systemd/system/corosync.service
"""


@contextlib.contextmanager
def image(daemon):
    """Yield the root file system of a host with this daemon."""
    pve_cluster = software.pve_cluster_package()
    with Machine(software.root_file_system()) as machine:
        shutil.copy(pve_cluster, machine.root / "root/pve-cluster.deb")
        shutil.copy(packages.current_package(software.RELEASE), machine.root / "root/corosyncd.deb")
        shutil.copytree(packages.corosync_archive(software.RELEASE), machine.root / "srv/debian")
        machine.prepare(PREPARE + SSH + INSTALL["corosyncd"] * (daemon == "corosyncd"), CHECKOUT)
        yield machine.root


class Hosts:
    """The machines pve1, pve2 and so on, by number."""

    def __init__(self, machines, network, folder):
        self.machines, self.network, self.folder = machines, network, folder

    def __getitem__(self, number):
        return self.machines[number]

    def address(self, number):
        return self.network.addresses(number)[0]

    def boot(self, number):
        names = "".join(f"{self.address(each)} {machine.name}\n" for each, machine in self.machines.items())
        (self[number].root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{names}")
        (self[number].root / "etc/nsswitch.conf").write_text("passwd: files\ngroup: files\nshadow: files\nhosts: files\n")
        self[number].boot(
            f"--network-namespace-path=/run/netns/{self.network.namespace(number)}",
            *("--bind=/dev/fuse", f"--bind={self.folder}:/lab", f"--bind-ro={CHECKOUT}:/src"),
        )

    @contextlib.contextmanager
    def cut(self, number):
        """Isolate a host."""
        self.network.partition([self.machines.keys() - {number}, [number]])
        try:
            yield
        finally:
            self.network.partition([self.machines])

    # Observations

    def view(self, number):
        """Return what pmxcfs knows of the cluster, which is what Proxmox VE displays. Return None if it knows of none."""
        members = json.loads(self[number].run("cat", "/etc/pve/.members", check=False).stdout or "{}")
        if "cluster" not in members:
            return None
        nodes = members["nodelist"].values()
        return {
            "config_version": members["cluster"]["version"],
            "quorate": bool(members["cluster"]["quorate"]),
            "nodes": sorted(node["id"] for node in nodes),
            "online": sorted(node["id"] for node in nodes if node["online"]),
        }

    def wait(self, probe, what):
        return wait_until(probe, what, self.logs, interval=PROBE_SECONDS)

    def wait_view(self, numbers, **expected):
        """Wait until these hosts see exactly each other online, and their views have the other expected values."""
        expected = {"online": sorted(numbers), "quorate": True} | expected
        for number in numbers:
            self.wait(lambda: expected.items() <= (self.view(number) or {}).items(), f"{expected} on pve{number}")  # noqa: B023

    def wait_file(self, number, name):
        self.wait(lambda: self[number].run("test", "-e", name, check=False).returncode == 0, f"{name} on pve{number}")

    def wait_exit(self, number):
        """Wait until a host's daemon has exited."""
        states = ("failed", "inactive")
        self.wait(lambda: shell(self[number], "systemctl show -P ActiveState corosync") in states, f"an exit on pve{number}")

    def daemon(self, number):
        """Return the name of the daemon that a host runs."""
        program = shell(self[number], "readlink /proc/$(systemctl show --property=MainPID --value corosync)/exe")
        return "corosyncd" if "python" in program else program.removeprefix("/usr/sbin/")

    def journal(self, number, *options):
        return self[number].run("journalctl", "--no-pager", "--output=short-precise", *options).stdout

    def logs(self):
        powered = [number for number, machine in self.machines.items() if machine.powered]
        return "\n".join(f"--- pve{number}: {self.view(number)}\n{self.journal(number, '--lines=25')}" for number in powered)

    def save_logs(self):
        for number, machine in self.machines.items():
            if machine.powered:
                (self.folder / f"{machine.name}.journal").write_text(self.journal(number))


@contextlib.contextmanager
def booted_hosts(images, folder):
    """Yield one host for each root file system. ``folder`` is an empty directory, and finally receives the journals."""
    numbers = range(1, len(images) + 1)
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(contextlib.closing(Namespaces(numbers, folder)))
        machines = {number: stack.enter_context(Machine(images[number - 1], f"pve{number}")) for number in numbers}
        hosts = Hosts(machines, network, folder)
        stack.callback(hosts.save_logs)
        for number in numbers:
            hosts.boot(number)
        yield hosts
