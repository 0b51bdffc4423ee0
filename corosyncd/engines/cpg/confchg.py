"""Encodes a group's configuration changes as events with at most 128 entries per list.

C clients copy each list into an array of 128 addresses without a bounds check (docs/protocol/services.md §8 P9,
docs/protocol/client-api.md §3.4). A larger change is split into several events, each listing the members after its part of the
change. For a group with more than 128 members, only the first 128 are listed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from corosyncd.engines.cpg.processes import Place
from libcpg.messages import LIST_LIMIT, Address, ConfigurationChange


def configuration_changes(
    name: bytes, members: Sequence[Place], joined: Sequence[Place], left: Sequence[Place], reason: int
) -> Iterator[ConfigurationChange]:
    """Yield the events for one change. ``members`` is the resulting membership; ``joined`` and ``left`` keep their order."""
    if len(joined) <= LIST_LIMIT and len(left) <= LIST_LIMIT:
        yield ConfigurationChange(name, _addresses(members), _addresses(left, reason), _addresses(joined, reason))
        return
    present = set(members).difference(joined).union(left)
    for batch in _batches(left):
        present.difference_update(batch)
        yield ConfigurationChange(name, _addresses(sorted(present)), _addresses(batch, reason), ())
    for batch in _batches(joined):
        present.update(batch)
        yield ConfigurationChange(name, _addresses(sorted(present)), (), _addresses(batch, reason))


def _addresses(places: Iterable[Place], reason: int = 0) -> tuple[Address, ...]:
    return tuple(Address(node_id, pid, reason) for node_id, pid in places)[:LIST_LIMIT]


def _batches(places: Sequence[Place]) -> Iterator[Sequence[Place]]:
    for start in range(0, len(places), LIST_LIMIT):
        yield places[start : start + LIST_LIMIT]
