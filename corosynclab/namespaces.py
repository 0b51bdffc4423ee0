"""Nodes in network namespaces on one switch: for faults of the network, and for the distribution's Corosync. Needs root.

Each node has its own network, its own /run, and its own /etc/corosync, /var/lib/corosync and /var/log/corosync. The switch is a
namespace too, so that the host's own network and firewall see nothing of a lab. Addresses are 10.82.LAB.NODE
on link 0, 10.83.LAB.NODE on link 1, and so on; all links of a node go through one cable.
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

PROGRAMS: Final = ("ip", "nft", "unshare", "nsenter", "corosync", "corosync-quorumtool", "corosync-cmapctl", "corosync-cfgtool")
LABS: Final = range(1, 255)
PORT: Final = 5405
"""The default of totem.interface.mcastport."""
_CLONE_NEWNET: Final = 0x40000000
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def missing_requirements() -> list[str]:
    """What this machine lacks for a lab in namespaces, in words; empty when nothing."""
    missing = [] if os.geteuid() == 0 else ["root"]
    programs = [name for name in PROGRAMS if shutil.which(name) is None]
    if programs:
        missing.append(f"the programs {', '.join(programs)} (packages iproute2, nftables, util-linux, corosync)")
    return missing


class Namespaces:
    """A switch, and for each node a network namespace and a process that keeps its private mounts.

    Several labs can exist at once, also in several test runs: each holds a lock on its number.
    """

    port = PORT

    def __init__(self, numbers: Iterable[int], folder: Path, links: int = 1) -> None:
        """Build everything for these nodes, whose files are in ``folder``/nodeNUMBER. Raises LabError."""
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
            self._remove()  # Of a test run that was killed: the lock on the number says that nobody uses it.
            execute("ip", "netns", "add", self.switch)
            for bridge in range(len(self._numbers)):  # Bridge 0 is everybody's; the others are for partitions.
                execute("ip", "-n", self.switch, "link", "add", f"br{bridge}", "type", "bridge")
                execute("ip", "-n", self.switch, "link", "set", f"br{bridge}", "up")
            for number in self._numbers:
                self._build(number, folder / f"node{number}")
        except BaseException:
            self.close()
            raise

    def namespace(self, number: int) -> str:
        """The name of a node's network namespace."""
        return f"{self._prefix}n{number}"

    def cable(self, number: int) -> str:
        """The name of a node's port at the ``switch``, which is a namespace too."""
        return f"{self._prefix}v{number}"

    def _build(self, number: int, folder: Path) -> None:
        namespace, cable = self.namespace(number), self.cable(number)
        execute("ip", "netns", "add", namespace)
        far_end = ("peer", "name", "eth0", "netns", namespace)
        execute("ip", "link", "add", cable, "netns", self.switch, "type", "veth", *far_end)
        execute("ip", "-n", self.switch, "link", "set", cable, "master", "br0", "up")
        for address in self.addresses(number):
            execute("ip", "-n", namespace, "address", "add", f"{address}/24", "dev", "eth0")
        execute("ip", "-n", namespace, "link", "set", "eth0", "up")
        execute("ip", "-n", namespace, "link", "set", "lo", "up")
        execute("ip", "-n", namespace, "route", "add", "default", "dev", "eth0")
        for name in ("etc", "lib", "log"):
            (folder / name).mkdir(parents=True)
        binds = {"etc": "/etc/corosync", "lib": "/var/lib/corosync", "log": "/var/log/corosync"}
        script = "mount -t tmpfs tmpfs /run && "
        script += "".join(f"mkdir -p {to} && mount --bind {folder / name} {to} && " for name, to in binds.items())
        # No name server can be reached in here: without this the upstream daemon waits for one 6 s and more at start and reload.
        script += "echo 'hosts: files' >/run/nsswitch.conf && mount --bind /run/nsswitch.conf /etc/nsswitch.conf && "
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
            raise LabError(f"node {number}: the mount namespace could not be made")

    def run_at_switch(self, *command: str | Path) -> None:
        """Start a program in the switch's namespace, and wait until it prints "ready". It ends with the lab. Raises LabError."""
        words = ["ip", "netns", "exec", self.switch, "setsid", *map(str, command)]
        program = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self._switch_programs.append(program)
        assert program.stdout is not None
        if (line := program.stdout.readline()) != "ready\n":
            raise LabError(f"{command[0]} did not start: {line.strip()}")

    def close(self) -> None:
        """End every process in the namespaces, and delete them."""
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

    # What a node is here

    def addresses(self, number: int) -> list[str]:
        """The node's addresses in the nodelist, by link."""
        return [f"10.{82 + link}.{self.number}.{number}" for link in self._links]

    def subnet(self, link: int) -> str:
        """The addresses of all nodes on a link."""
        return f"10.{82 + link}.{self.number}.0/24"

    def instance(self, number: int) -> str | None:
        """None: each daemon is the only one of its network, and has the name that C programs use."""
        return None

    def sections(self, number: int, key_file: Path) -> dict[str, Any]:
        """Nothing: each node has a host's own folders, ports and names."""
        return {}

    def enter(self, number: int, command: Sequence[str], folder: Path) -> list[str]:
        """The command line that runs a command on the node, with ``folder`` as its working directory."""
        return ["nsenter", f"--target={self._holders[number].pid}", "--mount", "--net", f"--wd={folder}", "--", *command]

    @contextlib.contextmanager
    def inside(self, number: int) -> Iterator[None]:
        """Sockets that this thread makes inside the block belong to the node's network, and stay there afterwards."""
        with open("/proc/thread-self/ns/net") as home, open(f"/run/netns/{self.namespace(number)}") as away:
            _enter_network(away)
            try:
                yield
            finally:
                _enter_network(home)

    def started(self, number: int, process: subprocess.Popen[Any]) -> None:
        """Nothing has to be done for a new daemon."""

    # Faults

    def partition(self, groups: Sequence[Collection[int]]) -> None:
        """Only nodes of one group can reach each other."""
        for bridge, group in enumerate(groups):
            for number in group:
                execute("ip", "-n", self.switch, "link", "set", self.ports[number], "master", f"br{bridge}")

    def plug(self, number: int, *, into_switch: bool) -> None:
        """Plug a node's cable in or out."""
        execute("ip", "-n", self.switch, "link", "set", self.cable(number), "up" if into_switch else "down")


def _enter_network(namespace: IO[str]) -> None:
    if _LIBC.setns(namespace.fileno(), _CLONE_NEWNET) != 0:
        raise LabError(f"setns: {os.strerror(ctypes.get_errno())}")


def _take_number() -> tuple[socket.socket, int]:
    """A lab number that no other run holds; the bound name is the lock, and ends with the process."""
    for number in LABS:
        lock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            lock.bind(f"\0corosyncd-lab-{number}")
        except OSError:
            lock.close()
        else:
            return lock, number
    raise LabError("every lab number is in use")
