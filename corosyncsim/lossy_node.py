"""The former interface to a cluster with a lossy node. New code uses ``corosyncsim.search.probed`` and the faults of a plan."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Final, NamedTuple

from corosyncsim.checkers.spare_node import evictions, harmed, split
from corosyncsim.cluster import Cluster
from corosyncsim.formed import LINKS_SETTLED as LINKS_SETTLED
from corosyncsim.network import Conditions, LossyPort
from corosyncsim.plan.faults import IDLE, LOSS, Fault, Plan
from corosyncsim.plan.options import KnetOptions, Options
from corosyncsim.search.impact import STALL
from corosyncsim.search.probed import ProbedCluster, Probes

DIRECTIONS: Final = ("inbound", "outbound", "both")
PERIOD: Final = 0.5
"""Seconds between two messages of a client. It skips its turn while its last message is undelivered."""


class Loss(NamedTuple):
    """The loss at one node's port. ``burst`` is the mean length of an outage in seconds, or 0 for random loss."""

    node: int
    percent: float
    direction: str = "both"
    burst: float = 0.0


class Impact(NamedTuple):
    """The effect of a loss. Times are in seconds."""

    longest_stall: float
    """The longest time for which a healthy node waited for its own message."""
    delivering: float
    """The lowest share of the time in which a healthy node was not in a wait of over ``STALL`` seconds."""
    harmed: tuple[int, ...]
    """The healthy nodes that lost quorum or were evicted, even from a transitional configuration, which clients see too."""
    evictions: tuple[float, ...]
    """The times at which a lossy node was evicted, from the start of the loss."""


class LoadedCluster:
    """A formed cluster of nodes 1 to n, each with a client that times its messages of ``size`` bytes."""

    def __init__(
        self,
        nodes: int,
        settings: Mapping[str, int],
        *,
        seed: int = 1,
        size: int = 500,
        links: int = 1,
        options: Options | None = None,
        sink: Callable[[str], object] | None = None,
    ) -> None:
        node_ids, lan = tuple(range(1, nodes + 1)), Conditions(delay=0.0002)
        plan = Plan(seed, node_ids, dict(settings), lan, IDLE, False, (), 0.0, options or Options(), knet=KnetOptions(links))
        self.cluster = cluster = Cluster(plan, sink, frames=False)
        cluster.start()
        self._probed = ProbedCluster(cluster, Probes(size, PERIOD))
        self._ports: dict[tuple[int, int, int], LossyPort] = {}
        """By lossy node, source and destination."""

    def lose(self, loss: Loss) -> None:
        """Start to lose packets on the first link. This replaces the node's earlier loss in the same direction."""
        network, port = self.cluster.network, LossyPort(self.cluster.kernel, loss.percent / 100, loss.burst)
        for path in Fault(0.0, LOSS, 0.0, (loss.node,), direction=loss.direction).paths(self.cluster.nodes):
            if earlier := self._ports.get((loss.node, *path)):
                network.restore(*path, earlier)
            self._ports[loss.node, *path] = port
            network.impair(*path, port)

    def repair(self) -> float:
        """End all loss, and return the seconds until every node is in one ring, at most RETURN_LIMIT."""
        while self._ports:
            (_, source, destination), port = self._ports.popitem()
            self.cluster.network.restore(source, destination, port)
        return self._probed.heal()

    def impact(self, lossy: Collection[int]) -> Impact:
        """Return the effect so far on the nodes that are not ``lossy``."""
        cluster, observed, began = self.cluster, self._probed.observed(), self._probed.began
        healthy = cluster.nodes.keys() - set(lossy)
        waits = [[0.0, *(end - start for start, end in observed.waits[node])] for node in healthy]
        stalled = max(sum(wait for wait in each if wait > STALL) for each in waits)
        victims = harmed(observed.beliefs, healthy) | split(cluster.recorder.history, healthy, began)
        times = {time for time, node in evictions(observed.beliefs) if node in lossy}
        delivering = 1 - stalled / (cluster.kernel.now - began)
        return Impact(max(map(max, waits)), delivering, tuple(sorted(victims)), tuple(sorted(times)))

    def is_reported(self, lossy: int) -> bool:
        """Return whether every other node has logged this node's quarantine, and still has it in its status."""
        return self._probed.is_reported(lossy)
