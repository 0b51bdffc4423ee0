"""Property 29: a silent member has exactly the token timeout plus the consensus timeout, from its last fresh token.

- The others do not exclude it sooner, unless it has said that it left, or Corosync would exclude it too. Corosync's consensus
  timeout starts early when a node leaves, joins or restarts. As in Corosync, each member times the last rotation from its own
  visit.
- The member itself gives up the ring no later, if it hears nothing. A timeout that expires during a pause is due when the node
  resumes. If a quarantined node echoes its probe during the gather, it may wait one more consensus timeout for that vote
  (docs/internals/quarantine.md, rule 4). A slow host whose CPU is busy once its token is due runs its timers late, and is exempt.

This is not a lease: a node that exchanges joins with others may keep its ring for longer. The checker uses only the frames that
were received and the rings that were installed. Source: docs/internals/membership.md.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import RingId
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record import wiretap
from corosyncsim.record.history import Ring

PROPERTY = Property(29, "exclusion deadline")
INSTANT: Final = 1e-6
"""Tolerance for floating-point error when comparing times, in seconds."""
PACING: Final = 0.01
"""Seconds by which a token's visit may follow its arrival."""


@dataclass(slots=True)
class _Members:
    """What the members of one ring have received. Times are simulated time."""

    nodes: tuple[int, ...]
    token_at: dict[int, float] = field(default_factory=dict)
    """When each node that has installed the ring last received a fresh token."""
    responded: set[int] = field(default_factory=set)
    """The senders of joins, leaves and exit notices, and of health reports from outside the ring."""
    corosync_gathers_at: float = inf
    jumped: float = 0.0
    """Total seconds by which the members' clocks have jumped ahead."""


@dataclass(slots=True)
class _Node:
    """One node in its installed ring. Times are on its own clock."""

    ring_id: RingId
    ring: _Members
    token_due: float = inf
    token_seq: int = -1
    recovery_seqs: dict[RingId, int] = field(default_factory=dict)
    """The highest ``token_seq`` received for each later ring. A copy of that token is not fresh after the installation."""
    hears_others: bool = False
    """Whether the node has received a join, a foreign frame, or another node's commit token for a later ring."""
    echoed: bool = False
    """Whether a non-member has echoed the node's probe since the token was lost."""
    resumed_at: float = -inf
    withdrawn: bool = False
    overloaded: bool = False


class ExclusionDeadlines:
    """Observes received frames and installed rings, and collects ``violations``."""

    def __init__(self, parameters: TotemConfig) -> None:
        self.violations: list[Violation] = []
        self.odd_nodes: set[int] = set()
        """Nodes with a wrong node list, which neither wait nor are waited for."""
        self._parameters = parameters
        self._rings: dict[Ring, _Members] = {}
        self._nodes: dict[int, _Node] = {}

    def ended(self, node_id: int) -> None:
        """Forget a node whose process has exited."""
        self._nodes.pop(node_id, None)

    def resumed(self, node_id: int, paused_at: float, clock: float) -> None:
        """Record that a node did not run from ``paused_at`` until ``clock``."""
        if (node := self._nodes.get(node_id)) is not None:
            node.resumed_at = clock
            if paused_at <= node.token_due:
                node.token_due = max(node.token_due, clock)

    def busy(self, node_id: int, until: float) -> None:
        """Record that a slow host can run no timer before ``until`` on its own clock."""
        if (node := self._nodes.get(node_id)) is not None:
            node.overloaded |= until >= node.token_due

    def jumped(self, node_id: int, seconds: float) -> None:
        """Record that a node's clock has jumped ahead, which shortens its timeouts."""
        if (node := self._nodes.get(node_id)) is not None:
            node.ring.jumped += seconds

    def withdraws(self, node_id: int) -> None:
        """Record that a node leaves its ring to form its own, rather than excluding the others."""
        if (node := self._nodes.get(node_id)) is not None:
            node.withdrawn = True

    def read(self, node_id: int, frame: bytes, now: float, clock: float) -> None:
        """Record a received frame. Raises BadFrame."""
        node, kind = self._nodes.get(node_id), wiretap.frame_type(frame)
        if node is None:
            return
        if kind == wiretap.TOKEN:
            token = wiretap.token(frame, self._parameters.first_sequence)
            if token.ring_id == node.ring_id and token.token_seq > node.token_seq:
                node.token_seq = token.token_seq
                self._renew(node_id, now, clock)
            elif token.ring_id.sequence > node.ring_id.sequence:
                node.recovery_seqs[token.ring_id] = max(token.token_seq, node.recovery_seqs.get(token.ring_id, -1))
        elif kind == wiretap.JOIN:
            self._join(node, wiretap.join(frame), now, clock)
        elif kind == wiretap.COMMIT:
            later = wiretap.commit_ring_id(frame).sequence > node.ring_id.sequence
            node.hears_others |= later and wiretap.sender(frame) != node_id
        elif kind == wiretap.HOLD_CANCEL and wiretap.is_echo(frame):
            node.echoed |= clock >= node.token_due and wiretap.sender(frame) not in node.ring.nodes
        elif kind == wiretap.HOLD_CANCEL and wiretap.is_report(frame):
            sender = self._nodes.get(wiretap.sender(frame))
            if sender is None or node_id not in sender.ring.nodes:
                node.ring.responded.add(wiretap.sender(frame))
        elif kind in (wiretap.MCAST, wiretap.MERGE_DETECT) and wiretap.ring_of(frame) != node.ring_id:
            node.hears_others = True
            node.ring.corosync_gathers_at = min(node.ring.corosync_gathers_at, now)

    def _renew(self, node_id: int, now: float, clock: float) -> None:
        node = self._nodes.get(node_id)
        if node is not None and clock < node.token_due:
            node.ring.token_at[node_id] = now
            node.token_due = clock + self._parameters.token

    def _join(self, node: _Node, join: wiretap.Join, now: float, clock: float) -> None:
        ring = node.ring
        if join.sender in ring.nodes and join.ring_seq < node.ring_id.sequence:
            node.hears_others |= clock >= node.token_due  # As in Corosync, a stale join counts once the node is gathering.
            return
        node.hears_others = True
        ring.responded.add(join.sender)
        leaves = join.sender in join.failed and not join.exited
        changes = not join.leaves and set(join.proc) != set(ring.nodes)
        if leaves or changes or not self._parameters.early_gather_wait:
            ring.corosync_gathers_at = min(ring.corosync_gathers_at, now)

    def installed(self, node_id: int, ring: Ring, ring_id: RingId, members: tuple[int, ...], now: float, clock: float) -> None:
        """Check the end of a node's previous ring, and record the new one."""
        node = self._nodes.get(node_id)
        if node is not None and len(node.ring.nodes) > 1 and not node.withdrawn and node_id not in self.odd_nodes:
            self._check_not_early(node_id, node.ring, members, now)
            self._check_not_late(node_id, node, now, clock)
        token_seq = node.recovery_seqs.get(ring_id, -1) if node else -1
        self._nodes[node_id] = _Node(ring_id, self._rings.setdefault(ring, _Members(members)), token_seq=token_seq)
        self._renew(node_id, now, clock)

    def _check_not_early(self, node_id: int, ring: _Members, members: tuple[int, ...], now: float) -> None:
        silent = set(ring.nodes).difference(members, ring.responded, self.odd_nodes)
        if not silent or len(ring.token_at) < len(ring.nodes):
            return
        timers = self._parameters
        gather = min(min(ring.token_at.values()) + (timers.heartbeat or timers.token), ring.corosync_gathers_at)
        early = gather + timers.consensus - ring.jumped - now
        if early > INSTANT:
            self.violations.append(PROPERTY.broken(node_id, now, f"{sorted(silent)} should have {early:.3f} s more to respond"))

    def _check_not_late(self, node_id: int, node: _Node, now: float, clock: float) -> None:
        timers = self._parameters
        late = clock - max(node.token_due + timers.consensus, node.resumed_at) - (timers.consensus if node.echoed else 0.0)
        # A lone node forms its ring on receiving its own join, and drops the first one after a pause.
        if not (node.hears_others or node.overloaded) and late > timers.join + timers.send_join + PACING:
            self.violations.append(PROPERTY.broken(node_id, now, f"the ring should have been given up {late:.3f} s earlier"))
