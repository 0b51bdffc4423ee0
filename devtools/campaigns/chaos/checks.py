"""Checks the observations of a round with the simulator's checkers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers import check_history, group_changes, identity, inclusion, quorum
from corosyncsim.checkers.quorum import Belief
from corosyncsim.checkers.violation import Violation
from corosyncsim.record import groups
from corosyncsim.record.history import History, Installed, Message, Quiet, Ring
from corosyncsim.record.process import Process
from devtools.campaigns.chaos.workload import Member
from devtools.lab import group_deliveries

STALE_REPLY_SECONDS: Final = 1.0


def of_programs(members: Sequence[Member], quiet: Quiet) -> Iterator[Violation]:
    """Check virtual synchrony as the clients observed it. A violation's node id is the 1-based index in ``members``."""
    programs = [member.program for member in members]
    yield from check_history(groups.read(programs, quiet))
    yield from group_changes.check(programs)
    yield from group_deliveries.check(programs)


def undelivered(members: Sequence[Member]) -> tuple[tuple[Process, Message], ...]:
    """Return (receiver, message) for each live client that has not received the last message of a live sender."""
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
    """Check quorum, and that each reported ring id has one membership and that ring ids increase across restarts."""
    yield from quorum.check(beliefs, votes)
    history = History()
    for number in sorted({belief.node_id for belief in beliefs}):
        process = Process(number, 1)
        events = history.events[process] = []
        history.storage_losses[process] = 0
        last: Ring | None = None
        for belief in (belief for belief in beliefs if belief.node_id == number):
            ring = Ring(*belief.ring_id)
            if ring != last:  # A ring is reported again when quorum changes or the watcher reconnects.
                members = tuple(sorted(belief.members))
                events.append(Installed(len(events), belief.begins, ConfigurationKind.REGULAR, ring, members))
            last = ring
    yield from identity.check(history)
    yield from inclusion.check(history)


def stale_replies(node: int, replies: Sequence[tuple[float, float]], stopped: float, continued: float) -> Iterator[str]:
    """Check that a node stops replying within STALE_REPLY_SECONDS of its executive being stopped.

    ``replies`` has the times at which each request was sent and its reply was seen, so a delayed watcher raises no false alarm.
    """
    late = [asked - stopped for asked, answered in replies if asked > stopped + STALE_REPLY_SECONDS and answered < continued]
    if late:
        yield f"node {node} still answered {max(late):.2f} s after its executive was stopped ({stopped:.1f} s into the trial)"
