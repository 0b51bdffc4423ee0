"""Property 17, closed process groups: all members of a group see the same history.

Each member's events are self-consistent (``group_changes``), and no message is delivered more often than it was sent. Two members
that enter a ring together then see the same membership changes and messages, until one exits or sees the other leave.
Source: cpg_overview(8), docs/protocol/services.md §3.3; virtual synchrony as in Birman.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from corosyncd.totem.events import RingId
from corosyncsim.checkers import group_changes
from corosyncsim.checkers.violation import Violation
from corosyncsim.record import group_views
from corosyncsim.record.group_views import Address, DeliveredMessage, Program, RingChange
from corosyncsim.record.history import History, Ring
from corosyncsim.record.journal import Changed, ClientJournal, MessageReceived, Place, RingNotified, Sent
from libcpg.messages import ATOMIC_MESSAGE_LIMIT

PROPERTY = group_changes.PROPERTY
PEERS: Final = 6
"""Number of peers that each member is compared with on a ring. Agreement among all members follows transitively."""
UNKNOWN: Final = -1
"""Placeholder number for a message that its supposed sender never sent."""

Step = MessageReceived | Changed
_Sent = dict[tuple[bytes | None, Place], dict[tuple[int, int], int]]
"""By group and member: a number for each (size, checksum) that the member sent."""


class Segment(NamedTuple):
    """The events that one member received on one ring."""

    member: ClientJournal
    steps: list[Step]
    joins: bool
    """Whether the segment starts with the member's own join, partway through the ring's history."""
    ends: bool
    """Whether the member exited or was disconnected, and so missed the ring's remaining events."""
    next_ring: RingId | None = None
    """The next ring reported to the member."""
    transition_length: int = 0
    """Number of trailing steps that are membership changes caused by the transition to the next ring."""


def check(history: History) -> Iterator[Violation]:
    """Check each member's events, and compare them with those of a few peers. Linear in the size of the journal."""
    journal = history.services
    if journal is None:
        return
    members = [client for client in journal.clients if client.service == "cpg" and client.group is not None]
    sent = _sent(members)
    for member in members:
        yield from _follow(member, sent)
    yield from _duplicates(members)
    yield from _compare(history, members, journal.cut)
    if history.quiet is not None and history.quiet.drained_at is not None:
        yield from _own_messages(members)


def _sent(members: Sequence[ClientJournal]) -> _Sent:
    sent: _Sent = {}
    for member in members:
        numbers = sent.setdefault((member.group, place(member)), {})
        for each in member.sent:
            numbers.setdefault((each.size, each.digest), len(numbers))
    return sent


def place(member: ClientJournal) -> Address:
    """Return the member's address in its group."""
    return Address(member.node_id, member.pid)


def _program(member: ClientJournal, sent: _Sent) -> Program:
    """Convert a member's journal for ``group_changes``, numbering each message by its position among its sender's messages."""
    program = Program(place(member))
    for entry in member.entries:
        match entry:
            case Changed(members=members, left=left, joined=joined):
                gone, come = (frozenset(Address(*each[:2]) for each in those) for those in (left, joined))
                program.told.append(group_views.Changed(entry.time, frozenset(map(Address._make, members)), gone, come))
            case MessageReceived(sender=sender, size=size, digest=digest):
                number = sent.get((member.group, sender), {}).get((size, digest), UNKNOWN)
                program.told.append(DeliveredMessage(entry.time, Address(*sender), number, size))
            case RingNotified(ring_id=ring_id, members=nodes):
                program.told.append(RingChange(entry.time, ring_id, frozenset(nodes)))
    return program


def _follow(member: ClientJournal, sent: _Sent) -> Iterator[Violation]:
    """Check that a member's events are self-consistent, and that every message it received was actually sent."""
    program = _program(member, sent)
    for time, expected in group_changes.faults(program):
        yield PROPERTY.broken(member.node_id, time, f"{member}: {expected}")
    for told in program.told:
        if isinstance(told, DeliveredMessage) and told.number == UNKNOWN:
            expected = f"{member}: {told.size} bytes from {told.sender} should match a message that it sent"
            yield PROPERTY.broken(member.node_id, told.time, expected)


def _duplicates(members: Sequence[ClientJournal]) -> Iterator[Violation]:
    """Report a message that a member receives more often than it was sent. If all members do, they still agree."""
    sent = Counter((member.group, place(member), each.size, each.digest) for member in members for each in member.sent)
    for member in members:
        received = Counter[object]()
        for entry in member.entries:
            if isinstance(entry, MessageReceived):
                message = member.group, Address(*entry.sender), entry.size, entry.digest
                received[message] += 1
                if received[message] > sent[message] > 0:
                    yield PROPERTY.broken(member.node_id, entry.time, f"{member}: {_name(entry)} should not be delivered again")


def _compare(history: History, members: Sequence[ClientJournal], cut: set[tuple[Place, int, int]]) -> Iterator[Violation]:
    """Compare each group member with a few of the others that were on the same ring.

    Messages that began on an earlier ring are ignored, because a node that joined later cannot have them. So are messages larger
    than a ring message: the library fragments them, and a membership change may fall between the fragments.
    """
    rings: dict[tuple[bytes | None, Ring], list[Segment]] = {}
    for member in members:
        for ring_id, segment in _segments(member):
            segment.steps[:] = [step for step in segment.steps if isinstance(step, Changed) or _whole(step, cut)]
            if segment.steps:
                ring = history.ring_named(member.process, ring_id, segment.steps[-1].time)
                rings.setdefault((member.group, ring), []).append(segment)
    for (_, ring), segments in rings.items():
        for index, segment in enumerate(segments):
            for other in segments[max(0, index - PEERS) : index]:
                broken = _divergence(segment, other, history, ring)
                if broken:
                    step = segment.steps[0] if segment.steps else other.steps[0]
                    yield PROPERTY.broken(segment.member.node_id, step.time, f"on ring {ring}: {broken}")


def _whole(heard: MessageReceived, cut: set[tuple[Place, int, int]]) -> bool:
    return heard[1:] not in cut and heard.size <= ATOMIC_MESSAGE_LIMIT


def _segments(member: ClientJournal) -> Iterator[tuple[RingId, Segment]]:
    """Split a member's history at each ring notification.

    Events before the first notification are included only if it arrived together with the member's own join, because only then is
    their ring known.
    """
    ring_id: RingId | None = None
    steps: list[Step] = []
    joins = True
    for entry in member.entries:
        if isinstance(entry, MessageReceived | Changed):
            steps.append(entry)
        elif isinstance(entry, RingNotified) and entry.ring_id != ring_id:
            if ring_id is not None and steps:
                yield ring_id, Segment(member, steps, joins, False, entry.ring_id, _transition_length(steps, entry.time))
            if steps and (ring_id is not None or steps[0].time != entry.time):
                steps, joins = [], False
            ring_id = entry.ring_id
    if ring_id is not None and steps:
        yield ring_id, Segment(member, steps, joins, ends=member.ended_at is not None or member.lost_at is not None)


def _transition_length(steps: Sequence[Step], time: float) -> int:
    """Count the trailing membership changes that arrived together with the ring notification at ``time``."""
    count = 0
    for step in reversed(steps):
        if not isinstance(step, Changed) or step.time != time:
            break
        count += 1
    return count


def _divergence(one: Segment, other: Segment, history: History, ring: Ring) -> str | None:
    """Describe how two members' events on a ring differ, or return None.

    They must match until one exits or each sees the other leave.
    """
    first, second = _overlap(one, other)
    lengths = len(first), len(second)
    # Members that move to different rings see different membership changes in the transition.
    if one.next_ring != other.next_ring:
        lengths = len(first) - one.transition_length, len(second) - other.transition_length
    for index, (mine, theirs) in enumerate(zip(first[: lengths[0]], second[: lengths[1]], strict=False)):
        if mine[1:] == theirs[1:]:
            continue
        remainders = (first[index:], other.member), (second[index:], one.member)
        told = all(_sees_leave(*each) for each in remainders)
        if not told and not (_cut_off(one, other, history, ring) or _cut_off(other, one, history, ring)):
            return f"{one.member} and {other.member} should receive the same event, not {_name(mine)} and {_name(theirs)}"
        return _order(first[index:], second[index:], one, other)
    return None


def _overlap(one: Segment, other: Segment) -> tuple[list[Step], list[Step]]:
    """Return the steps that both members should have seen, starting from the later join if either joined partway through."""
    if not (one.joins or other.joins):
        return one.steps, other.steps
    if one.joins and (rest := _from(one.steps[0], other.steps)):
        return one.steps, rest
    if other.joins and (rest := _from(other.steps[0], one.steps)):
        return rest, other.steps
    return [], []


def _from(join: Step, steps: list[Step]) -> list[Step]:
    """Return the steps from ``join`` onwards, or an empty list if it is absent."""
    for index, step in enumerate(steps):
        if step[1:] == join[1:]:
            return steps[index:]
    return []


def _sees_leave(steps: Sequence[Step], other: ClientJournal) -> bool:
    """Return whether ``steps`` report that ``other`` left, or might still report it because they have no membership change."""
    changes = [step for step in steps if isinstance(step, Changed)]
    return not changes or any(place(other) == (node, pid) for change in changes for node, pid, _ in change.left)


def _cut_off(ended: Segment, other: Segment, history: History, ring: Ring) -> bool:
    """Return whether the two members' nodes were partitioned, and the member of ``ended`` exited before it could be notified."""
    member = ended.member
    if not ended.ends:
        return False
    end = min(time for time in (member.ended_at, member.lost_at) if time is not None)
    return history.parted(ring, member.process, other.member.process, end)


def _order(first: Sequence[Step], second: Sequence[Step], one: Segment, other: Segment) -> str | None:
    """Check that two separated members received their common messages from the old ring in the same order."""
    mine = [step[1:] for step in first if isinstance(step, MessageReceived)]
    common = set(mine) & {step[1:] for step in second if isinstance(step, MessageReceived)}
    theirs = [step[1:] for step in second if isinstance(step, MessageReceived) and step[1:] in common]
    if [step for step in mine if step in common] == theirs:
        return None
    return f"{one.member} and {other.member} should receive their common messages in the same order"


def _name(step: Step) -> str:
    if isinstance(step, MessageReceived):
        return f"message {step.digest:08x} of {step.sender}"
    return f"members {list(step.members)}"


def _own_messages(members: Sequence[ClientJournal]) -> Iterator[Violation]:
    """Report remaining members that have not received all of their own messages."""
    for member in members:
        if member.ended_at is not None or member.lost_at is not None or member.left_group:
            continue
        heard = {
            (step.size, step.digest)
            for step in member.entries
            if isinstance(step, MessageReceived) and step.sender == place(member)
        }
        missing: list[Sent] = [sent for sent in member.sent if (sent.size, sent.digest) not in heard]
        if missing:
            expected = f"{member} should have received its own {len(missing)} messages sent since {missing[0].time:.6f} s"
            yield PROPERTY.broken(member.node_id, missing[0].time, expected)
