"""The former interface to sick nodes on a bare ring. New code uses ``corosyncsim.formed`` and the faults of a plan."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple

from corosyncd.totem.events import Queue
from corosyncd.totem.ring import Ring
from corosyncsim.cluster import Cluster
from corosyncsim.formed import RETURN_LIMIT as RETURN_LIMIT
from corosyncsim.formed import FormedCluster
from corosyncsim.injection.directed_plans import SHORT_TIMERS as SHORT_TIMERS
from corosyncsim.search.impact import STALL as STALL

BLACKHOLE: Final = 500
"""Packet size limit in bytes, below the smallest path MTU that knet would fall back to."""
HEAVY_LOSS: Final = 0.6

Fault = Callable[[Cluster, int, bool], None]
"""Turns a node's fault on or off."""


@dataclass(frozen=True, slots=True)
class _HeavyLoss:
    """A node's lossy port. It compares by value, so ``heavy_loss`` can remove it without remembering it."""

    cluster: Cluster
    node: int

    def drops(self) -> bool:
        return self.cluster.kernel.random.random() < HEAVY_LOSS


def _cut(cluster: Cluster, paths: list[tuple[int, int]], on: bool) -> None:
    for path in paths:
        (cluster.network.cut if on else cluster.network.mend)(*path)


def _inbound(cluster: Cluster, node: int) -> list[tuple[int, int]]:
    return [(other, node) for other in cluster.nodes if other != node]


def outage(cluster: Cluster, node: int, on: bool) -> None:
    """Unplug the node's network cable."""
    _cut(cluster, [path for other, _ in _inbound(cluster, node) for path in ((other, node), (node, other))], on)


def deafness(cluster: Cluster, node: int, on: bool) -> None:
    """Drop all packets to the node, but none from it."""
    _cut(cluster, _inbound(cluster, node), on)


def unreachable_peer(cluster: Cluster, node: int, on: bool) -> None:
    """Cut the path between the node and node 1."""
    _cut(cluster, [(1, node), (node, 1)], on)


def pause(cluster: Cluster, node: int, on: bool) -> None:
    """Suspend the daemon."""
    (cluster.nodes[node].pause if on else cluster.nodes[node].resume)()


def crash(cluster: Cluster, node: int, on: bool) -> None:
    """Kill the daemon, or restart it."""
    (cluster.nodes[node].crash if on else cluster.nodes[node].start)()


def reboot(cluster: Cluster, node: int, on: bool) -> None:
    """Power off the host, or boot it."""
    (cluster.nodes[node].host_down if on else cluster.nodes[node].start)()


def blackhole(cluster: Cluster, node: int, on: bool) -> None:
    """Drop large packets to the node."""
    for path in _inbound(cluster, node):
        (cluster.network.limit_size if on else cluster.network.lift_size_limit)(*path, BLACKHOLE)


def outbound_blackhole(cluster: Cluster, node: int, on: bool) -> None:
    """Drop large packets from the node."""
    for other, _ in _inbound(cluster, node):
        (cluster.network.limit_size if on else cluster.network.lift_size_limit)(node, other, BLACKHOLE)


def heavy_loss(cluster: Cluster, node: int, on: bool) -> None:
    """Drop most packets to and from the node."""
    port = _HeavyLoss(cluster, node)
    for other, _ in _inbound(cluster, node):
        for path in ((other, node), (node, other)):
            with suppress(ValueError):
                cluster.network.restore(*path, port)
            if on:
                cluster.network.impair(*path, port)


class Sickness(NamedTuple):
    """A fault that alternates between ``down`` seconds on and ``up`` seconds off. It is permanent if ``down`` is 0."""

    fault: Fault
    down: float = 0.0
    up: float = 0.0

    def __str__(self) -> str:
        return self.fault.__name__.replace("_", " ") + (f" {self.down:g}/{self.up:g} s" if self.down else "")


SICKNESSES: Final = (
    Sickness(outage, 7, 3),
    Sickness(outage, 7, 20),
    Sickness(outage, 20, 60),
    Sickness(pause, 7, 10),
    Sickness(pause, 7, 40),
    Sickness(crash, 3, 10),
    Sickness(reboot, 40, 30),
    Sickness(blackhole),
    Sickness(heavy_loss),
    Sickness(deafness),
    Sickness(unreachable_peer),
)


class Outcome(NamedTuple):
    """The effect of a fault, as measured on a healthy node."""

    stalls: int
    delivering: float
    """Share of the time during which the ring was not stalled."""
    back_after: float
    """Seconds from the repair until the node was a member again, at most RETURN_LIMIT."""


@dataclass(slots=True)
class VotingRing:
    """A running ring of nodes 1 to n, whose votes are set directly rather than obtained from votequorum."""

    cluster: Cluster

    @classmethod
    def form(
        cls,
        nodes: int,
        settings: Mapping[str, int] = SHORT_TIMERS,
        *,
        knet: bool = False,
        seed: int = 1,
        votes: Mapping[int, int] | None = None,
        prepare: Callable[[Ring], None] = lambda ring: None,
    ) -> VotingRing:
        """Form a ring in which each node has one vote unless ``votes`` overrides it. ``prepare`` can modify each new core."""
        return cls(FormedCluster.bare(nodes, settings, knet=knet, seed=seed, votes=votes, prepare=prepare).cluster)

    def ring(self, node: int) -> Ring:
        """Return a running node's ring."""
        return FormedCluster(self.cluster).ring(node)

    def send(self, node: int, size: int, queue: Queue = Queue.NORMAL) -> Callable[[], bool]:
        """Send a message, and return a function that reports whether its sender has delivered it."""
        return FormedCluster(self.cluster).send(node, size, queue)

    def suffer(self, sickness: Sickness, node: int, seconds: float, period: float = 0.5) -> Outcome:
        """Apply a fault to a node while node 2 sends a message every ``period`` seconds.

        Every fifth message is large and safe.
        """
        cluster, fault = self.cluster, sickness.fault
        began = cluster.kernel.now
        cycles = int(seconds // (sickness.down + sickness.up)) if sickness.down else 1
        times = [began + cycle * (sickness.down + sickness.up) for cycle in range(cycles)]
        spans = [(time, time + (sickness.down or seconds)) for time in times]
        for on, off in spans:
            cluster.kernel.at(on, fault, cluster, node, True)
            cluster.kernel.at(off, fault, cluster, node, False)
        repaired = spans[-1][1]
        waits: list[tuple[float, float]] = []
        while cluster.kernel.now < repaired:
            sent = cluster.kernel.now
            cluster.run_until(self.send(2, 100) if len(waits) % 5 else self.send(2, 1200, Queue.SAFE), repaired - sent)
            waits.append((sent, cluster.kernel.now))
            cluster.kernel.run_until(min(cluster.kernel.now + period, repaired))
        cluster.run_until(lambda: not cluster.still_apart(), RETURN_LIMIT)
        stalls = [end - start for start, end in waits if end - start > STALL]
        return Outcome(len(stalls), 1 - sum(stalls) / (repaired - began), cluster.kernel.now - repaired)
