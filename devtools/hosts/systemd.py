"""A lab node as a host: it has its own systemd, which runs the real units in a cgroup, and a power switch.

That systemd is a user instance, and the host's ``systemctl`` addresses it. The host's /etc and /usr are overlays on this
machine's, so commands may change them. Like every process of a lab node, it cannot reboot this machine.
"""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, Self, TypeVar

from corosyncctl.commands.install import items
from corosynclab import DEADLINE, LabError, Node, wait_until
from corosynclab.namespaces import Namespaces
from corosynclab.node import COMMAND_POLL_SECONDS
from corosynclab.waiting import execute

T = TypeVar("T")

PACKAGED_UNITS: Final = Path("/lib/systemd/system")
SBD_PID_FILE: Final = Path("/run/sbd.pid")
_FILES: Final = {
    "etc/nsswitch.conf": "hosts: files\n",
    "usr/bin/systemctl": '#!/bin/sh\nHOME=/run XDG_RUNTIME_DIR=/run exec /usr/libexec/systemctl --user "$@"\n',
}
_DROP_IN: Final = """
[Service]
# The lab's files are in /tmp, and there is no journal.
PrivateTmp=no
StandardOutput=append:/var/log/corosync/output
StandardError=inherit
# A user instance has no other users, and would keep the state in its home directory.
User=
StateDirectory=
"""
_MOUNT: Final = """
cd {folder}
mount -t tmpfs tmpfs changes
for top in etc usr; do
    mkdir changes/$top changes/$top.work
    mount -t overlay overlay -o lowerdir=files/$top:/$top,upperdir=changes/$top,workdir=changes/$top.work /$top
done
mount --bind etc /etc/corosync
mount --bind systemd /etc/systemd/system
mount --bind pacemaker /var/lib/pacemaker
mount -t tmpfs tmpfs /dev/shm
# This machine's key must not reach the host, and its cloud provider must not choose the timers of setup.
for private in /etc/pacemaker /sys/class/dmi; do
    test ! -d $private || mount -t tmpfs -o mode=755 tmpfs $private
done
"""
_BOOT: Final = """
hostname {name}
umount --lazy /dev/shm
! mountpoint --quiet /sys/fs/cgroup || umount --lazy /sys/fs/cgroup
mount -t tmpfs tmpfs /dev/shm
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir -p /run/systemd/system /run/.config/systemd/user
mount --bind {folder}/systemd /run/.config/systemd/user
export HOME=/run XDG_RUNTIME_DIR=/run SYSTEMD_UNIT_PATH=/run/.config/systemd/user:{folder}/units LAB_FOLDER={folder}/..
export PCMK_logfile=/var/log/corosync/pacemaker.log
# The hosts see all of the machine's processes, and must not wait for an sbd among them.
export SBD_SYNC_RESOURCE_STARTUP=no
exec /lib/systemd/systemd --user --unit=basic.target --log-target=console
"""
_POWER_OFF: Final = """#!/usr/bin/env -S nsenter --target={outside} --mount --cgroup sh -e
# The link goes first, because a host that loses power sends nothing more.
ip -n {switch} link set {cable} down
touch {folder}/off
echo 1 >{cgroup}/cgroup.kill
timeout {deadline} sh -c 'until grep -q "populated 0" {cgroup}/cgroup.events; do sleep 0.01; done'
read -r now _ </proc/uptime
echo "$now {name} off" >>{folder}/../history
"""


def write_files(root: Path, files: Mapping[str, str]) -> None:
    """Write files by their paths below ``root``. Scripts become executable."""
    for name, text in files.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755 if text.startswith("#!") else 0o644)


class SystemdHost:
    """A node that is booted for the duration of a ``with`` statement. At first, no service is enabled.

    The program ``power-off`` in the node's folder is its power switch, which appends a line to the lab's ``history``.
    """

    def __init__(self, node: Node, files: Mapping[str, str] = {}, units: Mapping[str, str] = {}) -> None:
        """``files`` are added below /etc and /usr, and ``units`` to the packaged ones. Both map relative paths to their text."""
        self.node = node
        self.name = f"node{node.number}"
        self.daemon_unit = node.folder / "systemd/corosync.service"
        """The file through which corosyncd replaces the distribution's daemon."""
        self._files, self._units = files, units
        hierarchy = execute("findmnt", "--types=cgroup2", "--first-only", "--noheadings", "--output=TARGET").stdout.strip()
        self._cgroup = Path(hierarchy, f"{node.lab.name}-{self.name}")
        self._systemd: subprocess.Popen[bytes] | None = None

    def __repr__(self) -> str:
        return self.name

    def __enter__(self) -> Self:
        if SBD_PID_FILE.exists():
            raise LabError(f"this machine runs sbd ({SBD_PID_FILE}), which a panic of the lab's Pacemaker would make reset it")
        self._install()
        with contextlib.ExitStack() as stack:
            stack.push(self)
            self.boot(services=False)
            self.select_daemon(upstream=self.node.upstream)
            stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        if self._systemd:
            self.power_off()
            self._reap()

    def _install(self) -> None:
        folder, network = self.node.folder, self.node.lab.network
        assert isinstance(network, Namespaces)
        units = {"network-online.target": "[Unit]\n", "multi-user.target": "[Unit]\n"}
        units["basic.target"] = "[Unit]\nBefore=corosync.service pacemaker.service\n"  # This keeps their exit statuses loaded.
        for name in ("corosync", "corosync-qdevice", "corosync-qnetd", "pacemaker"):
            units[f"{name}.service"] = (PACKAGED_UNITS / f"{name}.service").read_text()
        write_files(folder / "units", {**units, "service.d/lab.conf": _DROP_IN, **self._units})
        write_files(folder / "files", {**_FILES, **self._files})
        for name in ("changes", "systemd", "files/usr/libexec"):
            (folder / name).mkdir(exist_ok=True)
        shutil.copy("/bin/systemctl", folder / "files/usr/libexec")
        for name in ("", "cib", "pengine", "cores", "blackbox"):
            (folder / "pacemaker" / name).mkdir(mode=0o750)
            shutil.chown(folder / "pacemaker" / name, "hacluster", "haclient")
        values = {"name": self.name, "folder": folder, "cgroup": self._cgroup, "deadline": DEADLINE, "outside": os.getpid()}
        switch = _POWER_OFF.format(switch=network.switch, cable=network.cable(self.node.number), **values)
        write_files(folder, {"power-off": switch})
        self.run("sh", "-ec", _MOUNT.format(folder=folder))

    def select_daemon(self, *, upstream: bool) -> None:
        """Choose what corosync.service starts next: the distribution's Corosync, or corosyncd."""
        self.daemon_unit.unlink(missing_ok=True)
        if not upstream:
            unit = next(item for item in items(self.node.folder, openrc=False) if item.path.name == self.daemon_unit.name)
            self.daemon_unit.write_text(unit.content)
        self.systemctl("daemon-reload")

    # Power

    @property
    def powered(self) -> bool:
        return self._systemd is not None and not (self.node.folder / "off").exists()

    def boot(self, *, services: bool = True) -> None:
        """Turn the host on unless it is, and start its enabled ``services``. It keeps its packet filters. Raises LabError."""
        if not self.powered:
            self._start_systemd()
        if services:
            self.systemctl("start", "multi-user.target")

    def _start_systemd(self) -> None:
        node = self.node
        self._reap()
        self.run("mount", "-t", "tmpfs", "tmpfs", "/run")
        node.faults.plug()
        self._cgroup.mkdir()
        join = ("sh", "-ec", 'echo $$ >"$0"; exec "$@"', f"{self._cgroup}/cgroup.procs")
        boot = ("unshare", "--cgroup", "--uts", "sh", "-ec", _BOOT.format(name=self.name, folder=node.folder))
        with node.output.open("a") as log:
            command = [*join, *node.lab.network.enter(node.number, boot, Path("/"))]
            self._systemd = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=node.environment())
        wait_until(lambda: self.systemctl("is-active", "basic.target", check=False) == "active", "systemd", node.log)
        (node.folder / "off").unlink(missing_ok=True)

    def power_off(self) -> None:
        execute(self.node.folder / "power-off")

    def crash(self) -> None:
        """End all of the host's processes without notice to its peers. It still has power, so Pacemaker must fence it."""
        self.node.faults.unplug()
        (self._cgroup / "cgroup.kill").write_text("1")

    def _reap(self) -> None:
        if self._systemd:
            self._systemd.wait(DEADLINE)
            self._systemd = None
            execute("find", self._cgroup, "-depth", "-type", "d", "-delete")

    # Commands

    def run(self, *command: str | Path, check: bool = True, timeout: float = DEADLINE) -> subprocess.CompletedProcess[str]:
        return self.node.run(*command, check=check, timeout=timeout)

    def output(self, command: str) -> str:
        """Run a command, which is split at whitespace, and return its output even if it fails."""
        return self.run(*command.split(), check=False).stdout

    def poll(self, command: str, accept: Callable[[str], T], what: str) -> T:
        """Repeat a command until ``accept(output)`` is true, and return that result. Raises LabError."""

        def explain() -> str:
            return f"{command}:\n{self.output(command)}\n{self.node.log()}"

        return wait_until(lambda: accept(self.output(command)), f"{self.name}: {what}", explain, interval=COMMAND_POLL_SECONDS)

    def systemctl(self, *arguments: str, check: bool = True) -> str:
        return self.run("systemctl", *arguments, check=check).stdout.strip()

    def show(self, name: str, unit: str = "corosync") -> str:
        """Return a property of a unit."""
        return self.systemctl("show", "--value", f"--property={name}", unit)

    def start(self, unit: str) -> None:
        """Queue the start of a unit."""
        self.systemctl("start", "--no-block", unit)

    # Processes

    def main_pid(self) -> int:
        pid = int(self.show("MainPID"))
        assert pid, f"{self.name}: the daemon is not running"
        return pid

    def processes(self, prefix: str = "") -> dict[int, str]:
        """Return the command lines that start with ``prefix``, by pid."""
        pids: list[str] = []
        found = {}
        for cgroup, _, _ in os.walk(self._cgroup):
            with contextlib.suppress(OSError):  # systemd removes the cgroup of a unit that has stopped.
                pids += Path(cgroup, "cgroup.procs").read_text().split()
        for pid in pids:
            with contextlib.suppress(OSError):
                found[int(pid)] = Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ").strip()
        return {pid: line for pid, line in found.items() if line.startswith(prefix)}

    def engine_pid(self, engine: str) -> int:
        (pid,) = (pid for pid, title in self.processes("corosyncd: ").items() if title.split()[1] == engine)
        return pid
