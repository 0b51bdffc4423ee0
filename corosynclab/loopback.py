"""Nodes on this machine's loopback addresses: no rights are needed, and every program of the machine can reach them."""

from __future__ import annotations

import random
import socket
import subprocess
from collections.abc import Collection, Iterable, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from pathlib import Path
from typing import Any, Final

from corosynclab import socket_filter
from corosynclab.waiting import LabError, wait_until

PORTS: Final = range(12_000, 30_000)
"""Below the range from which the kernel takes ports for others."""


class Loopback:
    """Node N has the address 127.0.0.N and an instance name of its own; the UDP port is the whole lab's."""

    def __init__(self, name: str, numbers: Iterable[int]) -> None:
        """``name`` is nobody else's on this machine."""
        self._name = name
        self._processes: dict[int, subprocess.Popen[Any]] = {}
        self._unreachable: dict[int, list[str]] = {number: [] for number in numbers}
        """By node: the addresses whose datagrams it does not receive."""
        self.port, self._claim = free_port(address for number in self._unreachable for address in self.addresses(number))

    def addresses(self, number: int) -> list[str]:
        """The node's addresses in the nodelist: one."""
        return [f"127.0.0.{number}"]

    def instance(self, number: int) -> str | None:
        """By which programs name the node's daemon."""
        return f"{self._name}-{number}"

    def sections(self, number: int, key_file: Path) -> dict[str, Any]:
        """What the node's configuration needs here."""
        return {
            "totem": {"interface": [{"linknumber": 0, "mcastport": self.port}], "keyfile": str(key_file)},
            "system": {"instance": self.instance(number), "local_node": str(number), "sched_rr": "no"},
        }

    def enter(self, number: int, command: Sequence[str], folder: Path) -> list[str]:
        """The command line that runs a command on the node, with ``folder`` as its working directory."""
        return list(command)

    def inside(self, number: int) -> AbstractContextManager[None]:
        """Sockets made inside the block belong to the node's network."""
        return nullcontext()

    def started(self, number: int, process: subprocess.Popen[Any]) -> None:
        """Take note of a node's new daemon. One that is to be cut off is waited for until it has its sockets."""
        self._processes[number] = process
        if self._unreachable[number]:
            wait_until(lambda: process.poll() is not None or self._filter(number), f"node {number} to open its sockets")

    def partition(self, groups: Sequence[Collection[int]]) -> None:
        """Only nodes of one group can reach each other."""
        for group in groups:
            for number in group:
                self._unreachable[number] = [
                    address for other in self._unreachable if other not in group for address in self.addresses(other)
                ]
                self._filter(number)

    def _filter(self, number: int) -> int:
        process = self._processes.get(number)
        if process is None or process.poll() is not None:
            return 0
        return socket_filter.drop_from(process.pid, self._unreachable[number])

    def close(self) -> None:
        """Let others have the port."""
        self._claim.close()


def free_port(addresses: Iterable[str]) -> tuple[int, socket.socket]:
    """A UDP port that is free on all these addresses, and what keeps other labs from it until it is closed. Raises LabError."""
    addresses = list(addresses)
    for port in random.sample(PORTS, 100):
        claim = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        with ExitStack() as stack:
            try:
                # Another lab may have found the port free as well, and not have started its nodes yet.
                claim.bind(f"\0corosynclab port {port}")
                for address in addresses:
                    stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM)).bind((address, port))
            except OSError:
                claim.close()
                continue
            return port, claim
    raise LabError("no free UDP port")
