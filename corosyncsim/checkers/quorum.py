"""Property 18, quorum: two disjoint parts of the cluster are never quorate at the same time.

Each decision must follow from the members' votes and the quorum options (``corosyncsim.record.electorate``). A decision stays in
force until the node's next decision; property 27 limits how long it may conflict with a later decision on another node. Source:
votequorum(5); docs/protocol/services.md §4.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import NamedTuple

from corosyncd.totem.events import RingId
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Failed, History, Ring
from corosyncsim.record.journal import Decided, Journal, QuorumNotified
from corosyncsim.record.process import Process

PROPERTY = Property(18, "quorum")


class Belief(NamedTuple):
    """A quorum decision reported to a node's clients, and the interval during which it was current."""

    node_id: int
    begins: float
    ends: float
    quorate: bool
    ring_id: RingId
    members: frozenset[int]


def check(beliefs: Sequence[Belief], votes: int) -> Iterator[Violation]:
    """Report quorate minorities, and disjoint memberships that are quorate simultaneously. Each node has one vote."""
    quorate = [belief for belief in beliefs if belief.quorate]
    for belief in quorate:
        if 2 * len(belief.members) <= votes:
            expected = f"{sorted(belief.members)} on ring {belief.ring_id} should not have quorum with {votes} votes"
            yield PROPERTY.broken(belief.node_id, belief.begins, expected)
        if belief.node_id not in belief.members:
            yield PROPERTY.broken(
                belief.node_id, belief.begins, f"a quorate node should be among the members {sorted(belief.members)}"
            )
    for first, second in combinations(quorate, 2):
        if not first.members & second.members and _overlap(first, second) > 0:
            expected = f"{sorted(first.members)} and {sorted(second.members)} should not both have quorum"
            yield PROPERTY.broken(second.node_id, max(first.begins, second.begins), expected)


def check_decisions(history: History) -> Iterator[Violation]:
    """Check in linear time that decisions match the votes, nodes agree on each ring's members, and clients are notified."""
    journal = history.services
    if journal is None:
        return
    electorate = journal.electorate
    members: dict[Ring, frozenset[int]] = {}
    for process, decided in _decisions(journal):
        wrong = not electorate.may_be_quorate(decided.members) if decided.quorate else electorate.must_be_quorate(decided.members)
        if wrong:
            should = "should not" if decided.quorate else "should"
            expected = f"{list(decided.members)} on ring {decided.ring_id} {should} have quorum with {electorate.total} votes"
            yield PROPERTY.broken(process.node_id, decided.time, expected)
        if decided.quorate and process.node_id not in decided.members:
            yield PROPERTY.broken(
                process.node_id, decided.time, f"a quorate node should be among the members {list(decided.members)}"
            )
        known = members.setdefault(history.ring_named(process, decided.ring_id, decided.time), frozenset(decided.members))
        if known != frozenset(decided.members):
            expected = f"ring {decided.ring_id} should have the members {sorted(known)}, not {list(decided.members)}"
            yield PROPERTY.broken(process.node_id, decided.time, expected)
    if history.quiet is not None and history.quiet.drained_at is not None:
        yield from _told_last(journal)
        last = dict(_decisions(journal))
        for process in history.incarnations():
            if process in last and not last[process].quorate:
                yield PROPERTY.broken(process.node_id, history.quiet.drained_at, "the whole cluster should have quorum")


def beliefs_of(history: History) -> list[Belief]:
    """Return every node's quorum decisions, each valid until the next decision or the node's exit."""
    beliefs = []
    for process, events in history.services.nodes.items() if history.services else ():
        ends = next((event.time for event in history.events[process] if isinstance(event, Failed)), float("inf"))
        for decided in reversed([event for event in events if isinstance(event, Decided)]):
            members = frozenset(decided.members)
            beliefs.append(Belief(process.node_id, decided.time, ends, decided.quorate, decided.ring_id, members))
            ends = decided.time
    return beliefs


def _decisions(journal: Journal) -> Iterator[tuple[Process, Decided]]:
    for process, events in journal.nodes.items():
        for event in events:
            if isinstance(event, Decided):
                yield process, event


def _told_last(journal: Journal) -> Iterator[Violation]:
    """Report connected clients that track quorum but did not receive their node's final decision."""
    last = dict(_decisions(journal))
    for client in journal.clients:
        told = [entry for entry in client.entries if isinstance(entry, QuorumNotified)]
        decided = last.get(client.process)
        if decided is None or not told or client.ended_at is not None or client.lost_at is not None:
            continue
        if told[-1][1:] != decided[1:]:
            expected = f"{client} should know that ring {decided.ring_id} is {'' if decided.quorate else 'not '}quorate"
            yield PROPERTY.broken(client.node_id, decided.time, expected)


def _overlap(first: Belief, second: Belief) -> float:
    return max(0.0, min(first.ends, second.ends) - max(first.begins, second.begins))
