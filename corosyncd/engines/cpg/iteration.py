"""Iteration over a snapshot of the groups and their processes, in the same order as upstream.

Groups are found by scanning the process list by node id and pid, and are returned in reverse order of discovery. Within a group,
the first process comes first and the others follow in descending order. An iteration restarts after its end. Source:
docs/protocol/client-api.md §3.6.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import cycle

from corosyncd.engines.cpg.processes import ProcessList
from libcpg.messages import Iteration, IterationNextResponse

ITERATIONS_OF_ONE_CLIENT = 64
"""Maximum open iterations per client. Each holds a copy of the process list."""
ITERATIONS_OF_ONE_USER = 64


def listing(processes: ProcessList, kind: int, name: bytes) -> Iterator[IterationNextResponse | None]:
    """Return an endless iterator over a snapshot of ``processes``, with None after each pass.

    ``name`` is used only if ``kind`` is ONE_GROUP. Raises ValueError for an unknown kind.
    """
    wanted = Iteration(kind)
    found: dict[bytes, list[tuple[int, int]]] = {}
    if wanted is not Iteration.ONE_GROUP:
        for node_id, pid, group in processes:
            found.setdefault(group, []).append((node_id, pid))
    elif members := processes.members(name):
        found[name] = members
    entries: list[IterationNextResponse] = []
    for group in reversed(found):
        first, *others = found[group]
        if wanted is Iteration.NAME_ONLY:
            entries.append(IterationNextResponse(group))
        else:
            entries.extend(IterationNextResponse(group, *place) for place in [first, *reversed(others)])
    return cycle((*entries, None))
