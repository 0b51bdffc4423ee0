"""Iterations over groups and their processes: a snapshot in the upstream daemon's order.

Groups come last found first, where finding walks the process list by node id and pid; within a group the first process leads and
the others follow in descending order. After the end an iteration starts over. Source: docs/protocol/client-api.md §3.6.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import cycle

from libcpg.messages import Iteration, IterationNextResponse

ITERATIONS_OF_ONE_CLIENT = 64
"""Open at the same time; each is a copy of the process list."""
ITERATIONS_OF_ONE_USER = 64


def listing(processes: Iterable[tuple[int, int, bytes]], kind: int, name: bytes) -> Iterator[IterationNextResponse | None]:
    """A snapshot of ``processes`` (node, pid, group; in list order) as ``kind`` asks for it, over and over, None at each end.

    ``name`` counts for one group only. Raises ValueError for an unknown kind.
    """
    wanted = Iteration(kind)
    found: dict[bytes, list[tuple[int, int]]] = {}
    for node_id, pid, group in processes:
        if wanted is not Iteration.ONE_GROUP or group == name:
            found.setdefault(group, []).append((node_id, pid))
    entries: list[IterationNextResponse] = []
    for group in reversed(found):
        first, *others = found[group]
        if wanted is Iteration.NAME_ONLY:
            entries.append(IterationNextResponse(group))
        else:
            entries.extend(IterationNextResponse(group, *place) for place in [first, *reversed(others)])
    return cycle((*entries, None))
