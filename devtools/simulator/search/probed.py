"""A formed cluster of full nodes, each with a client that times its own messages."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import NamedTuple

from corosyncsim.checkers.quorum import beliefs_of
from corosyncsim.cluster import Cluster
from corosyncsim.model.node import Power
from corosyncsim.plan.faults import IDLE, Plan
from corosyncsim.plan.options import KnetOptions, Options
from corosyncsim.services.member import Member
from devtools.simulator.formed import LINKS_SETTLED, RETURN_LIMIT, FormedCluster
from devtools.simulator.plans.directed_plans import LAN
from devtools.simulator.search.impact import Observed, Span
from libcpg.messages import Deliver
from libcpg.session import Event


class Probes(NamedTuple):
    """Each node sends ``size`` bytes every ``period`` seconds. It skips its turn while its last message is undelivered."""

    size: int = 500
    period: float = 0.5


class ProbedCluster(FormedCluster):
    """Measures from the end of its construction."""

    def __init__(self, cluster: Cluster, probes: Probes) -> None:
        """Wait until the nodes, which must be starting, have formed a ring. Raises RuntimeError if they do not."""
        super().__init__(cluster)
        if not cluster.run_until(
            lambda: all(node.core for node in cluster.nodes.values()) and not cluster.still_apart(), RETURN_LIMIT
        ):
            raise RuntimeError(f"the nodes did not form a ring: {'; '.join(cluster.still_apart())}")
        self._probes = probes
        self._sent: dict[int, float] = {}
        self._waits: dict[int, list[Span]] = {node: [] for node in cluster.nodes}
        self._clients = {node: self._client(node) for node in cluster.nodes}
        cluster.run(LINKS_SETTLED + cluster.kernel.random.random())
        self.began = cluster.kernel.now
        """The time from which ``observed`` counts."""
        self._send()

    @staticmethod
    def on_lan(
        nodes: int,
        settings: Mapping[str, int],
        *,
        seed: int = 1,
        links: int = 1,
        options: Options | None = None,
        sink: Callable[[str], object] | None = None,
    ) -> ProbedCluster:
        """Form a cluster of nodes 1 to n on knet and a perfect network."""
        node_ids = tuple(range(1, nodes + 1))
        plan = Plan(seed, node_ids, dict(settings), LAN, IDLE, False, (), 0.0, options or Options(), knet=KnetOptions(links))
        cluster = Cluster(plan, sink, frames=False)
        cluster.start()
        return ProbedCluster(cluster, Probes())

    def observed(self) -> Observed:
        """Return what the clients have observed so far."""
        began, now = self.began, self.cluster.kernel.now
        beliefs = [
            belief._replace(begins=max(belief.begins, began) - began, ends=min(belief.ends, now) - began)
            for belief in beliefs_of(self.cluster.recorder.history)
            if belief.ends > began
        ]
        waits = {
            node: [(start - began, end - began) for start, end in (*waits, (self._sent.get(node, now), now)) if end > began]
            for node, waits in self._waits.items()
        }
        return Observed(beliefs, waits)

    def _client(self, node: int) -> tuple[Member, int]:
        """Start a client, and return it with the incarnation of its daemon."""
        client = self.cluster.program(node, partial(self._received, node))
        client.join("loss")
        return client, self.cluster.nodes[node].incarnation

    def _send(self) -> None:
        now = self.cluster.kernel.now
        for node_id, node in self.cluster.nodes.items():
            if node.power is Power.DOWN or node.incarnation != self._clients[node_id][1]:
                self._sent.pop(node_id, None)
            if node.power is Power.DOWN or node_id in self._sent:
                continue
            if node.incarnation != self._clients[node_id][1]:
                self._clients[node_id] = self._client(node_id)
            self._sent[node_id] = now
            self._clients[node_id][0].mcast(f"{node_id} {now}".encode().ljust(self._probes.size))
        self.cluster.kernel.after(self._probes.period, self._send)

    def _received(self, node: int, event: Event) -> None:
        if isinstance(event, Deliver) and event.nodeid == node and node in self._sent:
            self._waits[node].append((self._sent.pop(node), self.cluster.kernel.now))
