"""Reads from the joins of a gather who is heard, and who cannot hear whom.

A join gives no reason for the nodes that it fails. A timeout follows a pattern, however: the sender proposes a membership with
the node, waits, and then proposes one without it. If this node received the same first proposal from the failed node meanwhile,
the path between those two must be at fault. Other failures look different: a dead node is not heard at all, a node that leaves
an operational ring has sent no proposal, and a node that is failed in retaliation has already changed its proposal.

Source: docs/protocol/totem.md §3.4.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.wire import MAXIMUM_NODES, MembJoin, sets_of

FULL_WAIT: Final = 0.9
"""Fraction of the consensus timeout for which a node's joins count as evidence. Older joins may be from an earlier wait."""


@dataclass(slots=True)
class _Proposal:
    """The proc and failed sets of a node's latest joins, with their ring sequence number."""

    proc: frozenset[int]
    failed: frozenset[int]
    ring_seq: int
    since: float
    """When these sets were first received."""
    waits_since: float
    """When the sets were first received with this ring sequence number. A failed attempt to form a ring restarts the wait."""
    last: float

    def same(self, other: _Proposal) -> bool:
        """Return whether ``other`` has the same proc and failed sets."""
        return self.proc == other.proc and self.failed == other.failed


class JoinLog:
    """The joins heard since the last installed configuration."""

    __slots__ = ("_answered", "_node_id", "_proposals", "_seen")

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._proposals: dict[int, _Proposal] = {}
        self._seen: set[int] = set()
        self._answered: set[int] = set()

    def forget(self) -> None:
        """Discard the recorded joins when the gather is over."""
        self._proposals.clear()
        self._seen.clear()
        self._answered.clear()

    def heard(self, node: int) -> None:
        """Record that a join or a foreign frame was received from ``node``."""
        if len(self._seen) < MAXIMUM_NODES:
            self._seen.add(node)

    def observe(self, join: MembJoin, config: TotemConfig, now: float) -> list[int]:
        """Record a join; return the nodes that it newly fails by timeout although this node heard them.

        Only the first report about a node counts, since members repeat each other's failed sets. A sender that also lists this
        node as failed is not receiving at all, so its reports are ignored.
        """
        sender = join.system_from
        if (
            not join.nodeid
            or sender == self._node_id
            or (sender not in self._proposals and len(self._proposals) >= MAXIMUM_NODES)
        ):
            return []
        self.heard(sender)
        sets = sets_of(join)
        proc, failed = sets.proc, sets.failed
        if self._node_id in proc and self._node_id not in failed:
            self._answered.add(sender)
        before = self._proposals.get(sender)
        if before is not None and (before.proc is proc or before.proc == proc) and before.failed == failed:
            before.last = now
            if before.ring_seq != join.ring_seq:
                before.ring_seq, before.waits_since = join.ring_seq, now
            return []
        heard: list[int] = []
        if before is not None and self._node_id not in failed:
            timed_out = (failed & before.proc) - before.failed - {sender}
            heard = [node for node in timed_out if self._heard_meanwhile(node, before, config, now)]
        self._proposals[sender] = _Proposal(proc, failed, join.ring_seq, now, now, now)
        return sorted(node for node in heard if self._nobody_failed(node, now - config.join / 2))

    def _heard_meanwhile(self, node: int, before: _Proposal, config: TotemConfig, now: float) -> bool:
        """Return whether ``node`` sent the same sets as the reporter while the reporter waited for it.

        Normally that takes two joins. One is enough if all nodes sent those sets, because a node that has seen consensus waits
        for the commit token and does not repeat its join. The network may lose that one join, but not the commit token too, which
        is retransmitted; the reporter received neither.
        """
        proposal = self._proposals.get(node)
        if proposal is None or not proposal.same(before):
            return False
        since = max(proposal.since, before.waits_since)
        if not self._all_proposed(before):
            since += config.join / 2
        return proposal.last >= max(since, now - FULL_WAIT * config.consensus)

    def _all_proposed(self, sets: _Proposal) -> bool:
        others = sets.proc - sets.failed - {self._node_id}
        return all((proposal := self._proposals.get(node)) is not None and proposal.same(sets) for node in others)

    def _nobody_failed(self, node: int, until: float) -> bool:
        return all(node not in proposal.failed or proposal.since >= until for proposal in self._proposals.values())

    def never_heard(self, silent: Collection[int]) -> list[int]:
        """Return the nodes in ``silent`` from which nothing was received."""
        return sorted(node for node in silent if node not in self._seen)

    def unanswered(self, silent: Collection[int]) -> list[int]:
        """Return the nodes in ``silent`` that were heard, but whose joins never proposed this node."""
        return sorted(node for node in silent if node in self._seen and node not in self._answered)
