"""Checks the content and the order of the messages that each node delivered."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import combinations

from devtools.campaigns.compare.record import Event, Record


def violations(record: Record, upstream: Collection[int]) -> Iterator[str]:
    """Yield the corosyncd nodes' delivery errors, including disagreements with ``upstream`` nodes on the order."""
    for number, node in record.nodes.items():
        if number not in upstream:
            yield from (f"node {number} {problem}" for problem in _of_one_node(node.traffic))
    orders = {
        number: [event.values[:3] for event in node.traffic if event.name == "got"] for number, node in record.nodes.items()
    }
    for one, other in combinations(orders, 2):
        if one not in upstream or other not in upstream:
            common = set(orders[one]) & set(orders[other])
            first, second = ([message for message in orders[number] if message in common] for number in (one, other))
            if first != second:
                yield f"nodes {one} and {other} delivered the same messages in different orders"


def _of_one_node(traffic: Sequence[Event]) -> Iterator[str]:
    last: dict[tuple[int, int], int] = {}
    unbroken: set[tuple[int, int]] = set()
    """The streams that have delivered since the last change of the group. Only such a change can explain a gap."""
    for event in traffic:
        if event.name == "damaged":
            yield f"delivered a damaged message of node {event.values[0]} at {event.at:.2f} s"
        elif event.name in ("group", "lost"):
            unbroken.clear()
        elif event.name == "got":
            sender, connection, number, _size = event.values
            stream = (sender, connection)
            previous = last.get(stream, -1)
            if number <= previous or (stream in unbroken and number != previous + 1):
                yield f"delivered message {number} of node {sender} after message {previous} at {event.at:.2f} s"
            last[stream] = number
            unbroken.add(stream)
