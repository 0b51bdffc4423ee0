"""Checks the place of a network fault against the links. Under packet loss, healthy nodes also end up in separate rings."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import timedelta
from itertools import combinations
from typing import Final

from corosyncctl.diagnose.history.explanation import Cause, Confidence, Explanation
from corosyncctl.diagnose.history.incident import Incident, Incidents, Partition
from corosyncctl.logs.times import JITTER

_BEFORE: Final = timedelta(seconds=30)
_Pair = frozenset[int]


def by_links(found: Explanation, incidents: Incidents, incident: Incident) -> Explanation:
    """Blame the node at which all failed links end, and withdraw certainty where links and rings disagree."""
    if found.cause not in (Cause.NETWORK, Cause.SILENCE):
        return found
    members = frozenset[int]().union(*(each.members for each in incident.witnesses))
    outages, reporters = _link_outages(found, incidents, members)
    counts = tuple(sorted((min(pair), max(pair), count) for pair, count in outages.items()))
    if found.cause is Cause.NETWORK and (pair := _only_pair(outages, reporters, incident)) and found.node in pair:
        return replace(found, cause=Cause.BROKEN_PAIR, confidence=Confidence.LIKELY, culprits=tuple(sorted(pair)))
    end = _common_end(outages, reporters)
    if end is not None and _rings_blame_another(found, end, reporters):
        return replace(found, cause=Cause.NETWORK, confidence=Confidence.LIKELY, culprits=(end,), links=counts)
    if found.cause is Cause.NETWORK and len(incident.partitions) > 1 and not _agree(outages, incident.partitions):
        return replace(found, confidence=Confidence.LIKELY, links=counts)
    return found


def _link_outages(found: Explanation, incidents: Incidents, members: Partition) -> tuple[Counter[_Pair], set[int]]:
    """Return how often each pair of members lost a link, and the nodes that logged that. Both ends log the same outage."""
    onset = found.silent or found.time
    # A link that went down before a daemon's start did so because that daemon had stopped.
    starts = incidents.named("daemon_starting", onset - _BEFORE, onset)
    since = starts[-1][1].time if starts else onset - _BEFORE
    logged = Counter((node, each.fields["node"]) for node, each in incidents.named("link_down", since, found.time + JITTER))
    outages: Counter[_Pair] = Counter()
    for ends, count in logged.items():
        if len(pair := frozenset(ends) & members) == 2:
            outages[pair] = max(outages[pair], count)
    return outages, {node for node, _ in logged}


def _only_pair(pairs: Collection[_Pair], reporters: set[int], incident: Incident) -> _Pair | None:
    """Return the one pair that lost a link, if a third member has stayed with one of the two, and is known to have lost none."""
    if len(pairs) != 1:
        return None
    (pair,) = pairs
    has_third = any(partition & pair and partition - pair for partition in incident.partitions)
    is_known = pair <= reporters or any(each.node not in pair for each in incident.witnesses)
    return pair if has_third and is_known else None


def _common_end(pairs: Collection[_Pair], reporters: set[int]) -> int | None:
    """Return the only node that all pairs have. Its own log cannot show that, since all links in it end there."""
    common = frozenset.intersection(*pairs) if pairs else frozenset()
    return min(common) if len(common) == 1 and reporters - common else None


def _rings_blame_another(found: Explanation, end: int, reporters: set[int]) -> bool:
    if found.cause is Cause.SILENCE:  # A node that logged the fault and returned without a restart was not silent.
        return found.node != end and found.node in reporters and found.back is not None
    return bool(found.partitions) or (found.culprits or (found.node,)) != (end,)


def _agree(pairs: Collection[_Pair], partitions: Sequence[Partition]) -> bool:
    """Return whether links failed between all partitions, and within none."""
    if not pairs:  # Only knet logs links. Two sides show where the fault lies, but one lossy node can cause more.
        return len(partitions) == 2
    if any(pair <= partition for pair in pairs for partition in partitions):
        return False
    return all(any(pair <= one | other for pair in pairs) for one, other in combinations(partitions, 2))
