"""Runs nodes in network namespaces on one switch, for network faults and for the distribution's Corosync. Needs root.

Each node has its own network, /run, /etc/corosync, /var/lib/corosync and /var/log/corosync. The switch is also a namespace, which
isolates the lab from the host's network and firewall. Addresses are 10.82.LAB.NODE on link 0, 10.83.LAB.NODE on link 1, and so
on. All of a node's links share one cable.

The nodes share this machine's kernel, which Pacemaker reboots when it panics. So a node's programs lack both means to do that:
the capability CAP_SYS_BOOT, and /proc/sysrq-trigger.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import IO, Any, Final

from corosynclab.processes import remove_shared_files
from corosynclab.waiting import LabError, execute

PROGRAMS: Final = (
    "ip",
    "nft",
    "unshare",
    "nsenter",
    "setpriv",
    "corosync",
    "corosync-quorumtool",
    "corosync-cmapctl",
    "corosync-cfgtool",
)
LABS: Final = range(1, 255)
PORT: Final = 5405
"""The default of totem.interface.mcastport."""
_CLONE_NEWNET: Final = 0x40000000
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def missing_requirements() -> list[str]:
    """Return descriptions of the missing prerequisites for a lab in namespaces, if any."""
    missing = [] if os.geteuid() == 0 else ["root"]
    programs = [name for name in PROGRAMS if shutil.which(name) is None]
    if programs:
        missing.append(f"the programs {', '.join(programs)} (packages iproute2, nftables, util-linux, corosync)")
    return missing


class Namespaces:
    """A switch, plus a network namespace for each node and a process that keeps its mount namespace alive.

    Each lab locks its number, so several can coexist, even across test runs.
    """

    port = PORT

    def __init__(self, numbers: Iterable[int], folder: Path, links: int = 1) -> None:
        """Create the switch and the namespaces. Each node's files are in ``folder``/nodeNUMBER. Raises LabError."""
        if missing := missing_requirements():
            raise LabError(f"a lab in network namespaces needs {'; '.join(missing)}")
        self._lock, self.number = _take_number()
        self._prefix = f"cl{self.number}"
        self.switch = f"{self._prefix}sw"
        self._numbers = tuple(numbers)
        self._links = range(links)
        self._holders: dict[int, subprocess.Popen[str]] = {}
        self._switch_programs: list[subprocess.Popen[str]] = []
        self.ports = {number: self.cable(number) for number in self._numbers}
        """The device through which each node's traffic enters the switch: its cable, or the end of a delay line."""
        try:
            self._remove()  # Clean up after a killed test run. Holding the lock proves that these namespaces are unused.
            _ip(f"netns add {name}" for name in (self.switch, *map(self.namespace, self._numbers)))
            # All nodes start on bridge 0. The others are for partitions.
            commands = [f"link add br{bridge} up type bridge" for bridge in range(len(self._numbers))]
            for number in self._numbers:
                commands.append(f"link add {self.cable(number)} type veth peer name eth0 netns {self.namespace(number)}")
                commands.append(f"link set {self.cable(number)} master br0 up")
            _ip(commands, self.switch)
            for number in self._numbers:
                self._build(number, folder / f"node{number}")
        except BaseException:
            self.close()
            raise

    def namespace(self, number: int) -> str:
        """Return the name of a node's network namespace."""
        return f"{self._prefix}n{number}"

    def cable(self, number: int) -> str:
        """Return the name of a node's interface in the ``switch`` namespace."""
        return f"{self._prefix}v{number}"

    def _build(self, number: int, folder: Path) -> None:
        namespace = self.namespace(number)
        addresses = [f"address add {address}/24 dev eth0" for address in self.addresses(number)]
        _ip([*addresses, "link set eth0 up", "link set lo up", "route add default dev eth0"], namespace)
        for name in ("etc", "lib", "log"):
            (folder / name).mkdir(parents=True)
        binds = {"etc": "/etc/corosync", "lib": "/var/lib/corosync", "log": "/var/log/corosync"}
        script = f"mount -t tmpfs tmpfs /run && mkdir -p {' '.join(binds.values())} && "
        script += "".join(f"mount --bind {folder / name} {to} && " for name, to in binds.items())
        # DNS is unreachable here, and upstream's daemon would wait 6 s or more for it at each start and reload.
        script += "echo 'hosts: files' >/run/nsswitch.conf && mount --bind /run/nsswitch.conf /etc/nsswitch.conf && "
        script += "{ test ! -e /proc/sysrq-trigger || mount --bind /dev/null /proc/sysrq-trigger; } && "
        unshare = ("unshare", "--mount", "--propagation", "private")
        holder = subprocess.Popen(
            ["ip", "netns", "exec", namespace, *unshare, "sh", "-c", f"{script} echo ready && exec sleep infinity"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
        )
        self._holders[number] = holder
        assert holder.stdout is not None
        if holder.stdout.readline() != "ready\n":
            raise LabError(f"node {number}: cannot create the mount namespace")

    def run_at_switch(self, *command: str | Path) -> None:
        """Start a program in the switch's namespace, and wait until it prints "ready". ``close`` kills it. Raises LabError."""
        words = ["ip", "netns", "exec", self.switch, "setsid", *map(str, command)]
        program = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self._switch_programs.append(program)
        assert program.stdout is not None
        if (line := program.stdout.readline()) != "ready\n":
            raise LabError(f"{command[0]} did not start: {line.strip()}")

    def close(self) -> None:
        """Kill every process in the namespaces, and delete them."""
        for process in (*self._holders.values(), *self._switch_programs):
            process.kill()
            process.communicate()
        self._remove()
        self._lock.close()

    def _remove(self) -> None:
        existing = {line.split()[0] for line in execute("ip", "netns", "list").stdout.splitlines() if line}
        for name in sorted(existing):
            if name == self.switch or name.startswith(f"{self._prefix}n"):
                for pid in map(int, execute("ip", "netns", "pids", name, check=False).stdout.split()):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)
                    remove_shared_files(pid)
                execute("ip", "netns", "delete", name, check=False)

    # Per-node settings

    def addresses(self, number: int) -> list[str]:
        """Return the node's addresses, by link."""
        return [f"10.{82 + link}.{self.number}.{number}" for link in self._links]

    def subnet(self, link: int) -> str:
        """Return the subnet of a link."""
        return f"10.{82 + link}.{self.number}.0/24"

    def instance(self, number: int) -> str | None:
        """Return None. Each daemon is alone in its namespace, so it uses the default name that C clients expect."""
        return None

    def sections(self, number: int, key_file: Path) -> dict[str, Any]:
        """Return no extra configuration, because each node has private copies of the default paths, ports and names."""
        return {}

    def enter(self, number: int, command: Sequence[str], folder: Path) -> list[str]:
        """Return a command line that runs ``command`` in the node's namespaces, with ``folder`` as its working directory."""
        nsenter = ("nsenter", f"--target={self._holders[number].pid}", "--mount", "--net", f"--wd={folder}")
        return ["setpriv", "--bounding-set=-sys_boot", "--", *nsenter, "--", *command]

    @contextlib.contextmanager
    def inside(self, number: int) -> Iterator[None]:
        """Switch this thread to the node's network. Sockets created in the block remain in that network afterwards."""
        with open("/proc/thread-self/ns/net") as home, open(f"/run/netns/{self.namespace(number)}") as away:
            _enter_network(away)
            try:
                yield
            finally:
                _enter_network(home)

    def started(self, number: int, process: subprocess.Popen[Any]) -> None:
        """Do nothing, because partitions are applied at the switch."""

    # Network faults

    def partition(self, groups: Sequence[Collection[int]]) -> None:
        """Allow traffic only between nodes of the same group."""
        for bridge, group in enumerate(groups):
            for number in group:
                execute("ip", "-n", self.switch, "link", "set", self.ports[number], "master", f"br{bridge}")

    def plug(self, number: int, *, into_switch: bool) -> None:
        """Connect or disconnect a node's cable."""
        execute("ip", "-n", self.switch, "link", "set", self.cable(number), "up" if into_switch else "down")


def _ip(commands: Iterable[str], namespace: str | None = None) -> None:
    """Run several ip(8) commands in one process. Raises LabError at the first that fails."""
    execute("ip", *(["-n", namespace] if namespace else []), "-batch", "-", stdin="".join(f"{line}\n" for line in commands))


def _enter_network(namespace: IO[str]) -> None:
    if _LIBC.setns(namespace.fileno(), _CLONE_NEWNET) != 0:
        raise LabError(f"setns: {os.strerror(ctypes.get_errno())}")


def _take_number() -> tuple[socket.socket, int]:
    """Lock an unused lab number, and return the lock and the number.

    The lock is an abstract socket, so it is released on exit.
    """
    for number in LABS:
        lock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            lock.bind(f"\0corosyncd-lab-{number}")
        except OSError:
            lock.close()
        else:
            return lock, number
    raise LabError("every lab number is in use")
