"""A C and a Python client on every node send numbered messages to one group, and must agree on what was delivered."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from corosynclab import Lab, Node
from devtools.lab.transcripts import MEMBERS, MESSAGE, Member, members_of

COUNT = 400
"""Messages per client and round."""
SIZES = {1: 20, 2: 700, 3: 4000}
"""Message size by node: packed with others, alone in a frame, and fragmented."""
NODE_DOWN, PROCESS_DOWN = 3, 5
"""Reasons for leaving a group."""


@contextmanager
def group(name: str, nodes: Iterable[Node], program: Path, present: Sequence[Member] = ()) -> Iterator[list[Member]]:
    """Start the clients of these nodes. Yield them and those already ``present``, once all have seen each other."""
    with ExitStack() as stack:
        members = list(present)
        for node in nodes:
            for kind in (program, None):
                members.append(Member(node, name, kind))
                stack.callback(members[-1].discard)
        wait_group(members)
        yield members


def wait_group(members: list[Member]) -> None:
    """Wait until each of these clients sees exactly these members."""
    for member in members:
        member.wait_group(each.address for each in members)


def split(members: list[Member], node: Node) -> tuple[list[Member], list[Member]]:
    """Return the node's clients, and the others."""
    return [each for each in members if each.node is node], [each for each in members if each.node is not node]


def send(members: list[Member], first: int) -> None:
    """Start a round of messages numbered from ``first``."""
    for member in members:
        member.send(first, COUNT, SIZES[member.node.number])


def wait_delivered(members: list[Member], first: int) -> None:
    """Wait until all have every sender's last message of the round that began with ``first``."""
    last = {f"{MESSAGE}{sender.address} {first + COUNT - 1} {SIZES[sender.node.number]}" for sender in members}
    for member in members:
        member.wait(last.issubset, f"the lines {sorted(last)}")


def deliver(members: list[Member], first: int) -> None:
    """Complete a round."""
    send(members, first)
    wait_delivered(members, first)


def since_joined(member: Member, members: list[Member]) -> list[str]:
    """Return the transcript after the first change that has all of these members."""
    lines = member.lines()
    wanted = {each.address for each in members}
    for index, line in enumerate(lines):
        if line.startswith(MEMBERS) and wanted.issubset(members_of(line)):
            return lines[index + 1 :]
    raise AssertionError(f"{wanted} were never together")


def check_agreement(survivors: list[Member], members: list[Member], numbers: range) -> list[str]:
    """Check that the survivors have one transcript since all ``members`` joined, and return its membership changes.

    It must have exactly these message numbers from each survivor, and a prefix of them from each other member.
    """
    transcript = since_joined(survivors[0], members)
    for other in survivors[1:]:
        assert since_joined(other, members) == transcript, f"{other.address} and {survivors[0].address} disagree"
    for sender in members:
        found = [int(line.split()[2]) for line in transcript if line.startswith(f"{MESSAGE}{sender.address} ")]
        assert found == list(numbers if sender in survivors else numbers[: len(found)]), f"{sender.address}: {found}"
    return [line for line in transcript if line.startswith(MEMBERS)]


def exchange(lab: Lab, program: Path, during: Callable[[], None] = lambda: None) -> None:
    """Send while ``during`` runs and after it. All clients must get all messages in one order, without a membership change."""
    with group("exchange", lab, program) as members:
        send(members, 0)
        during()
        wait_delivered(members, 0)
        deliver(members, COUNT)
        changes = check_agreement(members, members, range(2 * COUNT))
        assert not changes, changes
