"""Property 23: before the token is lost only fast failover may suspect a member, and never for the reporter's own pause.

A node whose first join behind a configuration suspects a member, without having heard of that from others, has suspected it
early. Then the member's own host has refused several sends within a short while, nothing was heard from it since the first of
them, and this node had not suspected it within twice the token timeout. And who was not scheduled for more than a fifth of the
token timeout suspects nobody, unless it has heard of that from others, before these had a token retransmit time to be heard.

Once a node gathers, refusals prove nothing: a member whose host refuses, whom nobody else suspects, and who suspects nobody (or
it may be the end of a broken pair that is left out, and have died just then), is suspected no sooner than a consensus timeout
after the node has told new sets.

Judged by what the network brought and what left, never by the core's word. Times are those of the node's own clock. Source:
docs/failover.md.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.wiretap import Join

PROPERTY = Property(23, "early suspicion")
REFUSALS: Final = 3
WINDOW: Final = 0.4
"""Seconds in which they come: the rule's 0.3 s between sends, and what chance adds on the way."""
SPREAD: Final = 0.05
"""Seconds between the first and the last: twice the rule's 0.04 s, less what chance takes away."""
COOLDOWN_TOKENS: Final = 2
LATE: Final = 0.06
"""Seconds by which a join may leave later than the gather that it opens: one join time, where a suspicion is heard of; and one
more for each other member that is heard to suspect meanwhile."""
INSTANT: Final = 1e-6
"""Seconds: what two sums of the same times may differ by."""
REMEMBERED: Final = 16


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
    refusals: dict[int, list[float]] = field(default_factory=dict)
    """Of each member since it was heard last."""
    proc: frozenset[int] = frozenset()
    suspected: frozenset[int] = frozenset()
    changed: float = -inf
    """When it told other sets than before."""
    recently_failed: dict[int, float] = field(default_factory=dict)
    patient_until: float = -inf
    """After it was away."""


class EarlySuspicions:
    """Sees refusals, received and sent joins, and who is heard; collects ``violations`` and the early suspicions."""

    def __init__(self, parameters: TotemConfig) -> None:
        self.violations: list[Violation] = []
        self.suspicions: list[Suspicion] = []
        self.odd_nodes: set[int] = set()
        """Nodes with a wrong node list: they refuse the others at once, and are not judged."""
        self._token_timeout = parameters.token
        self._consensus_timeout = parameters.consensus
        self._patience = parameters.token_retransmit
        self._incarnations: dict[int, _Incarnation] = {}

    def started(self, node_id: int) -> None:
        """A node begins a life."""
        self._incarnations[node_id] = _Incarnation()

    def installed(self, node_id: int, members: tuple[int, ...]) -> None:
        """A regular configuration."""
        before = self._incarnations[node_id]
        self._incarnations[node_id] = _Incarnation(
            members, recently_failed=before.recently_failed, patient_until=before.patient_until
        )

    def awoken(self, node_id: int, clock: float) -> None:
        """The node runs again after a long absence."""
        incarnation = self._incarnations[node_id]
        incarnation.patient_until = clock + self._patience
        incarnation.refusals.clear()

    def heard(self, node_id: int, sender: int) -> None:
        """A frame of that sender was read."""
        self._incarnations[node_id].refusals.pop(sender, None)

    def refused(self, node_id: int, peer: int, offender: int, clock: float) -> None:
        """The node was told that ``offender`` refuses for ``peer``."""
        if peer == offender:
            times = self._incarnations[node_id].refusals.setdefault(peer, [])
            times.append(clock)
            del times[:-REMEMBERED]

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

    def join_sent(self, node_id: int, join: Join, now: float, clock: float) -> None:
        """The node sends a join: the one that opens its round is judged by refusals, those that follow by the time since."""
        incarnation = self._incarnations[node_id]
        proc, failed = frozenset(join.proc), frozenset(join.failed)
        if join.leaves or node_id in self.odd_nodes:
            return
        if not incarnation.has_joined:
            for suspected in sorted(failed & frozenset(incarnation.members) - incarnation.told - {node_id}):
                self.suspicions.append(Suspicion(now, node_id, suspected, incarnation.members))
                self._judge(incarnation, node_id, suspected, now, clock)
        else:
            for suspected in sorted(failed - incarnation.suspected - incarnation.told - incarnation.left - {node_id}):
                self._judge_gathering(incarnation, node_id, suspected, now, clock)
        for suspected in failed - incarnation.suspected - incarnation.left:
            incarnation.recently_failed[suspected] = clock
        if (proc, failed) != (incarnation.proc, incarnation.suspected):
            incarnation.changed = clock
        incarnation.proc, incarnation.suspected, incarnation.has_joined = proc, failed, True

    def _judge(self, incarnation: _Incarnation, node_id: int, suspected: int, now: float, clock: float) -> None:
        recent = [time for time in incarnation.refusals.get(suspected, ()) if clock - time <= WINDOW]
        if len(recent) < REFUSALS or recent[-1] - recent[0] < SPREAD:
            times = ", ".join(f"{clock - time:.3f}" for time in recent)
            expected = (
                f"node {suspected} should be suspected only when refused {REFUSALS} times, unheard; refused [{times}] s ago"
            )
            self.violations.append(PROPERTY.broken(node_id, now, expected))
        cooldown = COOLDOWN_TOKENS * self._token_timeout - LATE
        before = incarnation.recently_failed.get(suspected)
        if before is not None and clock - before < cooldown:
            expected = f"node {suspected}, declared gone {clock - before:.3f} s ago, should be left alone for {cooldown:.3f} s"
            self.violations.append(PROPERTY.broken(node_id, now, expected))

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
