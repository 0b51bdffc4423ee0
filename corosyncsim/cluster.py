"""A simulated cluster, assembled from a plan: the kernel, the network, the recorder and the nodes."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Final

from corosyncd.config.ring_parameters import derive
from corosyncd.config.totem_keys import totem_settings
from corosyncd.icmap.values import text
from corosyncd.knet.knet import Knet
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import RingId
from corosyncd.totem.ring import PAUSE_FRACTION, Ring
from corosyncsim.kernel import Kernel
from corosyncsim.model import ageing
from corosyncsim.model.inspector import Inspector
from corosyncsim.model.knet import HEADERS, NETMTU, KnetLinks, config, corrupt_encrypted, corrupt_plaintext, encryption, salts
from corosyncsim.model.load import Programs
from corosyncsim.model.node import MakeCore, MakeRingUser, Power, SimulatedNode
from corosyncsim.model.odd_nodes import OddNodes, listing_at_start
from corosyncsim.model.recorder import Recorder
from corosyncsim.model.ring_user import RingCore
from corosyncsim.network import Network
from corosyncsim.plan.faults import Plan
from corosyncsim.record.process import Process
from corosyncsim.record.trace import Trace
from corosyncsim.services.member import Member
from corosyncsim.services.population import Population
from corosyncsim.timing import ample, timing_of
from libcpg.session import Event

PROBE_INTERVAL: Final = 0.02


class Cluster:
    """The simulated cluster of one run. ``nodes`` is ordered by node id."""

    def __init__(
        self,
        plan: Plan,
        sink: Callable[[str], object] | None = None,
        adapt: Callable[[MakeCore], MakeCore] | None = None,
        *,
        frames: bool = True,
        checks_packets: bool = True,
    ) -> None:
        self.plan = plan
        defaults = totem_settings([("totem.transport", text("udp"))]) if plan.multicast else {}
        settings = {**(defaults if plan.knet is None else {"netmtu": NETMTU}), **plan.timeouts}
        self.parameters: TotemConfig = derive(settings, len(plan.node_ids), HEADERS if plan.knet is None else 0)
        if plan.aged:
            self.parameters = replace(self.parameters, first_sequence=ageing.first_sequence(plan.seed))
        self.kernel = Kernel(plan.seed)
        self._cuts: list[tuple[int, int]] = []
        self.trace = Trace(self.kernel, sink, frames=frames)
        self.recorder = Recorder(
            self.kernel, self.trace, self.parameters, names_messages=plan.services is None, checks_packets=checks_packets
        )
        self.timing = self.recorder.history.timing = timing_of(plan, self.parameters)
        if plan.knet is not None and plan.conditions == plan.conditions.calm() and ample(plan):
            self.recorder.history.reliable_links = plan.knet.links
        self.hosts: tuple[int, ...] = (
            *plan.node_ids,
            *(mistake.host for mistake in plan.mistakes if mistake.host not in plan.node_ids),
        )
        """All hosts on the network, including those whose node list keeps them out of every ring."""
        self.key_file = encryption(plan.seed) if plan.knet and plan.knet.encrypted else None
        """The key that a node reads at startup and on reload."""
        self.link_defects: dict[int, Callable[[Knet], None]] = {}
        """Deliberate knet defects, by node."""
        self.old_libknet = False
        """Whether the nodes discard data from an unreachable host, as libknet 1.25 does. It needs unencrypted links."""
        self.networks = [self._network(link) for link in range(plan.knet.links if plan.knet else 1)]
        """One network per knet link."""
        self.network = self.networks[0]
        for network in self.networks:
            network.counters = self.network.counters
        self.programs = Programs(self) if plan.services is None else Population(self, plan.services)
        make_core = adapt(self._make_core) if adapt else self._make_core

        def make(host: int, recorder: Recorder, make_upper: MakeRingUser) -> SimulatedNode:
            return SimulatedNode(
                self.kernel,
                self.network,
                recorder,
                host,
                make_core,
                make_upper,
                self._make_links,
                Inspector(recorder),
                self.parameters.token * PAUSE_FRACTION,
                listing_at_start(self, host),
            )

        self.nodes: dict[int, SimulatedNode] = {
            node_id: make(node_id, self.recorder, self.programs.upper) for node_id in sorted(plan.node_ids)
        }
        self.odd_nodes = OddNodes(self, make)
        self._machines = self.nodes | self.odd_nodes.nodes

    # Methods with which tests and scenarios control the cluster.

    def start(self) -> None:
        """Start every node."""
        for node in self.nodes.values():
            node.start()

    def run(self, seconds: float) -> None:
        """Advance simulated time by ``seconds``."""
        self.kernel.run_until(self.kernel.now + seconds)

    def run_until(self, reached: Callable[[], bool], seconds: float) -> bool:
        """Advance time until ``reached()`` is true, for at most ``seconds``. Return whether it became true."""
        return wait(self, self.kernel.now + seconds, reached) is not None

    def program(self, node_id: int, on_event: Callable[[Event], None] | None = None) -> Member:
        """Start a client with a libcpg-like interface on a node. Raises ValueError if the cluster has no services."""
        if not isinstance(self.programs, Population):
            raise ValueError("a bare ring has no clients; use a plan with services")
        return Member(self.programs.services, node_id, on_event)

    def partition(self, *sides: Collection[int]) -> None:
        """Partition the network into ``sides`` until ``heal`` is called. Unlisted nodes form one additional side."""
        self.heal()
        named = {node_id for side in sides for node_id in side}
        parts = [set(side) for side in sides] + [set(self.nodes) - named]
        for source in self.nodes:
            for destination in self.nodes:
                if source != destination and not any(source in part and destination in part for part in parts):
                    for network in self.networks:
                        network.cut(source, destination)
                    self._cuts.append((source, destination))

    def heal(self) -> None:
        """End the partition."""
        for pair in self._cuts:
            for network in self.networks:
                network.mend(*pair)
        self._cuts.clear()

    def _network(self, link: int) -> Network:
        plan, knet = self.plan, self.plan.knet
        damaged = None if knet is None else corrupt_encrypted if knet.encrypted else corrupt_plaintext

        def arrive(node_id: int, buffer: bytes, segment_size: int, sender: int) -> None:
            self._machines[node_id].arrive(buffer, segment_size, sender, link)

        def refused(sender: int, receiver: int, offender: int) -> None:
            self._machines[sender].refused(receiver, offender, link)

        return Network(self.kernel, self.hosts, plan.conditions, arrive, self._port_closed, refused, damaged)

    def _port_closed(self, node_id: int) -> bool:
        return self._machines[node_id].port_closed()

    def _make_links(self, node: SimulatedNode) -> KnetLinks | None:
        options = self.plan.knet
        if options is None:
            return None
        seal = self.key_file.crypto(salts(self.plan.seed, str(node.process))) if self.key_file else None
        fast_ping = bool(self.plan.timeouts.get("knet_fast_ping", self.plan.timeouts.get("extensions", 1)))
        settings = config(options, node.node_id, node.listing.hosts, self.parameters.token, fast_ping=fast_ping)
        links = KnetLinks(node.node_id, settings, seal, options.interface_mtu, self.networks, node.now)
        links.discards_early_data = self.old_libknet
        # Age only the first incarnation: a restarted node must begin at sequence number 0, by which its peers detect the restart.
        if self.plan.aged and node.incarnation == 1:
            links.knet._sequence = ageing.AGED_KNET_SEQUENCE
        if node.node_id in self.link_defects:
            self.link_defects[node.node_id](links.knet)
        return links

    def _make_core(self, node_id: int, stored_sequence: int, now: float) -> RingCore:
        own_id = node_id if node_id in self.nodes else self.odd_nodes.own_id(node_id)
        if self.plan.aged:
            stored_sequence = stored_sequence or ageing.AGED_RING_SEQUENCE
        ring = Ring(own_id, self.parameters, stored_sequence, now, fragmenting=self.plan.knet is not None)
        if self.plan.services is not None:
            ring.deliver_runs()
        ring._state.ordering.this_seqno = self.parameters.first_sequence
        ring.set_nodes(self._machines[node_id].listing.addresses(), now)
        if self.plan.votes:
            needed = sum(self.plan.votes) // 2 + 1
            ring.set_majority(dict(zip(self.plan.node_ids, self.plan.votes, strict=True)), needed, now, needed, quorate=True)
        return ring

    def ring_ids(self) -> set[RingId]:
        """Return the ids of the rings that the running nodes belong to or are forming."""
        return {node.core.ring_id for node in self.nodes.values() if node.core is not None}

    def leaving(self) -> frozenset[Process]:
        """Return the incarnations that have left one configuration but not yet installed the next."""
        return frozenset(
            node.process
            for node in self.nodes.values()
            if node.core is not None and node.configuration and node.core.ring_id != node.configuration.ring_id
        )

    def still_apart(self) -> list[str]:
        """Return the reasons why the running nodes do not share one configuration, or an empty list if they do."""
        live = [node for node in self.nodes.values() if node.power is not Power.DOWN]
        everybody = tuple(node.node_id for node in live)
        reasons = []
        for node in live:
            if node.configuration is None or node.core is None:
                reasons.append(f"node {node.node_id} has no configuration")
            elif node.core.ring_id != node.configuration.ring_id:
                reasons.append(f"node {node.node_id} is between {node.configuration.ring_id} and {node.core.ring_id}")
            elif tuple(sorted(node.configuration.members)) != everybody:
                reasons.append(f"node {node.node_id} is in {node.configuration.ring_id} with {list(node.configuration.members)}")
        rings = {node.configuration.ring_id for node in live if node.configuration}
        if not reasons and len(rings) > 1:
            reasons.append(f"the nodes have the same members in different rings: {sorted(rings)}")
        return reasons or self.programs.still_apart()


def wait(cluster: Cluster, end: float, reached: Callable[[], bool]) -> float | None:
    """Advance time, polling ``reached``. Return the time at which it became true, or None if ``end`` came first."""
    while not reached():
        if cluster.kernel.now >= end:
            return None
        cluster.kernel.run_until(min(end, cluster.kernel.now + PROBE_INTERVAL))
    return cluster.kernel.now
