"""Property 16, sync barrier: no client receives a message on a new ring until every service has synchronised.

A round's sync data is delivered on that round's ring or not at all, so an aborted synchronisation has no effect. Source:
docs/internals/architecture.md "A round of synchronisation"; docs/protocol/services.md §2.2.
"""

from __future__ import annotations

from collections.abc import Iterator

from corosyncd.totem.events import RingId
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import History
from corosyncsim.record.journal import Departed, Early, Journal, MessageReceived, Synchronised

PROPERTY = Property(16, "sync barrier")


def check(history: History) -> Iterator[Violation]:
    """Report messages delivered before the barrier, and stale sync data. Linear in the size of the journal."""
    journal = history.services
    if journal is None:
        return
    yield from _residue(journal)
    released = _releases(journal)
    waiting: dict[tuple[int, tuple[int, int], int, int], list[Early]] = {}
    for early in journal.early:
        waiting.setdefault((early.node_id, early.sender, early.size, early.digest), []).append(early)
    for client in journal.clients:
        for entry in client.entries:
            if not isinstance(entry, MessageReceived):
                continue
            for early in waiting.get((client.node_id, entry.sender, entry.size, entry.digest), ()):
                # Earlier incarnations of the client's node need no check, because they had exited before this client ran.
                due = released.get((early.node_id, early.ring_id))
                if early.time <= entry.time and (due is None or entry.time < due):
                    expected = f"{client} should receive {entry.digest:08x} only after ring {early.ring_id} is synchronised"
                    yield PROPERTY.broken(client.node_id, entry.time, f"{expected}, at {due} s" if due is not None else expected)


def _residue(journal: Journal) -> Iterator[Violation]:
    for stale in journal.stale:
        rounds = ", ".join(map(str, stale.rounds))
        expected = f"sync data of node {stale.source}, made for ring {rounds}, should not be delivered on {stale.ring_id}"
        yield PROPERTY.broken(stale.node_id, stale.time, expected)


def _releases(journal: Journal) -> dict[tuple[int, RingId], float]:
    """Return when each node finished synchronising on each ring, or left the ring.

    From then on, the node's clients may receive that ring's messages.
    """
    released: dict[tuple[int, RingId], float] = {}
    for process, events in journal.nodes.items():
        for event in events:
            if isinstance(event, Synchronised | Departed):
                released.setdefault((process.node_id, event.ring_id), event.time)
    return released
