"""Property 23: only a member's own notice justifies suspecting it early; ICMP errors never do.

- A node's first join after a configuration may list a member as failed only if the node has received that member's leave or exit
  notice, has received another node's suspicion, or has logged the member's eviction for a stall or a quarantine.
- ICMP errors prove nothing in the gather state. A member whose host returns them may be suspected no sooner than one consensus
  timeout after the node last changed its join sets or, if a member has failed the node, after its first join. Members that
  another node suspects are exempt. So are members that suspect a node themselves, because they may be excluded as one end of a
  broken pair just as they crash.

The checker uses only the frames that were sent and received, not the core's own state. Times are measured on the node's clock.
Source: docs/reference/failover.md.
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
"""Seconds by which a join may lag behind the start of its gather round.

The lag is one join interval when a suspicion is received, plus one for each further member that reports a suspicion meanwhile.
"""
INSTANT: Final = 1e-6
"""Tolerance for floating-point error when comparing times, in seconds."""


@dataclass(frozen=True, slots=True)
class Suspicion:
    """A record that ``reporter`` declared ``suspected`` failed before the token timed out, in the configuration ``members``."""

    time: float
    reporter: int
    suspected: int
    members: tuple[int, ...]


@dataclass(slots=True)
class _Incarnation:
    """The joins and errors that one node has seen since it installed its configuration."""

    members: tuple[int, ...] = ()
    has_joined: bool = False
    justified: set[int] = field(default_factory=set)
    """Nodes that this node may suspect immediately, because others suspect them or they suspect this node."""
    reporters: set[int] = field(default_factory=set)
    """Nodes that have reported a suspicion, and so may be excluded as one of two nodes that cannot reach each other."""
    left: set[int] = field(default_factory=set)
    exited: set[int] = field(default_factory=set)
    refusals: set[int] = field(default_factory=set)
    """Members whose hosts have returned an ICMP error since their last frame."""
    proc: frozenset[int] = frozenset()
    suspected: frozenset[int] = frozenset()
    changed: float = -inf
    """When the membership sets in this node's join messages last changed."""
    began: float = -inf
    """When this node sent its first join."""
    accused: bool = False
    """Whether a member has failed this node."""


class EarlySuspicions:
    """Observes joins, received frames and ICMP errors, and collects early suspicions and ``violations``."""

    def __init__(self, parameters: TotemConfig) -> None:
        self.violations: list[Violation] = []
        self.suspicions: list[Suspicion] = []
        self.odd_nodes: set[int] = set()
        """Nodes with a wrong node list. They reject their peers immediately, so they are not checked."""
        self._consensus_timeout = parameters.consensus
        self._incarnations: dict[int, _Incarnation] = {}

    def started(self, node_id: int) -> None:
        """Reset the state of a node that has started."""
        self._incarnations[node_id] = _Incarnation()

    def installed(self, node_id: int, members: tuple[int, ...]) -> None:
        """Record that a node installed a regular configuration."""
        self._incarnations[node_id] = _Incarnation(members)

    def resumed(self, node_id: int) -> None:
        """Record that a node resumed after a long pause."""
        self._incarnations[node_id].refusals.clear()

    def heard(self, node_id: int, sender: int) -> None:
        """Record that a node received a frame from ``sender``."""
        self._incarnations[node_id].refusals.discard(sender)

    def refused(self, node_id: int, peer: int, offender: int, clock: float) -> None:
        """Record an ICMP error that ``offender`` returned for a datagram to ``peer``."""
        if peer == offender:
            self._incarnations[node_id].refusals.add(peer)

    def evicts(self, node_id: int, member: int) -> None:
        """Record that a node evicts a member for stalling or disrupting the ring, or drops it while itself quarantined."""
        self._incarnations[node_id].justified.add(member)

    def join_read(self, node_id: int, join: Join) -> None:
        """Record a join received from another node."""
        incarnation = self._incarnations[node_id]
        incarnation.justified.update(join.failed)
        if node_id in join.failed:
            incarnation.justified.add(join.sender)
            incarnation.accused |= join.sender in incarnation.members
        if join.failed:
            incarnation.reporters.add(join.sender)
        if join.leaves:
            incarnation.left.add(join.sender)
        if join.exited:
            incarnation.exited.add(join.sender)

    def join_sent(self, node_id: int, join: Join, now: float, clock: float) -> None:
        """Check an outgoing join message.

        A suspicion in the first join of a membership round needs evidence. A suspicion in a later join needs enough elapsed time.
        """
        incarnation = self._incarnations[node_id]
        proc, failed = frozenset(join.proc), frozenset(join.failed)
        if join.leaves or node_id in self.odd_nodes:
            return
        if not incarnation.has_joined:
            incarnation.began = clock
            unproven = failed - incarnation.justified - {node_id}
            for suspected in sorted((unproven | failed & incarnation.exited).intersection(incarnation.members)):
                self.suspicions.append(Suspicion(now, node_id, suspected, incarnation.members))
                if suspected in unproven:
                    expected = f"node {suspected} should be suspected early only after its exit notice"
                    self.violations.append(PROPERTY.broken(node_id, now, expected))
        else:
            for suspected in sorted(failed - incarnation.suspected - incarnation.justified - incarnation.left - {node_id}):
                self._check_gathering(incarnation, node_id, suspected, now, clock)
        if (proc, failed) != (incarnation.proc, incarnation.suspected):
            incarnation.changed = clock
        incarnation.proc, incarnation.suspected, incarnation.has_joined = proc, failed, True

    def _check_gathering(self, incarnation: _Incarnation, node_id: int, suspected: int, now: float, clock: float) -> None:
        waited = clock - (incarnation.began if incarnation.accused else incarnation.changed)
        if (
            suspected in incarnation.members
            and suspected in incarnation.refusals
            and suspected not in incarnation.reporters
            and waited < self._consensus_timeout - LATE * (len(incarnation.members) - 1)
        ):
            expected = f"node {suspected} should have {self._consensus_timeout:.3f} s to agree; it had {waited:.3f} s"
            self.violations.append(PROPERTY.broken(node_id, now, expected))
