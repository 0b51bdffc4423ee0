"""Properties 1, 2 and 8 to 11 on the complete transcripts of a group's clients.

The history of ``corosyncsim.record.groups`` omits a client's events from a hole to the next ring. These rules hold there too,
because none depends on where the transitional configuration begins:

- A client receives a sender's messages once, in order, and without a gap for as long as the sender stays in its view.
- Any two clients receive their common messages on the same ring, and their common events in the same order.
- Companions, which move to the next ring together, receive the same messages in the same views, including all of their own.
- A client that receives a message also has the earlier ones that were delivered on the sender's node.

Source: Moser et al., ICDCS 1994, specifications 1 and 3 to 6.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import permutations
from math import inf
from typing import NamedTuple

from corosyncd.totem.events import RingId
from corosyncsim.checkers import atomicity, causality, duplication, holes, integrity, total_order
from corosyncsim.checkers.violation import Violation
from corosyncsim.record.group_views import Address, Program, Step, View, ViewKey, first_rings, steps_of


class _Message(NamedTuple):
    sender: Address
    number: int

    def __str__(self) -> str:
        return f"message {self.number} from {self.sender.node_id}:{self.sender.pid}"


class _Sent(NamedTuple):
    position: int
    size: int


class _Receipt(NamedTuple):
    time: float
    view: ViewKey


@dataclass(slots=True)
class _Segment:
    """The events that one client received on one ring."""

    client: int
    address: Address
    first_view: View
    established: set[Address]
    """The senders that cannot have begun a message on a ring without this client's node. Others' first ones may be missing."""
    events: dict[_Message | ViewKey, _Receipt] = field(default_factory=dict)
    senders: set[Address] = field(default_factory=set)
    next_ring: RingId | None = None
    companions: frozenset[Address] = frozenset()


def check(programs: Sequence[Program]) -> Iterator[Violation]:
    """Check clients with distinct addresses. A violation's node id is the 1-based index in ``programs``.

    Linear in the number of deliveries times the number of clients on a ring.
    """
    steps = {program.address: steps_of(program) for program in programs}
    joined_on = first_rings(steps.items())
    sent = {
        _Message(program.address, number): _Sent(position, size)
        for program in programs
        for position, (number, size) in enumerate(program.sizes.items())
    }
    rings: dict[RingId, list[_Segment]] = {}
    for client, program in enumerate(programs, 1):
        yield from _streams(client, steps[program.address], sent)
        for segment in _segments(client, program.address, steps[program.address], joined_on):
            rings.setdefault(segment.first_view.key.ring_id, []).append(segment)
    yield from _one_ring_each(rings)
    for segments in rings.values():
        # One report for each client and sender. A fault would otherwise be repeated for every other client.
        reported: set[tuple[int, Address | None]] = set()
        for one, other in permutations(segments, 2):
            for sender, violation in _compare(one, other):
                if (one.client, sender) not in reported:
                    reported.add((one.client, sender))
                    yield violation


def _streams(client: int, steps: Sequence[Step], sent: Mapping[_Message, _Sent]) -> Iterator[Violation]:
    """Compare a client's deliveries with what each sender sent."""
    seen: set[_Message] = set()
    due: dict[Address, int] = {}
    unbroken: set[Address] = set()
    heard_on_ring: set[Address] = set()
    for step in steps:
        if isinstance(step, View):
            unbroken = unbroken & step.companions | _joiners(step)
            if step.by_ring:
                heard_on_ring.clear()
            continue
        sender, message = step.sender, _Message(step.sender, step.number)
        if message not in sent or sent[message].size != step.size:
            yield integrity.PROPERTY.broken(client, step.time, f"{message} should have been sent, with {step.size} bytes")
            continue
        position, expected = sent[message].position, due.get(sender, 0)
        if message in seen:
            yield duplication.PROPERTY.broken(client, step.time, f"{message} should be delivered only once")
        elif position < expected:
            yield causality.PROPERTY.broken(client, step.time, f"{message} should precede its sender's later messages")
        elif position > expected and sender in unbroken:
            yield _missing(client, step.time, f"the predecessor of {message}", of_companion=sender not in heard_on_ring)
        due[sender] = max(expected, position + 1)
        seen.add(message)
        unbroken.add(sender)
        heard_on_ring.add(sender)


def _joiners(view: View) -> frozenset[Address]:
    return view.key.change[0] if view.key.change else frozenset()


def _missing(client: int, time: float, message: _Message | str, *, of_companion: bool) -> Violation:
    """Describe a hole. The text shows whether the verdict relies on the reported companions, which Corosync can get wrong."""
    expected = "of a companion should not be left out" if of_companion else "should not be skipped"
    return holes.PROPERTY.broken(client, time, f"{message} {expected}")


def _segments(client: int, address: Address, steps: Sequence[Step], joined_on: Mapping[Address, RingId]) -> list[_Segment]:
    """Split a client's steps at each new ring."""
    found: list[_Segment] = []
    view: ViewKey | None = None
    for step in steps:
        if isinstance(step, View):
            view = step.key
            if not found:
                found.append(
                    _Segment(client, address, step, {each for each in step.members if joined_on.get(each) == view.ring_id})
                )
            elif step.by_ring:
                old = found[-1]
                old.next_ring, old.companions = view.ring_id, step.companions
                found.append(_Segment(client, address, step, (old.established | old.senders) & step.companions))
            if not step.by_ring:
                found[-1].established |= _joiners(step)
                found[-1].events.setdefault(view, _Receipt(step.time, view))
        elif view is not None:
            found[-1].senders.add(step.sender)
            found[-1].events.setdefault(_Message(step.sender, step.number), _Receipt(step.time, view))
    return [each for each in found if not each.first_view.key.apart]  # An unreported ring has the id of the next.


def _one_ring_each(rings: Mapping[RingId, Sequence[_Segment]]) -> Iterator[Violation]:
    ring_of: dict[_Message, RingId] = {}
    for ring_id, segments in rings.items():
        for segment in segments:
            for event, receipt in segment.events.items():
                if isinstance(event, _Message) and ring_of.setdefault(event, ring_id) != ring_id:
                    expected = f"{event} should be delivered on one ring, not on {ring_of[event]} and {ring_id}"
                    yield duplication.PROPERTY.broken(segment.client, receipt.time, expected)


def _compare(one: _Segment, other: _Segment) -> Iterator[tuple[Address | None, Violation]]:
    """Yield the faults of ``one`` that another client on its ring reveals, each with the sender that it concerns."""
    if list(one.events) == list(other.events):
        return
    common = [event for event in other.events if event in one.events]
    for mine, theirs in zip((event for event in one.events if event in other.events), common, strict=True):
        if mine != theirs:
            expected = f"{_name(theirs)} should precede {_name(mine)}, as it does at client {other.client}"
            yield None, total_order.PROPERTY.broken(one.client, one.events[mine].time, expected)
    together = one.next_ring == other.next_ring and one.address in other.companions and other.address in one.companions
    skipped = _skipped(one, other, common)
    joined = one.first_view.by_ring
    heard: set[Address] = set()
    for event, receipt in other.events.items():
        own = one.events.get(event)
        joined = joined or own is not None
        if not joined or not isinstance(event, _Message):
            continue
        if own is not None:
            heard.add(event.sender)
        if not (event.sender in heard or event.sender in one.established or one.address.node_id == other.address.node_id):
            continue
        if together and (own is None or own.view != receipt.view):
            expected = f"{event} should be delivered in the same view as at client {other.client}, a companion"
            yield event.sender, atomicity.PROPERTY.broken(one.client, receipt.time, expected)
        elif event in skipped:
            yield event.sender, _missing(one.client, receipt.time, event, of_companion=event.sender not in heard)
        elif own is None and event.sender in one.companions:
            yield event.sender, _missing(one.client, receipt.time, event, of_companion=True)


def _skipped(one: _Segment, other: _Segment, common: Sequence[_Message | ViewKey]) -> set[_Message | ViewKey]:
    """Return the events of ``other`` that ``one`` lacks, although a later delivery shows that its node had them.

    After a hole, a node delivers only the messages of nodes that it has recovered with, and which therefore had the same hole.
    Such a node can still fill it afterwards, if it fails to install that ring.
    """
    node_id = other.address.node_id
    same_node = one.address.node_id == node_id
    proofs = [event for event in common if same_node or (isinstance(event, _Message) and event.sender.node_id == node_id)]
    if not proofs:
        return set()
    events, until = list(other.events), inf if same_node else one.events[proofs[-1]].time
    return {event for event in events[: events.index(proofs[-1])] if event not in one.events and other.events[event].time < until}


def _name(event: _Message | ViewKey) -> str:
    return str(event) if isinstance(event, _Message) else "a change of the group"
