"""Splits each group member's events into views and messages, and into incarnations wherever messages are missing.

A view begins with a new ring, or with a change of the group's membership. A client may receive a message while lacking an earlier
one from the same ring only in a transitional configuration, which cpg does not announce. Its events from such a hole up to the
next ring are omitted, and it is then treated as a new process, as after a failure. A hole in a ring that the client never
leaves is not excused. ``devtools.lab.group_deliveries`` checks the omitted events.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice, pairwise
from typing import NamedTuple

from corosyncd.totem.events import RingId


class Address(NamedTuple):
    """The identity of a client in cpg."""

    node_id: int
    pid: int


class DeliveredMessage(NamedTuple):
    """The delivery of a message whose content was verified against its number."""

    time: float
    sender: Address
    number: int
    size: int


class Changed(NamedTuple):
    """The group's membership changed."""

    time: float
    members: frozenset[Address]
    left: frozenset[Address]
    joined: frozenset[Address]
    of_a_round: bool = False
    """Whether synchronisation may have caused the change, judging by its reasons: nodes left or joined, or processes exited."""


class RingChange(NamedTuple):
    """A notification of a new ring. Clients that opt in also get the current ring just before or after their own join."""

    time: float
    ring_id: RingId
    nodes: frozenset[int]


GroupEvent = DeliveredMessage | Changed | RingChange


@dataclass(slots=True)
class Program:
    """The history of one client. ``sizes`` maps the number of each message that it was asked to send to its size, in order."""

    address: Address
    told: list[GroupEvent] = field(default_factory=list)
    sizes: dict[int, int] = field(default_factory=dict)
    ended: bool = False


class ViewKey(NamedTuple):
    """Identifies a view across clients: its ring, and the change that created it (None for the ring's first view)."""

    ring_id: RingId
    change: tuple[frozenset[Address], frozenset[Address]] | None = None
    apart: frozenset[Address] = frozenset()
    """The members of an intermediate ring that preceded this one and was not reported to clients."""


class View(NamedTuple):
    time: float
    key: ViewKey
    members: frozenset[Address]
    companions: frozenset[Address]
    by_ring: bool


class _Incarnation:
    """Splits a client's events into views and messages.

    Membership changes that synchronisation causes just before a new ring are treated as the transition to that ring.
    """

    def __init__(self) -> None:
        self._ring_id: RingId | None = None
        self._members: frozenset[Address] = frozenset()
        self._waiting: list[Changed] = []
        """Changes not yet assigned to a view, because the ring is unknown or they may belong to a transition."""

    def steps(self, program: Program) -> Iterator[View | DeliveredMessage]:
        """Yield the client's views and messages in the order received."""
        for told in program.told:
            match told:
                case Changed():
                    self._waiting.append(told)
                    if not told.of_a_round:
                        yield from self._settle()
                case RingChange(ring_id=ring_id) if self._ring_id in (None, ring_id) or not (self._members or self._waiting):
                    self._ring_id = ring_id
                    yield from self._settle()
                case RingChange():
                    yield from self._step(told)
                case DeliveredMessage():
                    yield from self._settle()
                    yield told
        yield from self._settle()

    def _settle(self) -> Iterator[View]:
        """Turn the pending changes into ordinary views on the current ring."""
        if self._ring_id is None:
            return
        for change in self._waiting:
            key = ViewKey(self._ring_id, (change.joined, change.left))
            yield View(change.time, key, change.members, self._members - change.left, by_ring=False)
            self._members = change.members
        self._waiting.clear()

    def _step(self, told: RingChange) -> Iterator[View]:
        """Turn the pending changes into the transition to a new ring.

        A member that left and rejoined implies an intermediate ring.
        """
        companions, left = self._members, frozenset[Address]()
        for change in self._waiting:
            companions -= change.left
            left |= change.left
            self._members = change.members
        self._waiting.clear()
        self._ring_id = told.ring_id
        if left & self._members:
            yield View(told.time, ViewKey(told.ring_id, apart=companions), companions, companions, by_ring=True)
        yield View(told.time, ViewKey(told.ring_id), self._members, companions, by_ring=True)


Step = View | DeliveredMessage
_Item = ViewKey | tuple[Address, int]


def steps_of(program: Program) -> list[Step]:
    """Return all of a client's views and messages, in the order received."""
    return list(_Incarnation().steps(program))


def first_rings(steps: Iterable[tuple[Address, Sequence[Step]]]) -> dict[Address, RingId]:
    """Return the ring on which each client joined."""
    return {address: each[0].key.ring_id for address, each in steps if each and isinstance(each[0], View)}


def incarnations(programs: Sequence[Program]) -> list[list[list[Step]]]:
    """Return each client's steps, split into incarnations. A new one starts at the first ring after each hole."""
    steps = [steps_of(program) for program in programs]
    predecessors, had = _predecessors(steps)
    spoke = {(ring_id, item[0]) for (_, ring_id), items in had.items() for item in items if not isinstance(item, ViewKey)}
    departed = _departed_senders(steps, spoke)
    joined_on = first_rings(zip((program.address for program in programs), steps, strict=True))
    holes = [_holes(number, sequence, predecessors, had, spoke, departed, joined_on) for number, sequence in enumerate(steps)]
    successors = _successors(predecessors)
    for number, sequence in enumerate(steps):
        for ring_id, index in _forks(number, sequence, successors, had):
            holes[number][ring_id] = min(index, holes[number].get(ring_id, index))
    _share_holes([program.address.node_id for program in programs], steps, holes)
    return [_cut(sequence, behind, program.ended) for program, sequence, behind in zip(programs, steps, holes, strict=True)]


def _share_holes(nodes: Sequence[int], steps: Sequence[Sequence[Step]], holes: Sequence[dict[RingId, int]]) -> None:
    """Extend each gap in a client's deliveries to the clients whose joins it received later, even though they missed nothing.

    After a hole, a node delivers only from the nodes that share it. An older client on the joiner's node overrules that
    inference, because Corosync can misreport companions, and a legal omission then looks like a hole.
    """
    late: set[tuple[RingId, _Item | None]] = set()
    unbroken: set[tuple[int, RingId, _Item | None]] = set()
    for node, sequence, behind in zip(nodes, steps, holes, strict=True):
        for index, ring_id, item in _items(sequence):
            if isinstance(item, ViewKey) and index >= behind.get(ring_id, len(sequence)):
                late.add((ring_id, item))
            elif isinstance(item, ViewKey) and index:
                unbroken.add((node, ring_id, item))
    for node, sequence, behind in zip(nodes, steps, holes, strict=True):
        for index, ring_id, join in islice(_items(sequence), 1):
            if (ring_id, join) in late and (node, ring_id, join) not in unbroken:
                behind[ring_id] = index


def _items(sequence: Sequence[Step]) -> Iterator[tuple[int, RingId, _Item | None]]:
    """Yield the index, ring and key of each step. The key is None for a ring's first view, which has no predecessor."""
    ring_id: RingId | None = None
    for index, step in enumerate(sequence):
        if isinstance(step, View):
            ring_id = step.key.ring_id
            yield index, ring_id, step.key if step.key.change is not None else None
        elif ring_id is not None:
            yield index, ring_id, (step.sender, step.number)


_Neighbors = Mapping[tuple[RingId, _Item], set[_Item]]
_Had = Mapping[tuple[int, RingId], set[_Item]]
_Spoke = Collection[tuple[RingId | None, Address]]


def _predecessors(steps: Sequence[Sequence[Step]]) -> tuple[_Neighbors, _Had]:
    """Return the immediate predecessors of each item across all clients, and the items that each client saw on each ring."""
    predecessors: dict[tuple[RingId, _Item], set[_Item]] = {}
    had: dict[tuple[int, RingId], set[_Item]] = {}
    for number, sequence in enumerate(steps):
        previous: tuple[RingId, _Item | None] | None = None
        for _, ring_id, item in _items(sequence):
            if item is not None:
                had.setdefault((number, ring_id), set()).add(item)
                if previous is not None and previous[0] == ring_id and previous[1] is not None:
                    predecessors.setdefault((ring_id, item), set()).add(previous[1])
            previous = ring_id, item
    return predecessors, had


def _holes(
    number: int,
    sequence: Sequence[Step],
    predecessors: _Neighbors,
    had: _Had,
    spoke: _Spoke,
    departed: _Spoke,
    joined_on: Mapping[Address, RingId],
) -> dict[RingId, int]:
    """Return, by ring, the index of the first step after a hole.

    Items that precede a client's join are not holes. Nor are the first messages of a sender that came from another ring, because
    they may have begun there (see ``groups``).
    """
    found: dict[RingId, int] = {}
    new_senders: frozenset[Address] = frozenset()
    joined = False
    previous: RingId | None = None
    for index, ring_id, item in _items(sequence):
        step = sequence[index]
        if isinstance(step, View) and (step.by_ring or not joined):
            # A joining client does not know its node's previous ring, so it treats all members as new senders. A sender that sent
            # nothing on the previous ring also counts as new.
            silent = {each for each in new_senders & step.members if (previous, each) not in spoke}
            new_senders = step.members - step.companions | silent if step.by_ring else step.members
            if not step.by_ring:  # A member that joined on this ring cannot have begun a message on another.
                new_senders = frozenset(each for each in new_senders if joined_on.get(each) != ring_id)
            old_nodes = {each.node_id for each in step.companions}
            new_senders |= {each for ring, each in departed if ring == ring_id and each.node_id not in old_nodes}
        elif item is not None and joined and ring_id not in found:
            missing = predecessors.get((ring_id, item), set()) - had[number, ring_id]
            if any(isinstance(each, ViewKey) or each[0] not in new_senders for each in missing):
                found[ring_id] = index
        if isinstance(step, DeliveredMessage):
            new_senders -= {step.sender}
        joined, previous = True, ring_id
    return found


def _successors(predecessors: _Neighbors) -> _Neighbors:
    successors: dict[tuple[RingId, _Item], set[_Item]] = {}
    for (ring_id, item), earlier in predecessors.items():
        for each in earlier:
            successors.setdefault((ring_id, each), set()).add(item)
    return successors


def _forks(number: int, sequence: Sequence[Step], successors: _Neighbors, had: _Had) -> Iterator[tuple[RingId, int]]:
    """Yield the ring and index of each step at which the other side of a partition received a different message.

    Either side may have a hole there. That matters only before a change of the group: a ring's last view counts as transitional.
    """
    for (_, ring_id, previous), (index, _, item) in pairwise(_items(sequence)):
        if previous is None or item is None:
            continue
        for other in successors[ring_id, previous] - had[number, ring_id]:
            if isinstance(other, ViewKey):
                continue
            if any(ring == ring_id and {item, other} <= items for (_, ring), items in had.items()):
                continue  # Their order is known, so _holes decides.
            views = [step for step in sequence[index:] if isinstance(step, View)]
            companions = next((view.companions for view in views if view.by_ring), frozenset())
            if views and not views[0].by_ring and other[0].node_id not in {each.node_id for each in companions}:
                yield ring_id, index


def _departed_senders(steps: Sequence[Sequence[Step]], spoke: _Spoke) -> _Spoke:
    """Return the senders that are in no client's view of the ring. On Corosync, a leave can overtake messages."""
    views = (step for sequence in steps for step in sequence if isinstance(step, View))
    return set(spoke) - {(view.key.ring_id, member) for view in views for member in view.members}


def _cut(sequence: Sequence[Step], holes: Mapping[RingId, int], ended: bool) -> list[list[Step]]:
    """Drop the steps between each hole and the next ring, and split the sequence there."""
    found: list[list[Step]] = [[]]
    ends = {index: ring_id for ring_id, index in holes.items()}
    skipping = False
    for index, step in enumerate(sequence):
        if skipping and isinstance(step, View) and step.by_ring:
            skipping = False
            found.append([])
        if index in ends:
            leaves = ended or any(isinstance(later, View) and later.by_ring for later in sequence[index:])
            skipping = skipping or leaves
        if not skipping:
            found[-1].append(step)
    return found
