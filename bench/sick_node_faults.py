"""The faults that ``bench.sick_node`` injects."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Final

from corosynclab import Lab, Node

LARGEST_DATAGRAM: Final = 1000
"""The largest UDP length, in bytes, that the blackhole lets through."""


@contextmanager
def _unplugged(lab: Lab, node: Node) -> Iterator[None]:
    node.faults.unplug()
    try:
        yield
    finally:
        node.faults.plug()


@contextmanager
def _paused(lab: Lab, node: Node) -> Iterator[None]:
    pids = list(node.processes())

    def send(number: int) -> None:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    send(signal.SIGSTOP)
    try:
        yield
    finally:
        send(signal.SIGCONT)


@contextmanager
def _killed(lab: Lab, node: Node) -> Iterator[None]:
    node.kill()
    yield
    node.start()


@contextmanager
def _firewall(node: Node, match: str) -> Iterator[None]:
    """Drop the inbound packets that match."""
    chain = "add table inet sick; add chain inet sick input { type filter hook input priority 0; }"
    node.run("nft", f"{chain}; add rule inet sick input {match} drop")
    try:
        yield
    finally:
        node.faults.clear()


def _blackhole(lab: Lab, node: Node) -> AbstractContextManager[None]:
    return _firewall(node, f'iifname "eth0" udp length > {LARGEST_DATAGRAM}')


@contextmanager
def _lossy(lab: Lab, node: Node) -> Iterator[None]:
    """Drop 60 % of packets both ways. Outbound ones are dropped by the receivers, since a local drop would fail ``sendmsg``."""
    lost = "meta l4proto udp numgen random mod 100 < 60"
    with contextlib.ExitStack() as stack:
        for other in lab:
            source = 'iifname "eth0"' if other is node else f"ip saddr {node.address}"
            stack.enter_context(_firewall(other, f"{source} {lost}"))
        yield


@contextmanager
def _cut_from_peer(lab: Lab, node: Node) -> Iterator[None]:
    peer = lab[node.number - 1]
    with _firewall(node, f"ip saddr {peer.address}"), _firewall(peer, f"ip saddr {node.address}"):
        yield


@dataclass(frozen=True, slots=True)
class Sickness:
    """A fault that lasts ``down`` seconds and recurs after ``up`` seconds. By default it lasts for the whole run."""

    title: str
    fault: Callable[[Lab, Node], AbstractContextManager[None]]
    down: float = 0
    up: float = 0
    large_messages: bool = False
    """The load includes large safe messages, and the MTU is fixed so that path MTU discovery cannot repair the fault."""

    def outages(self, seconds: float) -> list[tuple[float, float]]:
        """Return the start and end of each outage. The last one ends with the run, so the time of repair is known."""
        if not self.down or seconds <= self.down:
            return [(0.0, seconds)]
        period = self.down + self.up
        ends = [seconds - turn * period for turn in range(int((seconds - self.down) // period) + 1)]
        return [(end - self.down, end) for end in reversed(ends)]

    def __str__(self) -> str:
        return f"{self.title}, {self.down:g} s down and {self.up:g} s up" if self.down else self.title


SICKNESSES: Final = {
    "flap-7-3": Sickness("flapping cable", _unplugged, 7, 3),
    "flap-7-20": Sickness("flapping cable", _unplugged, 7, 20),
    "flap-20-60": Sickness("flapping cable", _unplugged, 20, 60),
    "pause-7-10": Sickness("pauses", _paused, 7, 10),
    "pause-7-40": Sickness("pauses", _paused, 7, 40),
    "crash-3-10": Sickness("crash loop", _killed, 3, 10),
    "blackhole": Sickness("receives no large packets", _blackhole, large_messages=True),
    "loss": Sickness("60 % loss in both directions", _lossy),
    "one-peer": Sickness("one peer unreachable", _cut_from_peer),
}
