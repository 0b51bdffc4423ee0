"""Property 4, configuration identity: a ring id identifies one membership, and ring sequence numbers increase.

A ring id denotes the same members on every node. The sequence numbers of the rings that a node installs increase strictly, even
across restarts, unless it loses its stored sequence number. Source: Amir et al., ACM TOCS 13(4), 1995, section 5 (ring
identifiers are unique, which needs stable storage).
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import History, Installed, Ring
from corosyncsim.record.process import Process

PROPERTY = Property(4, "configuration identity")


def check(history: History) -> Iterator[Violation]:
    """Report ring ids with two memberships, and sequence numbers that do not increase. Takes O(n log n) time for n processes."""
    meaning: dict[Ring, tuple[int, ...]] = {}
    for _, incarnations in groupby(
        sorted(history.events), key=lambda process: (process.node_id, history.storage_losses.get(process, 0))
    ):
        newest = -1
        for process in incarnations:
            for installed in _regular(history, process):
                ring, members = installed.ring, tuple(sorted(installed.members))
                known = meaning.setdefault(ring, members)
                if known != members:
                    expected = f"ring {ring} should mean {known} on every node, not {members}"
                    yield PROPERTY.broken(process.node_id, installed.time, expected)
                if ring.sequence <= newest:
                    expected = f"ring {ring} should have a sequence number above the node's previous {newest:x}"
                    yield PROPERTY.broken(process.node_id, installed.time, expected)
                newest = max(newest, ring.sequence)


def _regular(history: History, process: Process) -> Iterator[Installed]:
    for event in history.events[process]:
        if isinstance(event, Installed) and event.kind is ConfigurationKind.REGULAR:
            yield event
