"""Property 34: a node sends little to a peer that does not answer. See docs/howto/networks.md, "Backing off"."""

from __future__ import annotations

from typing import Final

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.cluster import Cluster

BACKING_OFF = Property(34, "backing off")
MOST: Final = 100
"""Pings, probes, tokens and notices per second and link, once the peer has been silent for a second."""
MOST_LATER: Final = 20
"""The same, once it has been silent for twice ``token`` plus ``consensus``."""


class SilenceWatch:
    """Compares, every second, what each node has sent to the peers from which no node has received anything."""

    def __init__(self, cluster: Cluster) -> None:
        self.violations: list[Violation] = []
        """The first violation, if there is one."""
        self._cluster = cluster
        self._heard: dict[int, tuple[int, float]] = {}
        """For each node, the number of its datagrams that have arrived, and when that last changed."""
        self._sent: dict[tuple[int, int], int] = {}
        self._sample()

    def _sample(self) -> None:
        cluster, now = self._cluster, self._cluster.kernel.now
        timeouts = cluster.parameters.token + cluster.parameters.consensus
        for peer in cluster.nodes:
            arrived = sum(network.arrived_from(peer) for network in cluster.networks)
            if peer not in self._heard or arrived != self._heard[peer][0]:
                self._heard[peer] = arrived, now
            silence = round(now - self._heard[peer][1])
            limit = MOST if silence <= 2 * timeouts else MOST_LATER
            for node in cluster.nodes.keys() - {peer}:
                before, self._sent[node, peer] = self._sent.get((node, peer), 0), self._control_packets(node, peer)
                if silence > 1 and (rate := self._sent[node, peer] - before) > limit and not self.violations:
                    why = (
                        f"it should send node {peer} at most {limit} packets per second after {silence} s of silence, not {rate}"
                    )
                    self.violations.append(BACKING_OFF.broken(node, now, why))
        cluster.kernel.after(1.0, self._sample)

    def _control_packets(self, node_id: int, peer: int) -> int:
        node = self._cluster.nodes[node_id]
        counters = [link.counters for link in node.links.knet.hosts[peer].links.values()] if node.links else []
        pings = max((each["tx_ping_packets"] + each["tx_pmtu_packets"] for each in counters), default=0)
        return pings + node.control_frames[peer] + node.control_frames[0]
