"""Property 23: a member is suspected early only on its own word, never because of ICMP or the reporter's own pause.

A node's first join after a configuration may list a member as failed only if it has read that member's leave or exit notice, or
another node's suspicion, or has logged its eviction for a stall or a quarantine.
A node that was not scheduled for more than a fifth of the token timeout gives the others one token
retransmit interval to be heard.

Once a node gathers, refusals prove nothing: a member whose host refuses, whom nobody else suspects, and who suspects nobody (or
it may be the end of a broken pair that is left out, and have died just then), is suspected no sooner than a consensus timeout
after the node has told new sets.

Judged by what the network brought and what left, never by the core's word. Times are those of the node's own clock. Source:
docs/reference/failover.md.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.wiretap import Join

PROPERTY = Property(23, "early suspicion")
LATE: Final = 0.06
"""Seconds by which a join may leave later than the gather that it opens: one join time, where a suspicion is heard of; and one
more for each other member that is heard to suspect meanwhile."""
INSTANT: Final = 1e-6
"""Seconds: what two sums of the same times may differ by."""


@dataclass(frozen=True, slots=True)
class Suspicion:
    """``reporter`` declared ``suspected`` gone before the token was lost; ``members`` is their configuration."""

    time: float
    reporter: int
    suspected: int
    members: tuple[int, ...]


@dataclass(slots=True)
class _Incarnation:
    """What one node has sent and heard since it installed its configuration."""

    members: tuple[int, ...] = ()
    has_joined: bool = False
    told: set[int] = field(default_factory=set)
    """Nodes that others have suspected, or that have suspected this node."""
    reporters: set[int] = field(default_factory=set)
    """Nodes that have suspected any node: they may be excluded for a broken pair."""
    left: set[int] = field(default_factory=set)
    exited: set[int] = field(default_factory=set)
    refusals: set[int] = field(default_factory=set)
    """Members whose hosts have refused a datagram since they were last heard."""
    proc: frozenset[int] = frozenset()
    suspected: frozenset[int] = frozenset()
    changed: float = -inf
    """When it told other sets than before."""
    patient_until: float = -inf
    """After it was away."""


class EarlySuspicions:
    """Sees refusals, received and sent joins, and who is heard; collects ``violations`` and the early suspicions."""

    def __init__(self, parameters: TotemConfig) -> None:
        self.violations: list[Violation] = []
        self.suspicions: list[Suspicion] = []
        self.odd_nodes: set[int] = set()
        """Nodes with a wrong node list: they refuse the others at once, and are not judged."""
        self._consensus_timeout = parameters.consensus
        self._patience = parameters.token_retransmit
        self._incarnations: dict[int, _Incarnation] = {}

    def started(self, node_id: int) -> None:
        """A node begins a life."""
        self._incarnations[node_id] = _Incarnation()

    def installed(self, node_id: int, members: tuple[int, ...]) -> None:
        """A regular configuration."""
        before = self._incarnations[node_id]
        self._incarnations[node_id] = _Incarnation(members, patient_until=before.patient_until)

    def awoken(self, node_id: int, clock: float) -> None:
        """The node runs again after a long absence."""
        incarnation = self._incarnations[node_id]
        incarnation.patient_until = clock + self._patience
        incarnation.refusals.clear()

    def heard(self, node_id: int, sender: int) -> None:
        """A frame of that sender was read."""
        self._incarnations[node_id].refusals.discard(sender)

    def refused(self, node_id: int, peer: int, offender: int, clock: float) -> None:
        """The node was told that ``offender`` refuses for ``peer``."""
        if peer == offender:
            self._incarnations[node_id].refusals.add(peer)

    def evicts(self, node_id: int, member: int) -> None:
        """The node evicts a member that stalls the ring, or has harmed it repeatedly; or it is quarantined, and parts from it."""
        self._incarnations[node_id].told.add(member)

    def join_read(self, node_id: int, join: Join) -> None:
        """The node reads another's join."""
        incarnation = self._incarnations[node_id]
        incarnation.told.update(join.failed)
        if node_id in join.failed:
            incarnation.told.add(join.sender)
        if join.failed:
            incarnation.reporters.add(join.sender)
        if join.leaves:
            incarnation.left.add(join.sender)
        if join.exited:
            incarnation.exited.add(join.sender)

    def join_sent(self, node_id: int, join: Join, now: float, clock: float) -> None:
        """The node sends a join: the one that opens its round needs proof, those that follow are judged by the time since."""
        incarnation = self._incarnations[node_id]
        proc, failed = frozenset(join.proc), frozenset(join.failed)
        if join.leaves or node_id in self.odd_nodes:
            return
        if not incarnation.has_joined:
            unproven = failed - incarnation.told - {node_id}
            for suspected in sorted((unproven | failed & incarnation.exited).intersection(incarnation.members)):
                self.suspicions.append(Suspicion(now, node_id, suspected, incarnation.members))
                if suspected in unproven:
                    expected = f"node {suspected} should be suspected early only after its exit notice"
                    self.violations.append(PROPERTY.broken(node_id, now, expected))
        else:
            for suspected in sorted(failed - incarnation.suspected - incarnation.told - incarnation.left - {node_id}):
                self._judge_gathering(incarnation, node_id, suspected, now, clock)
        if (proc, failed) != (incarnation.proc, incarnation.suspected):
            incarnation.changed = clock
        incarnation.proc, incarnation.suspected, incarnation.has_joined = proc, failed, True

    def _judge_gathering(self, incarnation: _Incarnation, node_id: int, suspected: int, now: float, clock: float) -> None:
        if clock < incarnation.patient_until - INSTANT and suspected not in incarnation.reporters:
            expected = f"node {suspected} should have {self._patience:.3f} s to be heard: this node was away until just now"
            self.violations.append(PROPERTY.broken(node_id, now, expected))
        waited = clock - incarnation.changed
        if (
            suspected in incarnation.members
            and suspected in incarnation.refusals
            and suspected not in incarnation.reporters
            and waited < self._consensus_timeout - LATE * (len(incarnation.members) - 1)
        ):
            expected = f"node {suspected} should have {self._consensus_timeout:.3f} s to agree; it had {waited:.3f} s"
            self.violations.append(PROPERTY.broken(node_id, now, expected))
