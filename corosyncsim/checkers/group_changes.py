"""Property 17, process groups, for a single client: each event is consistent with the events before it.

In each membership change, ``joined`` and ``left`` are exactly the difference from the previous membership. A client's first
change is its own join. Messages come only from members, and none arrives between the client's leave and its next join. All
members run on nodes of the ring. Source: cpg_overview(3); docs/protocol/services.md §3.3.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.group_views import Address, Changed, DeliveredMessage, Program, RingChange
from corosyncsim.record.groups import processes

PROPERTY = Property(17, "process groups")


def check(programs: Sequence[Program]) -> Iterator[Violation]:
    """Check clients with distinct addresses. Violations use the node ids that ``corosyncsim.record.groups`` assigns to them."""
    names = processes(programs)
    for program in programs:
        for time, expected in faults(program):
            yield PROPERTY.broken(names[program.address].node_id, time, expected)


def faults(program: Program) -> Iterator[tuple[float, str]]:
    """Yield the time and a description of each inconsistent event that a client received. Linear in the number of events."""
    own, members = program.address, None
    for told in program.told:
        match told:
            case Changed():
                for expected in _change(own, members, told):
                    yield told.time, expected
                members = told.members if own in told.members else None
            case DeliveredMessage() if members is None or told.sender not in members:
                yield told.time, f"message {told.number} should come from a member, which {_named(told.sender)} is not"
            case RingChange():
                elsewhere = [_named(each) for each in sorted(members or ()) if each.node_id not in told.nodes]
                if elsewhere:
                    yield told.time, f"members {', '.join(elsewhere)} should be on nodes of the ring: {sorted(told.nodes)}"


def _change(own: Address, before: frozenset[Address] | None, told: Changed) -> Iterator[str]:
    """Yield the errors in a membership change. ``before`` is the previous membership, or None if the client was not a member."""
    if before is None:
        if own not in told.joined:
            yield f"{_named(own)} should receive its own join first"
        before = told.members - told.joined | told.left
    for what, said, meant in (
        ("joined", told.joined, told.members - before),
        ("left", told.left, before - told.members),
    ):
        for address in sorted(said ^ meant):
            yield f"{_named(address)} should {'' if address in meant else 'not '}be among those who {what}"


def _named(address: Address) -> str:
    return f"{address.node_id}:{address.pid}"
