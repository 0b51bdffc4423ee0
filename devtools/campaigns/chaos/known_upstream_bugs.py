"""Known upstream bugs that a trial can trigger. They are excused only on upstream nodes, and each cites docs/protocol."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

from corosyncsim.checkers.violation import Violation
from corosyncsim.record.group_views import DeliveredMessage, View, steps_of
from devtools.campaigns.chaos.workload import Member


class Where(Enum):
    """Which client must be on an upstream node for an excuse to apply."""

    OBSERVER = "the program that was told"
    SENDER = "the program that is spoken of"


@dataclass(frozen=True, slots=True)
class Excuse:
    """A known bug, and the violations that it causes."""

    name: str
    properties: frozenset[int]
    where: Where
    text: re.Pattern[str]
    """Matches the violation's text. The group "id" or "address" captures the client that it refers to."""


EXCUSES: Final = (
    Excuse(
        "docs/protocol/services.md §2.2: a leave in mid-synchronisation overtakes what its program had sent",
        frozenset({1, 17}),
        Where.SENDER,
        re.compile(r"message (?P<id>\d+)\..* should come from one of its members|from a member, which (?P<address>\S+) is not"),
    ),
    Excuse(
        "docs/protocol/services.md §2.2 and §3.3: a leave in mid-synchronisation is announced where nobody has heard of its"
        " program yet",
        frozenset({17}),
        Where.OBSERVER,
        re.compile(r"should not be among those who left"),
    ),
    Excuse(
        "docs/protocol/services.md §8 P12: join lists of an aborted round are replayed",
        frozenset({3, 4, 6, 17}),
        Where.OBSERVER,
        re.compile(r"should (not )?(be among those who joined|have installed)|should mean|should be on nodes of the ring"),
    ),
    Excuse(
        "docs/protocol/services.md §8 P13: a node that was on a ring of its own between aborted rounds passes for a companion",
        # 11: such a node's messages after a sequence gap are correctly omitted.
        frozenset({6, 8, 11}),
        Where.OBSERVER,
        re.compile(
            r"came to .* not from|should be among|should see the transition|should be delivered in"
            r"|of a companion should not be left out"
        ),
    ),
    Excuse(
        "docs/protocol/services.md §8 P12 and P13, seen from a companion: programs of an upstream node have other histories",
        frozenset({6}),
        Where.SENDER,
        re.compile(r"(node )?(?P<id>\d+)(\.\d+ should see the transition| came to .* not from)"),
    ),
)
FREED_EARLY: Final = "docs/protocol/totem.md §8, item 35: a duplicate token frees frames that another member lacks"
"""The bug is in the nodes that had the frames. The node that lacks them can run either daemon."""
_NOT_DELIVERED: Final = re.compile(r"message (\d+\.\d+:)?(?P<number>\d+)( from \S+)? should be delivered in")


def find(violation: Violation, members: Sequence[Member], upstream: Sequence[int]) -> str | None:
    """Return the known bug that explains a violation, or None."""
    if not 1 <= violation.node_id <= len(members):
        return None
    observer = members[violation.node_id - 1]
    for known_bug in EXCUSES:
        match = known_bug.text.search(violation.expected)
        if violation.number not in known_bug.properties or match is None:
            continue
        node = observer.node.number if known_bug.where is Where.OBSERVER else _node_of(match.groupdict(), members)
        if node in upstream:
            return known_bug.name
    match = _NOT_DELIVERED.match(violation.expected)
    if match and _was_freed_early(int(match["number"]), observer.node.number, members, upstream):
        return FREED_EARLY
    return None


def _was_freed_early(number: int, node: int, members: Sequence[Member], upstream: Sequence[int]) -> bool:
    """Return whether ``node`` could get a message only in recovery, and only from upstream nodes. Its number is unique."""
    holders = set()
    for member in members:
        message, senders, companions = _after(number, member)
        if message is None:
            continue
        if node in companions:
            if message.sender.node_id in companions:
                return False
            holders.add(member.node.number)
        elif node in senders:  # The token reached the node afterwards, so it could have requested the frames.
            return False
    return bool(holders) and holders <= set(upstream) - {node}


def _after(number: int, member: Member) -> tuple[DeliveredMessage | None, set[int], set[int]]:
    """Return a client's delivery of a message, the nodes that it then heard from on that ring, and its companions' nodes."""
    message, senders = None, set()
    for step in steps_of(member.program):
        if isinstance(step, View):
            if message is not None and step.by_ring:
                return message, senders, {each.node_id for each in step.companions}
        elif message is not None:
            senders.add(step.sender.node_id)
        elif step.number == number:
            message = step
    return message, senders, set()


def _node_of(named: dict[str, str | None], members: Sequence[Member]) -> int | None:
    """Return the node of the client that a violation refers to."""
    if (index := named.get("id")) is not None and 1 <= int(index) <= len(members):
        return members[int(index) - 1].node.number
    address = named.get("address")
    return int(address.split(":")[0]) if address is not None else None
