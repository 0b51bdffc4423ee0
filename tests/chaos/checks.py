"""What a round showed, through the simulator's checkers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers import check_history, group_changes, identity, inclusion, quorum
from corosyncsim.checkers.quorum import Belief
from corosyncsim.checkers.violation import Violation
from corosyncsim.record import groups
from corosyncsim.record.history import History, Installed, Message, Process, Quiet, Ring
from tests.chaos.workload import Member

STALE_REPLY_SECONDS: Final = 1.0


def of_programs(members: Sequence[Member], quiet: Quiet) -> Iterator[Violation]:
    """Virtual synchrony as the programs of the group saw it; its node id is the place in ``members``, from 1."""
    programs = [member.program for member in members]
    yield from check_history(groups.read(programs, quiet))
    yield from group_changes.check(programs)


def undelivered(members: Sequence[Member]) -> tuple[tuple[Process, Message], ...]:
    """What living programs sent and some living program was not delivered, of everything that they were asked for last."""
    names = groups.processes([member.program for member in members])
    live = [member for member in members if member.ended_at is None]
    missing = []
    for sender in live:
        process = names[sender.program.address]
        for receiver in live:
            if sender.program.sizes and receiver.last.get(sender.program.address) != sender.next_number - 1:
                missing.append((names[receiver.program.address], Message(process, sender.next_number - 1)))
    return tuple(missing)


def of_nodes(beliefs: Sequence[Belief], votes: int) -> Iterator[Violation]:
    """Quorum, and the rings that the nodes' quorum services told: one meaning each, with numbers that grow across restarts."""
    yield from quorum.check(beliefs, votes)
    history = History()
    for number in sorted({belief.node_id for belief in beliefs}):
        process = Process(number, 1)
        events = history.events[process] = []
        history.storage_losses[process] = 0
        last: Ring | None = None
        for belief in (belief for belief in beliefs if belief.node_id == number):
            ring = Ring(*belief.ring_id)
            if ring != last:  # The same ring again is another word about quorum, or a watcher that has connected again.
                members = tuple(sorted(belief.members))
                events.append(Installed(len(events), belief.begins, ConfigurationKind.REGULAR, ring, members))
            last = ring
    yield from identity.check(history)
    yield from inclusion.check(history)


def stale_replies(node: int, replies: Sequence[tuple[float, float]], stopped: float, continued: float) -> Iterator[str]:
    """A node whose executive is stopped must not answer for longer than STALE_REPLY_SECONDS.

    ``replies`` has the times at which each request was sent and its reply was seen, so a delayed watcher raises no false alarm.
    """
    late = [asked - stopped for asked, answered in replies if asked > stopped + STALE_REPLY_SECONDS and answered < continued]
    if late:
        yield f"node {node} still answered {max(late):.2f} s after its executive was stopped ({stopped:.1f} s into the trial)"
