"""A cluster whose ring has formed before any fault strikes, for directed tests, benchmarks and the search."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final

from corosyncd.totem.events import Queue
from corosyncd.totem.ring import Ring
from corosyncsim.cluster import Cluster
from corosyncsim.injection.injector import Injector, Undo
from corosyncsim.model.bare import Bare
from corosyncsim.model.node import MakeCore
from corosyncsim.plan.faults import IDLE, Fault, Plan
from corosyncsim.plan.options import KnetOptions
from corosyncsim.record.payload import NODES_LIMIT
from devtools.simulator.plans.directed_plans import LAN, SHORT_TIMERS

LINKS_SETTLED: Final = 12.0
"""Seconds after which knet no longer extends a new link's ping timeout."""
RETURN_LIMIT: Final = 150.0
"""Seconds to wait for all nodes to share a ring."""


class FormedCluster:
    """Strikes a running cluster with the faults of ``corosyncsim.plan.faults``."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.injector = Injector(cluster)
        self._repairs: dict[Fault, list[Undo]] = {}

    @staticmethod
    def bare(
        nodes: int,
        settings: Mapping[str, int] = SHORT_TIMERS,
        *,
        knet: bool = False,
        seed: int = 1,
        votes: Mapping[int, int] | None = None,
        prepare: Callable[[Ring], None] = lambda ring: None,
    ) -> FormedCluster:
        """Form a bare ring of nodes 1 to n, with one vote each except for ``votes``. ``prepare`` can modify each core."""
        weights = dict.fromkeys(range(1, nodes + 1), 1) | dict(votes or {})

        def adapt(make: MakeCore) -> MakeCore:
            def prepared(node_id: int, stored_sequence: int, now: float) -> Ring:
                ring = make(node_id, stored_sequence, now)
                assert isinstance(ring, Ring)
                prepare(ring)
                return ring

            return prepared

        # Higher node ids do not fit in a message's identity field, so larger rings skip the synchronisation barrier.
        plan = Plan(seed, tuple(weights), dict(settings), LAN, IDLE, nodes < NODES_LIMIT, (), 0.0, votes=tuple(weights.values()))
        return FormedCluster.started(Cluster(replace(plan, knet=KnetOptions() if knet else None), adapt=adapt))

    @staticmethod
    def started(cluster: Cluster) -> FormedCluster:
        """Start all nodes, and let their links settle."""
        cluster.start()
        cluster.run(LINKS_SETTLED)
        return FormedCluster(cluster)

    def schedule(self) -> None:
        """Schedule the plan's faults, counting their times from now."""
        for fault in self.cluster.plan.faults:
            self.cluster.kernel.after(fault.time, self.injector.inject, fault)

    def strike(self, fault: Fault, *nodes: int) -> None:
        """Inject a fault now, at these nodes or else at its own."""
        fault = replace(fault, nodes=nodes or fault.nodes)
        self._repairs.setdefault(fault, []).append(self.injector.inject(fault))

    def repair(self, fault: Fault, *nodes: int) -> None:
        """Undo one ``strike`` with the same arguments."""
        self._repairs[replace(fault, nodes=nodes or fault.nodes)].pop()()

    def heal(self, limit: float = RETURN_LIMIT) -> float:
        """Revert all faults, and return the seconds until every node is in one ring, at most ``limit``."""
        cluster, began = self.cluster, self.cluster.kernel.now
        self.injector.heal()
        cluster.run_until(lambda: not cluster.still_apart(), limit)
        return cluster.kernel.now - began

    def ring(self, node: int) -> Ring:
        """Return a running node's ring."""
        core = self.cluster.nodes[node].core
        assert isinstance(core, Ring)
        return core

    def send(self, node: int, size: int, queue: Queue = Queue.NORMAL) -> Callable[[], bool]:
        """Send a message on a bare ring, and return a function that reports whether its sender has delivered it."""
        client = self.cluster.nodes[node].upper
        assert isinstance(client, Bare)
        message = client.submit(size, queue)
        return lambda: message in client.delivered

    def is_reported(self, sick: int) -> bool:
        """Return whether every other node has logged this node's quarantine, and still has it in its status."""
        cluster, warning = self.cluster, f"Node {sick} is quarantined (cause"
        logged = {note.who for note in cluster.recorder.history.notes if warning in note.text}
        return all(
            str(node.process) in logged
            and any(record.node == sick and record.held for record in self.ring(node_id).quarantined(node.now()))
            for node_id, node in cluster.nodes.items()
            if node_id != sick
        )
