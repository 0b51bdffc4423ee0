"""Lab nodes as hosts: each has its own systemd, which runs the real units in a cgroup, and a power switch."""

import contextlib
import os
import shutil
import subprocess
import time
from pathlib import Path
from typing import NamedTuple, Self

from corosyncctl.commands.install import items
from corosynclab import DEADLINE, Node, wait_until
from corosynclab.namespaces import Namespaces
from corosynclab.node import NodeOwner
from corosynclab.waiting import execute

AGENTS = Path(__file__).with_name("agents")
PACKAGED_UNITS = Path("/lib/systemd/system")
SEED = """
<cib crm_feature_set="3.0.14" validate-with="pacemaker-3.0" admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="lab">
        <nvpair id="lab-fencing" name="stonith-enabled" value="false"/>
        <nvpair id="lab-election" name="dc-deadtime" value="2s"/>
      </cluster_property_set>
    </crm_config>
    <nodes/><resources/><constraints/>
  </configuration>
  <status/>
</cib>
"""
"""The initial CIB: no fencing, and a wait of 2 s instead of 20 s for an existing DC."""
DROP_IN = """
[Service]
# The lab's files are in /tmp, and there is no journal.
PrivateTmp=no
StandardOutput=append:/var/log/corosync/output
StandardError=inherit
"""
BOOT = """
hostname {name}
mount -t tmpfs tmpfs /dev/shm
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount --bind {folder}/pacemaker /var/lib/pacemaker
mount -t overlay overlay -o lowerdir={folder}/sbin:/usr/sbin /usr/sbin
mount -t overlay overlay -o lowerdir={agents}:/usr/lib/ocf/resource.d/heartbeat /usr/lib/ocf/resource.d/heartbeat
mkdir -p /run/systemd/system /run/.config/systemd/user {folder}/enabled
# Which units are enabled or masked outlives a boot.
mount --bind {folder}/enabled /run/.config/systemd/user
export HOME=/run XDG_RUNTIME_DIR=/run SYSTEMD_UNIT_PATH=/run/.config/systemd/user:{folder}/units LAB_FOLDER={folder}/..
export PCMK_logfile=/var/log/corosync/pacemaker.log
# The hosts see all of the machine's processes, and must not wait for an sbd among them.
export SBD_SYNC_RESOURCE_STARTUP=no
exec /lib/systemd/systemd --user --unit=basic.target --log-target=console
"""
RESET = """
umount --lazy /dev/shm /sys/fs/cgroup /usr/sbin /usr/lib/ocf/resource.d/heartbeat
mount -t tmpfs tmpfs /run
"""
"""Discards a host's volatile state, and the mounts that BOOT cannot repeat."""
POWER_OFF = """#!/usr/bin/env -S nsenter --target={outside} --mount --cgroup sh -e
# The link goes first, because a host that loses power sends nothing more.
ip -n {switch} link set {cable} down
echo 1 >{cgroup}/cgroup.kill
timeout {deadline} sh -c 'until grep -q "populated 0" {cgroup}/cgroup.events; do sleep 0.01; done'
read -r now _ </proc/uptime
echo "$now {name} off" >>{folder}/../history
"""


class Event(NamedTuple):
    """A line of the history that the resource agent and the power switches write."""

    time: float
    host: str
    kind: str
    """``start``, ``stop`` or ``off``."""
    resource: str = ""


def seed_state(state: Path) -> None:
    """Create a node's /var/lib/pacemaker at ``state``, with SEED as its configuration."""
    for folder in (state, *(state / name for name in ("cib", "pengine", "cores", "blackbox"))):
        folder.mkdir(mode=0o750)
        shutil.chown(folder, "hacluster", "haclient")
    seed = state / "cib" / "cib.xml"
    seed.write_text(SEED)
    seed.chmod(0o600)
    shutil.chown(seed, "hacluster", "haclient")


def now() -> float:
    """Return the current time in seconds, on the clock that the history uses."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def history(lab: NodeOwner) -> list[Event]:
    path = lab.folder / "history"
    lines = path.read_text().splitlines() if path.exists() else []
    return [Event(float(seconds), *words) for seconds, *words in map(str.split, lines)]


class Host:
    """A node that is booted for the duration of a ``with`` statement."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.name = f"node{node.number}"
        hierarchy = execute("findmnt", "--types=cgroup2", "--first-only", "--noheadings", "--output=TARGET").stdout.strip()
        self._cgroup = Path(hierarchy, f"{node.lab.name}-{self.name}")

    def __enter__(self) -> Self:
        self._install()
        self._boot()
        return self

    def __exit__(self, *_: object) -> None:
        self.power_off()
        self._reap()

    def power_off(self) -> None:
        """Cut the host's power, as a fence does."""
        execute(self.node.folder / "power-off")

    def power_on(self) -> None:
        """Boot a fenced host again, with its disk and its packet filters. It still counts as fenced."""
        self._reap()
        self.node.run("sh", "-ec", RESET)
        self.node.faults.plug()
        self._boot()

    def _boot(self) -> None:
        node, network = self.node, self.node.lab.network
        assert isinstance(network, Namespaces)
        values = {"name": self.name, "folder": node.folder, "cgroup": self._cgroup, "agents": AGENTS, "deadline": DEADLINE}
        switch = node.folder / "power-off"
        switch.write_text(
            POWER_OFF.format(outside=os.getpid(), switch=network.switch, cable=network.cable(node.number), **values)
        )
        switch.chmod(0o700)
        self._cgroup.mkdir()
        join = ("sh", "-ec", 'echo $$ >"$0"; exec "$@"', self._cgroup / "cgroup.procs")
        boot = network.enter(node.number, ("unshare", "--cgroup", "--uts", "sh", "-ec", BOOT.format(**values)), Path("/"))
        with node.output.open("a") as log:
            self._systemd = subprocess.Popen(
                [*join, *boot], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=node.environment()
            )

    def _reap(self) -> None:
        self._systemd.wait(DEADLINE)
        execute("find", self._cgroup, "-depth", "-type", "d", "-delete")

    def _install(self) -> None:
        folder = self.node.folder
        seed_state(folder / "pacemaker")
        (folder / "sbin").mkdir()
        shutil.copy(AGENTS / "fence_lab", folder / "sbin")
        units = folder / "units"
        (units / "service.d").mkdir(parents=True)
        (units / "service.d/lab.conf").write_text(DROP_IN)
        for name in ("basic.target", "network-online.target", "multi-user.target"):
            (units / name).write_text("[Unit]\n")
        for name in ("corosync.service", "corosync-qdevice.service", "pacemaker.service"):
            shutil.copy(PACKAGED_UNITS / name, units)
        if not self.node.upstream:
            unit = next(item for item in items(folder, openrc=False) if item.path.name == "corosync.service")
            (units / "corosync.service").write_text(str(unit.content))

    def output(self, command: str) -> str:
        """Run a command on this host and return its output, even if it fails."""
        return self.node.run(*command.split(), check=False).stdout

    def systemctl(self, *arguments: str, check: bool = True) -> str:
        return self.node.run("env", "XDG_RUNTIME_DIR=/run", "systemctl", "--user", *arguments, check=check).stdout.strip()

    def wait_booted(self) -> None:
        wait_until(lambda: self.systemctl("is-active", "basic.target", check=False) == "active", "systemd", self.node.log)

    def start(self, unit: str) -> None:
        """Queue the start of a unit."""
        self.wait_booted()
        self.systemctl("start", "--no-block", unit)

    def main_pid(self) -> int:
        pid = int(self.systemctl("show", "--property=MainPID", "--value", "corosync"))
        assert pid, f"{self.name}: the daemon is not running"
        return pid

    def processes(self) -> dict[int, str]:
        """Return the command line of each process, by pid."""
        pids: list[str] = []
        found = {}
        for cgroup, _, _ in os.walk(self._cgroup):
            with contextlib.suppress(OSError):  # systemd removes the cgroup of a unit that has stopped.
                pids += Path(cgroup, "cgroup.procs").read_text().split()
        for pid in pids:
            with contextlib.suppress(OSError):
                found[int(pid)] = Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ").strip()
        return found

    def crash(self) -> None:
        """End all of the host's processes without notice to its peers. It still has power, so Pacemaker must fence it."""
        self.node.faults.unplug()
        (self._cgroup / "cgroup.kill").write_text("1")

    def is_fenced(self) -> bool:
        return any(event.host == self.name and event.kind == "off" for event in history(self.node.lab))
