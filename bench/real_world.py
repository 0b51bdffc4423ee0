"""Plays a world of the simulator's search on real daemons in network namespaces. Needs root and gcc."""

from __future__ import annotations

import contextlib
import sched
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from itertools import count, takewhile
from math import inf
from typing import Final

from bench.lab import BenchLab
from coroipc.errors import CorosyncError, TimedOut
from corosyncd.totem.events import RingId
from corosynclab import DEADLINE, Lab, Node
from corosynclab.faults import ActiveFault
from corosynclab.namespaces import Namespaces
from corosynclab.overrides import NO_REAL_TIME
from corosyncsim.checkers.quorum import Belief
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault
from devtools.lab.shaping import DELAY_LINE, Cable, compile_program, shape
from devtools.simulator.formed import LINKS_SETTLED
from devtools.simulator.search.impact import Impact, Observed, Span, healthy_nodes, impact_of
from devtools.simulator.search.probed import Probes
from devtools.simulator.search.trial import RETURN_ROUNDS
from devtools.simulator.search.worlds import World
from libcpg import Cpg, Deliver
from libquorum import QuorumNotification

POLL: Final = 0.1
UDP_HEADER: Final = 8
RING_TRAFFIC: Final = "udp dport 5404-5412"


class Clients:
    """One node's two clients. Each method runs in a thread, until ``done`` is set or the daemon dies."""

    def __init__(self, node: Node, done: threading.Event) -> None:
        self._node, self._done = node, done
        self.waits: list[Span] = []
        self.beliefs: list[Belief] = []

    def probe(self, probes: Probes) -> None:
        """Send one message at a time, and record how long each waits."""
        with self._node.connect(Cpg, timeout=DEADLINE) as cpg, contextlib.suppress(CorosyncError):
            cpg.join("probe")
            while not self._done.is_set():
                began, sent, delivered = time.monotonic(), False, False
                while not (delivered or self._done.is_set()):
                    with contextlib.suppress(TimedOut):
                        if not sent:
                            cpg.mcast(bytes(probes.size), timeout=POLL)
                        sent = True
                    event = cpg.next_event(POLL)
                    delivered = isinstance(event, Deliver) and event.nodeid == self._node.number
                self.waits.append((began, time.monotonic()))
                self._done.wait(probes.period - time.monotonic() % probes.period)

    def track(self) -> None:
        """Record the quorum notifications."""
        with self._node.quorum() as quorum, contextlib.suppress(CorosyncError):
            while not self._done.is_set():
                if isinstance(event := quorum.next_event(POLL), QuorumNotification):
                    now, ring = self._end_belief(), RingId(event.ring_nodeid, event.ring_sequence)
                    self.beliefs.append(Belief(self._node.number, now, inf, bool(event.quorate), ring, frozenset(event.members)))
        self._end_belief()

    def _end_belief(self) -> float:
        now = time.monotonic()
        self.beliefs[-1:] = [belief._replace(ends=now) for belief in self.beliefs[-1:]]
        return now


def play(world: World, *, upstream: bool, settings: Mapping[str, str]) -> Impact:
    """Return the impact on Corosync, or on corosyncd with these settings. ``packets`` is not measured. Raises LabError."""
    plan, done = world.plan, threading.Event()
    with _lab(world, upstream, settings) as lab, ThreadPoolExecutor(2 * len(plan.node_ids)) as threads:
        clients = {node.number: Clients(node, done) for node in lab}
        running = [threads.submit(each.track) for each in clients.values()]
        running += [threads.submit(each.probe, world.probes) for each in clients.values()]
        try:
            time.sleep(LINKS_SETTLED + 1)
            began = time.monotonic()
            _strike(lab, world, began)
            back = _wait_for_one_ring(list(clients.values()), RETURN_ROUNDS * world.timeouts)
        finally:
            done.set()
        for each in running:
            each.result()
    beliefs = [
        belief._replace(begins=max(0.0, belief.begins - began), ends=belief.ends - began)
        for each in clients.values()
        for belief in each.beliefs
        if belief.ends > began
    ]
    waits = {node: [(start - began, end - began) for start, end in each.waits if end > began] for node, each in clients.items()}
    return impact_of(Observed(beliefs, waits, back=back), plan, healthy_nodes(plan))


@contextlib.contextmanager
def _lab(world: World, upstream: bool, settings: Mapping[str, str]) -> Iterator[Lab]:
    plan, conditions = world.plan, world.plan.conditions
    if len(conditions.far) > 1 or (plan.knet and plan.knet.links > 1) or not plan.services or plan.services.device:
        raise ValueError("the lab plays worlds with one link, at most one distant node, and no quorum device")
    transport = {} if plan.knet else {"transport": "udp" if plan.multicast else "udpu"}
    nodes, quorum = len(plan.node_ids), {"two_node": 1} if plan.services.two_node else {}
    totem = {**plan.timeouts, **settings, **transport}
    with BenchLab(
        nodes, namespaces=True, upstream=plan.node_ids * upstream, totem=totem, quorum=quorum, system=NO_REAL_TIME
    ) as lab:
        assert isinstance(lab.network, Namespaces)
        for node in conditions.far:
            shape(lab.network, node, Cable(delay_ms=1000 * conditions.distance), compile_program(DELAY_LINE, lab.folder))
        lab.disable_offload()
        lab.start()
        for each in lab if conditions.loss else ():
            each.faults.drop(1000 * conditions.loss)
        yield lab


def _strike(lab: Lab, world: World, began: float) -> None:
    """Inject and revert each fault on time, and return once the last has been reverted."""
    agenda, end = sched.scheduler(time.monotonic), world.plan.duration

    def inject(fault: Fault, start: float) -> None:
        for active, seconds in _inject(lab, fault):
            agenda.enterabs(began + min(start + seconds, end), 0, active.revert)

    for fault in world.plan.faults:
        for start in takewhile(lambda start: start < end, count(fault.time, fault.every or inf)):
            agenda.enterabs(began + start, 1, inject, (fault, start))
    agenda.enterabs(began + end, 2, lambda: None)
    agenda.run()


def _inject(lab: Lab, fault: Fault) -> Iterator[tuple[ActiveFault, float]]:
    """Yield the parts of a fault, each with its duration."""
    if fault.kind == faults.MACHINE_PAUSE:
        yield lab[fault.nodes[0]].faults.freeze(), fault.duration
        return
    rule = {
        faults.LOSS: f"numgen random mod 100 < {fault.number}",
        faults.RATE_LIMIT: f"limit rate over {fault.number}/second burst {fault.number} packets",
        faults.BLACK_HOLE: f"udp length > {fault.number + UDP_HEADER}",
        faults.MULTICAST_OUTAGE: "ip daddr 224.0.0.0/4",
        **dict.fromkeys((faults.ISOLATE, faults.HALF_HEARD, faults.NOT_TRANSITIVE), ""),
    }[fault.kind]
    paths = [fault.nodes, fault.nodes[::-1]] if fault.kind == faults.NOT_TRANSITIVE else fault.paths(lab.nodes)
    early = [path for path in paths if fault.kind == faults.HALF_HEARD and not set(path).isdisjoint(fault.peers)]
    for some, seconds in ((early, fault.seconds), ([path for path in paths if path not in early], fault.duration)):
        for node in lab:
            sources = [source for source, destination in some if destination == node.number]
            yield node.faults.rule_for(*sources, rule=f"{RING_TRAFFIC} {rule} drop"), seconds


def _wait_for_one_ring(clients: list[Clients], limit: float) -> float:
    """Return the seconds until every node is in one ring and has delivered a message since the repair, at most ``limit``."""
    began = time.monotonic()
    while time.monotonic() < began + limit:
        if all(len(each.beliefs[-1].members) == len(clients) and each.waits[-1][1] > began for each in clients):
            break
        time.sleep(POLL)
    return time.monotonic() - began
