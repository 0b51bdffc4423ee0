"""Properties 13 and 14: once faults stop, the nodes merge and all messages are delivered.

Property 14, merge and termination: all running processes reach a common regular configuration within a stated bound. Property 13,
liveness: in that configuration the token rotates, queues drain, and every member delivers every message. Source: Amir et al., ACM
TOCS 13(4), 1995, sections 4 and 5 (termination).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import History

DELIVERY = Property(13, "liveness")
VIOLATIONS_LIMIT: Final = 10
MERGE = Property(14, "merge and termination")


def check_delivery(history: History) -> Iterator[Violation]:
    """Report work unfinished at the deadline, and messages of the final ring that a member lacks.

    Linear in the number of events.
    """
    quiet = history.quiet
    if quiet is None or quiet.one_configuration_at is None:
        return
    for reason in history.services.unsettled[:VIOLATIONS_LIMIT] if history.services else ():
        yield DELIVERY.broken(0, quiet.drained_by, f"the cluster should have converged, but {reason}")
    for process, message in quiet.undelivered[:VIOLATIONS_LIMIT]:
        expected = f"{process} should have delivered message {message}; {len(quiet.undelivered)} deliveries are missing"
        yield DELIVERY.broken(process.node_id, quiet.drained_by, expected)
    if quiet.drained_at is None:
        return
    for process in history.incarnations():
        last = history.epochs[process][-1]
        delivered = {delivery.message for delivery in last.delivered()}
        for sent in history.order_on_ring.get(last.ring, []):
            if sent.message not in delivered and not history.missed_first_fragment(process, sent):
                expected = f"{process} should have delivered message {sent.message}, sent on the last ring {last.ring}"
                yield DELIVERY.broken(process.node_id, quiet.drained_at, expected)


def check_merge(history: History) -> Iterator[Violation]:
    """Report a cluster that did not merge in time."""
    quiet = history.quiet
    if quiet is None or quiet.one_configuration_at is not None:
        return
    expected = f"the nodes should merge within {quiet.one_configuration_by - quiet.began:.1f} s of the last fault, but "
    yield MERGE.broken(0, quiet.one_configuration_by, expected + "; ".join(quiet.still_apart))
