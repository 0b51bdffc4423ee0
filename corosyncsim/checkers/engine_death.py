"""Property 21, engine death: the death of an engine disconnects its own clients and affects nothing else.

An executive times out an engine only for silence during which the executive itself was running. A restarted engine recovers the
cluster's agreed state, so the nodes' replies to the final queries converge. Source: docs/internals/architecture.md "Failure
recovery".
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Failed, History
from corosyncsim.record.journal import Death, EngineTimedOut, Journal, Lost, Synchronised

PROPERTY = Property(21, "engine death")
WITHOUT_SYNC_STATE: Final = frozenset(("cfg",))
SHORTEST_TIMEOUT: Final = 0.25
"""Minimum seconds that a running executive waits for an engine: one second, less any pauses too short to detect."""
RESTART_BOUND: Final = 15.0
"""Seconds allowed for restarting an engine and re-forming the ring, in the absence of other faults."""


def check(history: History) -> Iterator[Violation]:
    """Report unexplained disconnections, premature timeouts and inconsistent replies. Linear in the size of the journal."""
    journal = history.services
    if journal is None:
        return
    for client in journal.clients:
        for entry in client.entries:
            if not isinstance(entry, Lost) or (client.ended_at is not None and client.ended_at <= entry.time):
                continue
            causes = [
                event.time
                for event in journal.nodes.get(client.process, ())
                if isinstance(event, Death) and event.engine == client.service
            ]
            causes += [event.time for event in history.events[client.process] if isinstance(event, Failed)]
            causes += [time for time, node_id in journal.stops if node_id == client.node_id]
            if not any(cause <= entry.time for cause in causes):
                expected = (
                    f"{client} should keep its connection while its engine and node are running, but lost it: {entry.reason}"
                )
                yield PROPERTY.broken(client.node_id, entry.time, expected)
    yield from _premature_timeouts(history, journal)
    yield from _missing_rings(history, journal)
    at = history.quiet.drained_at if history.quiet and history.quiet.drained_at is not None else 0.0
    for question, answers in journal.differing_replies().items():
        replies = "; ".join(f"node {node_id}: {answer}" for node_id, answer in sorted(answers.items()))
        yield PROPERTY.broken(0, at, f"all nodes should give the same reply to {question}: {replies}")


def _premature_timeouts(history: History, journal: Journal) -> Iterator[Violation]:
    """Report engines that were timed out for silence while their executive was paused."""
    for process, events in journal.nodes.items():
        pauses = [(at, until) for who, at, until in history.pauses if who == process]
        for event in events:
            if isinstance(event, EngineTimedOut):
                silence = event.time - event.silent_since
                waited = silence - sum(max(0.0, min(until, event.time) - max(at, event.silent_since)) for at, until in pauses)
                if waited < SHORTEST_TIMEOUT:
                    expected = f"engine {event.engine} should not time out: its executive was paused for most of {silence:.3f} s"
                    yield PROPERTY.broken(process.node_id, event.time, expected)


def _missing_rings(history: History, journal: Journal) -> Iterator[Violation]:
    """Report nodes that did not form a new ring after the death of an engine with synchronised state."""
    quiet = history.quiet
    if quiet is None or quiet.one_configuration_at is None:
        return
    end = quiet.drained_at or quiet.drained_by
    for process in history.incarnations():
        events = journal.nodes.get(process, [])
        synchronised = max((event.time for event in events if isinstance(event, Synchronised)), default=0.0)
        for event in events:
            late = synchronised < event.time < end - RESTART_BOUND
            if late and isinstance(event, Death) and event.engine not in WITHOUT_SYNC_STATE:
                expected = f"a new ring should have formed after the {event.engine} engine restarted"
                yield PROPERTY.broken(process.node_id, event.time, expected)
