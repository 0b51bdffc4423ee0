"""Property 20, the map: a tracker sees each change to its keys once and in order, and reloads are atomic.

Source: cmap_track_add(3), docs/protocol/client-api.md §2.3, docs/protocol/configuration.md §15.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from corosyncd.icmap.values import Value
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import History
from corosyncsim.record.journal import KeyChanged, KeyNotified, NodeEvent, Reloaded
from corosyncsim.record.process import Process

PROPERTY = Property(20, "the map")


def check(history: History) -> Iterator[Violation]:
    """Compare each tracker's notifications with its node's changes, and check each reload. Linear in the changes per tracker."""
    journal = history.services
    if journal is None:
        return
    changes = {process: [event for event in events if isinstance(event, KeyChanged)] for process, events in journal.nodes.items()}
    for process, events in journal.nodes.items():
        yield from _reloads(process, events)
    for client in journal.clients:
        told = [entry for entry in client.entries if isinstance(entry, KeyNotified)]
        if not told:
            continue
        seen = [(entry.key, entry.new, entry.old) for entry in told]
        since = changes.get(client.process, [])
        real = [(change.key, _plain(change.new), _plain(change.old)) for change in since]
        end = _place(real, seen)
        if end is None:
            expected = f"{client} should receive its {len(seen)} key changes in order, each once"
            yield PROPERTY.broken(client.node_id, told[0].time, expected)
        elif history.quiet and history.quiet.drained_at and client.lost_at is None and client.ended_at is None:
            for change in since[end:]:
                yield PROPERTY.broken(client.node_id, change.time, f"{client} should be notified of the change to {change.key}")


def _place(real: Sequence[tuple[str, object, object]], seen: Sequence[tuple[str, object, object]]) -> int | None:
    """Return the end index of the last occurrence of ``seen`` as a contiguous part of ``real``, or None."""
    for start in range(len(real) - len(seen), -1, -1):
        if real[start] == seen[0] and real[start : start + len(seen)] == seen:
            return start + len(seen)
    return None


def _plain(value: tuple[int, bytes] | None) -> object:
    return None if value is None else Value(*value).python()


def _reloads(process: Process, events: Sequence[NodeEvent]) -> Iterator[Violation]:
    """Report reloads that left keys from more than one version of the file."""
    for event in events:
        if isinstance(event, Reloaded):
            readings = sorted({str(value) for _, value in event.keys})
            if len(readings) > 1:
                expected = f"reloaded keys should come from one version of the file, not from {readings}: {event.keys}"
                yield PROPERTY.broken(process.node_id, event.time, expected)
