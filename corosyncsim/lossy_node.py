"""Measures what packet loss at one node costs the others, on a simulated cluster with knet, votequorum and a client per node."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial
from itertools import pairwise
from typing import Final, NamedTuple

from corosyncd.totem.ring import Ring
from corosyncsim.cluster import Cluster
from corosyncsim.network import Conditions, LossyPort
from corosyncsim.plan.faults import Plan
from corosyncsim.plan.options import KnetOptions, Options
from corosyncsim.record.history import Installed
from corosyncsim.record.journal import Decided
from corosyncsim.scenarios.scenario import IDLE
from corosyncsim.sickness import RETURN_LIMIT, STALL
from libcpg.messages import Deliver
from libcpg.session import Event

DIRECTIONS: Final = ("inbound", "outbound", "both")
PERIOD: Final = 0.5
"""Seconds between two messages of a client. It skips its turn while its last message is undelivered."""
LINKS_SETTLED: Final = 12.0
"""Seconds after which knet no longer extends a new link's ping timeout."""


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
        if not cluster.run_until(lambda: not cluster.still_apart(), RETURN_LIMIT):
            raise RuntimeError(f"the nodes did not form a ring: {'; '.join(cluster.still_apart())}")
        self._size = size
        self._sent: dict[int, float] = {}
        self._waits: dict[int, list[float]] = {node: [] for node in node_ids}
        self._clients = {node: cluster.program(node, partial(self._received, node)) for node in node_ids}
        for client in self._clients.values():
            client.join("loss")
        cluster.run(LINKS_SETTLED + cluster.kernel.random.random())
        self._began = cluster.kernel.now
        self._send()

    def _send(self) -> None:
        now = self.cluster.kernel.now
        for node, client in self._clients.items():
            if node not in self._sent:
                self._sent[node] = now
                client.mcast(f"{node} {now}".encode().ljust(self._size))
        self.cluster.kernel.after(PERIOD, self._send)

    def _received(self, node: int, event: Event) -> None:
        if isinstance(event, Deliver) and event.nodeid == node:
            self._waits[node].append(self.cluster.kernel.now - self._sent.pop(node))

    def lose(self, loss: Loss) -> None:
        """Start to lose packets on the first link."""
        network, port = self.cluster.network, LossyPort(self.cluster.kernel, loss.percent / 100, loss.burst)
        if loss.direction != "outbound":
            network.inbound_loss[loss.node] = port
        if loss.direction != "inbound":
            network.outbound_loss[loss.node] = port

    def repair(self) -> float:
        """End all loss, and return the seconds until every node is in one ring, at most RETURN_LIMIT."""
        cluster, began = self.cluster, self.cluster.kernel.now
        cluster.network.inbound_loss.clear()
        cluster.network.outbound_loss.clear()
        cluster.run_until(lambda: not cluster.still_apart(), RETURN_LIMIT)
        return cluster.kernel.now - began

    def impact(self, lossy: Collection[int]) -> Impact:
        """Return the effect so far on the nodes that are not ``lossy``."""
        now, healthy = self.cluster.kernel.now, sorted(self._clients.keys() - set(lossy))
        waits = [[*self._waits[node], now - self._sent.get(node, now)] for node in healthy]
        stalled = max(sum(wait for wait in each if wait > STALL) for each in waits)
        decisions = {node: self._decisions(node) for node in self._clients}
        views = [each.members for decided in decisions.values() for each in decided if each.quorate]
        views += [members for node in healthy for members in self._configurations(node)]
        harmed = tuple(
            node
            for node in healthy
            if not all(each.quorate for each in decisions[node]) or any(node not in members for members in views)
        )
        evictions = tuple(
            later.time - self._began
            for earlier, later in pairwise(decisions[healthy[0]])
            if set(lossy).intersection(earlier.members).difference(later.members)
        )
        return Impact(max(map(max, waits)), 1 - stalled / (now - self._began), harmed, evictions)

    def is_reported(self, lossy: int) -> bool:
        """Return whether every other node has logged this node's quarantine, and still has it in its status."""
        cluster, warning = self.cluster, f"Node {lossy} is quarantined (cause"
        logged = {note.who for note in cluster.recorder.history.notes if warning in note.text}
        return all(
            str(node.process) in logged
            and isinstance(node.core, Ring)
            and any(record.node == lossy and record.held for record in node.core.quarantined(node.now()))
            for node in cluster.nodes.values()
            if node.node_id != lossy
        )

    def _configurations(self, node: int) -> list[tuple[int, ...]]:
        """Return the members of each configuration that the node has installed during the measurement."""
        history = self.cluster.recorder.history
        events = [event for process, events in history.events.items() if process.node_id == node for event in events]
        return [event.members for event in events if isinstance(event, Installed) and event.time >= self._began]

    def _decisions(self, node: int) -> list[Decided]:
        """Return the node's quorum decisions, from the last one before the measurement."""
        journal = self.cluster.recorder.history.services
        assert journal is not None
        events = [event for process, events in journal.nodes.items() if process.node_id == node for event in events]
        decided = [event for event in events if isinstance(event, Decided)]
        return decided[sum(each.time < self._began for each in decided) - 1 :]
