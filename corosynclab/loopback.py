"""Runs nodes on loopback addresses. This needs no privileges, and any local client can reach them."""

from __future__ import annotations

import random
import socket
import subprocess
from collections.abc import Collection, Iterable, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from pathlib import Path
from typing import Any, Final

from corosynclab import socket_filter
from corosynclab.overrides import NO_REAL_TIME
from corosynclab.waiting import LabError, wait_until

PORTS: Final = range(12_000, 30_000)
"""Candidate UDP ports, below the kernel's ephemeral range."""


class Loopback:
    """A network in which node N has the address 127.0.0.N and its own instance name. All nodes use the same UDP port."""

    def __init__(self, name: str, numbers: Iterable[int]) -> None:
        """``name`` must be unique on this machine."""
        self._name = name
        self._processes: dict[int, subprocess.Popen[Any]] = {}
        self._unreachable: dict[int, list[str]] = {number: [] for number in numbers}
        """The blocked source addresses, by node."""
        self.port, self._claim = free_port(address for number in self._unreachable for address in self.addresses(number))

    def addresses(self, number: int) -> list[str]:
        """Return the node's only address, as a list."""
        return [f"127.0.0.{number}"]

    def instance(self, number: int) -> str | None:
        """Return the instance name by which clients select the node's daemon."""
        return f"{self._name}-{number}"

    def sections(self, number: int, key_file: Path) -> dict[str, Any]:
        """Return the configuration sections that a node needs on loopback."""
        return {
            "totem": {"interface": [{"linknumber": 0, "mcastport": self.port}], "keyfile": str(key_file)},
            "system": {"instance": self.instance(number), "local_node": str(number), **NO_REAL_TIME},
        }

    def enter(self, number: int, command: Sequence[str], folder: Path) -> list[str]:
        """Return ``command`` unchanged, because there is no namespace to enter."""
        return list(command)

    def inside(self, number: int) -> AbstractContextManager[None]:
        """Return a no-op context, because all nodes share the host's network."""
        return nullcontext()

    def started(self, number: int, process: subprocess.Popen[Any]) -> None:
        """Register a node's new daemon. If the node is partitioned, wait for its sockets and filter them."""
        self._processes[number] = process
        if self._unreachable[number]:
            wait_until(lambda: process.poll() is not None or self._filter(number), f"node {number} to open its sockets")

    def partition(self, groups: Sequence[Collection[int]]) -> None:
        """Allow traffic only between nodes of the same group."""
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
        """Release the UDP port for other labs."""
        self._claim.close()


def free_port(addresses: Iterable[str]) -> tuple[int, socket.socket]:
    """Return a UDP port that is free on all these addresses, and a socket that reserves it against other labs until closed.

    Raises LabError if none is found.
    """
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
