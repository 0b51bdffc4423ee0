"""Simulates *odd nodes*: hosts whose node list differs from that of the other nodes.

A plan's ``mistakes`` say which hosts have a wrong list. Such a host either starts with it, or is a member that reloads it
during the run. This module runs both cases, and collects what the node list checker needs to verify that the other nodes keep
delivering, and that a log identifies the misconfigured host.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Final

from corosyncsim.model.bare import Bare
from corosyncsim.model.node import SimulatedNode
from corosyncsim.model.recorder import Recorder
from corosyncsim.model.ring_user import RingCore
from corosyncsim.model.world import World
from corosyncsim.plan.faults import Fault
from corosyncsim.plan.listing import HARMLESS, MISSING, RELOAD, Listing, Mistake, true_listing
from corosyncsim.record.history import NodeLists

PAUSE: Final = 0.1
"""Seconds between the messages that a misconfigured node sends on its current ring."""
SIZE: Final = 100
LATE: Final = 0.3
"""Latest start of a misconfigured node, as a fraction of the run. Half of them start with the other nodes."""
GAP_BOUND: Final = 2.0
"""Longest permitted delivery gap on correctly configured nodes, as a multiple of the token plus consensus timeouts."""


class OddNodes:
    """Runs the nodes whose initial node list keeps them out of the ring, and makes members reload a wrong list.

    A node that has a wrong id for itself gets a separate recorder, so the properties are not checked on it.
    """

    def __init__(self, cluster: World, make: Callable[[int, Recorder, Callable[[SimulatedNode, RingCore], Bare]], SimulatedNode]):
        """Create a node for each misconfigured host that is not one of the plan's regular nodes.

        ``make`` builds a node from its host number, its recorder and a factory for its ring user.
        """
        plan = cluster.plan
        for checker in (cluster.recorder.suspicions, cluster.recorder.deadlines):
            checker.odd_nodes.update(mistake.host for mistake in plan.mistakes)
        self._cluster = cluster
        self._bare: dict[int, Bare] = {}
        self._recorders: dict[int, Recorder] = {}
        self.nodes: dict[int, SimulatedNode] = {}
        for mistake in plan.mistakes:
            if mistake.host not in plan.node_ids:
                # A node with the correct id may share a ring with others until they detect its wrong list, so all properties
                # apply to it.
                rightful = mistake.node_id == mistake.host
                recorder = cluster.recorder if rightful else Recorder(cluster.kernel, cluster.trace, cluster.parameters)
                self._recorders[mistake.host] = recorder
                self.nodes[mistake.host] = make(mistake.host, recorder, self._upper)

    def _upper(self, node: SimulatedNode, core: RingCore) -> Bare:
        """Create the ring user through which an odd node sends its messages."""
        bare = Bare(self._recorders[node.node_id], node, core, lambda *_: None, barrier=self._cluster.plan.barrier)
        self._bare[node.node_id] = bare
        return bare

    def own_id(self, host: int) -> int:
        """Return the node id that a host's own node list gives it."""
        return next(mistake.node_id for mistake in self._cluster.plan.mistakes if mistake.host == host)

    def start(self) -> None:
        """Schedule each odd node to start at a random time, and to send messages from LATE in the run onwards."""
        plan, kernel = self._cluster.plan, self._cluster.kernel
        random = Random(f"odd nodes of seed {plan.seed}")
        for host, node in self.nodes.items():
            kernel.at(random.uniform(0.0, random.choice((0.01, LATE)) * plan.duration), node.start)
            kernel.at(LATE * plan.duration, self._send, host)

    def _send(self, host: int) -> None:
        """Send a message from an odd node, and schedule the next."""
        self._bare[host].submit(SIZE)
        self._cluster.kernel.after(PAUSE, self._send, host)

    def reload(self, fault: Fault) -> Callable[[], None]:
        """Make a member reload its wrong node list. Return a function that restores the correct one."""
        cluster = self._cluster
        node = cluster.nodes[fault.nodes[0]]
        node.reload(cluster.plan.mistakes[fault.number].listing)
        return lambda: node.reload(true_listing(cluster.hosts))

    def expectations(self) -> NodeLists | None:
        """Return the input for the node list checker, or None if all lists are correct.

        It names the nodes that must keep delivering, the nodes that a reload removes, and the harmful mistakes in initial lists
        that no log has identified. Call this after the run.
        """
        cluster, plan = self._cluster, self._cluster.plan
        if not plan.mistakes:
            return None
        reloading = {fault.nodes[0] for fault in plan.faults if fault.kind == RELOAD}
        timeout = GAP_BOUND * (cluster.parameters.token + cluster.parameters.consensus)
        lists = NodeLists(frozenset(plan.node_ids) - reloading, plan.duration, timeout)
        notes = [note for history in self._histories() for note in history]
        for mistake in plan.mistakes:
            if mistake.kind == MISSING and mistake.host in reloading:
                lists.removed.update(set(cluster.hosts).difference(mistake.listing.hosts))
            if mistake.kind not in HARMLESS and mistake.host not in reloading and not _named(mistake, notes):
                lists.unnamed[mistake.host] = str(mistake)
        return lists

    def _histories(self) -> list[list[str]]:
        """Return the log messages of the cluster's recorder and of each odd node's."""
        recorders = [self._cluster.recorder, *self._recorders.values()]
        return [[note.text for note in recorder.history.notes] for recorder in recorders]


def listing_at_start(cluster: World, host: int) -> Listing:
    """Return the node list that a host starts with."""
    plan = cluster.plan
    reloading = {fault.nodes[0] for fault in plan.faults if fault.kind == RELOAD}
    wrong = (mistake.listing for mistake in plan.mistakes if mistake.host == host and host not in reloading)
    return next(wrong, None) or true_listing(cluster.hosts)


def _named(mistake: Mistake, notes: list[str]) -> bool:
    """Return whether a log message identifies the misconfigured host, either by its address or in its own log."""
    address = f"The host at 10.0.0.{mistake.host} identifies as node {mistake.node_id}, but"
    odd = f"Node {mistake.node_id} (this node) has a different node list from most nodes"
    return any(address in note or odd in note for note in notes)
