"""Property 27: conflicting quorum notifications overlap only for a bounded time.

Two quorate nodes conflict if the membership of one lacks the other. The bounds follow from the timers (``Timing``):

- After a clean partition of a stable ring, both sides run the same timers, regardless of crashes on the winning side. Their
decisions differ by the time that an idle ring holds the token, and by the time to form a ring. A leave or a join starts the
timers early, as in Corosync. - Otherwise Totem may need two membership rounds, because the first can fail on stale information.
Each fault restarts this clock, and the clock stops during faults under which Totem guarantees no progress, such as a one-way cut
or a stalled process.

The second bound also applies to a quorum that depends on a device which no longer votes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import combinations
from math import inf
from typing import Final

from corosyncsim.checkers.quorum import Belief, beliefs_of
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.plan import faults
from corosyncsim.record.history import Failed, History, InjectedFault, Timing
from corosyncsim.record.journal import Death, Journal, Poll

PROPERTY = Property(27, "quorum overlap")
ROUNDS: Final = 2
PARTITIONS: Final = frozenset((faults.PARTITION, faults.ISOLATE))
ENDINGS: Final = frozenset((faults.CRASH, faults.HOST_DOWN, faults.GATHER, faults.KILL_ENGINE))
"""Faults that abruptly terminate a process or a ring, but leave everything else working."""

Span = tuple[float, float]


def clean_bound(timing: Timing) -> float:
    """Return the maximum overlap after a clean partition, in seconds."""
    return timing.hold + timing.forming


def general_bound(timing: Timing) -> float:
    """Return the maximum overlap after the last disturbance, in seconds."""
    return ROUNDS * timing.round + timing.forming + timing.device


def check(history: History) -> Iterator[Violation]:
    """Report overlaps that exceed their bound in a finished run. Quadratic in the number of decisions."""
    journal, timing, quiet = history.services, history.timing, history.quiet
    if journal is None or timing is None or quiet is None:
        return
    end = quiet.drained_at or (quiet.drained_by if quiet.one_configuration_at else quiet.one_configuration_by)
    quorate = [belief._replace(ends=min(belief.ends, end)) for belief in beliefs_of(history) if belief.quorate]
    quorate.sort(key=lambda belief: belief.begins)
    disturbances = sorted(_disturbances(history, journal, timing, quiet.began))
    bound = general_bound(timing)
    for older, newer in combinations(quorate, 2):
        begins, ends = newer.begins, min(older.ends, newer.ends)
        if ends <= begins or (older.node_id in newer.members and newer.node_id in older.members):
            continue
        if journal.electorate.permits_two_quorums and older.members.isdisjoint(newer.members):
            continue
        conflict = f"{sorted(older.members)} and node {newer.node_id}'s {sorted(newer.members)} should not both have quorum"
        clean = clean_bound(timing)
        if ends - begins > clean and _parted_cleanly(history, timing, older, newer, quiet.began):
            yield PROPERTY.broken(
                older.node_id, begins + clean, f"{conflict} for {ends - begins:.3f} s; the limit is {clean:.3f} s"
            )
        elif (due := _overdue((begins, ends), disturbances, bound)) is not None:
            yield PROPERTY.broken(older.node_id, due, f"{conflict} after {bound:.3f} s without a fault")
    for belief in quorate if journal.electorate.device_votes else ():
        if not journal.electorate.has_majority(belief.members):
            votes = _votes(journal.polls.get(belief.node_id, []), journal.electorate.options.device_timeout)
            if (due := _overdue((belief.begins, belief.ends), sorted([*disturbances, *votes]), bound)) is not None:
                expected = f"{sorted(belief.members)} should not have quorum after {bound:.3f} s without the device's vote"
                yield PROPERTY.broken(belief.node_id, due, expected)


def _is_partition(fault: InjectedFault, timing: Timing) -> bool:
    return fault.kind in PARTITIONS and (fault.link is None or timing.links == 1)


def _disturbances(history: History, journal: Journal, timing: Timing, healed: float) -> Iterator[Span]:
    for fault in history.faults:
        until = min(fault.until, healed)
        if _is_partition(fault, timing) or fault.kind in (*ENDINGS, faults.LEAVE, faults.DEVICE_CUT):
            yield from ((fault.time, fault.time), (until, until))
        else:
            yield fault.time, until
    yield from ((time, time) for time in history.started.values())
    yield from ((time, time) for time, _ in _deaths(history, journal))


def _deaths(history: History, journal: Journal) -> Iterator[tuple[float, int]]:
    """Yield the time and node id of every daemon or engine exit."""
    for process, events in history.events.items():
        for event in (*events, *journal.nodes[process]):
            if isinstance(event, Failed | Death):
                yield event.time, process.node_id


def _votes(polls: list[Poll], timeout: float) -> Iterator[Span]:
    """Yield the spans in which the device's vote may count: from a poll that casts it until it expires or is withdrawn."""
    withdrawn = inf
    for poll in reversed(polls):
        if poll.cast:
            yield poll.time, min(poll.time + timeout, withdrawn)
        elif poll.accepted_at is not None:
            withdrawn = poll.accepted_at


def _overdue(span: Span, excused: Iterable[Span], bound: float) -> float | None:
    """Return the first time at which ``span`` has lasted ``bound`` seconds without overlapping an ``excused`` span, or None.

    ``excused`` must be sorted.
    """
    since, end = span
    for begins, ends in excused:
        if begins > since + bound:
            break
        since = max(since, ends)
    return since + bound if since + bound < end else None


def _parted_cleanly(history: History, timing: Timing, loser: Belief, winner: Belief, healed: float) -> bool:
    """Return whether a single partition of a stable ring explains the conflict.

    The only other faults allowed are those in ``ENDINGS``, on the side that keeps quorum.
    """
    assert history.services is not None
    if not timing.lossless or timing.device or winner.node_id not in loser.members:
        return False
    until = winner.begins + clean_bound(timing)
    for cut in history.faults:
        winning = {node_id for node_id in loser.members if (node_id in cut.nodes) == (winner.node_id in cut.nodes)}
        lasts = cut.time < winner.begins and until <= min(cut.until, healed)
        if not (_is_partition(cut, timing) and lasts and loser.node_id not in winning):
            continue
        since = cut.time - timing.round
        others = [fault for fault in history.faults if fault is not cut and fault.time <= until and fault.until >= since]
        events = [(fault.time, fault.nodes[0]) for fault in others] + list(_deaths(history, history.services))
        if (
            loser.begins < since
            and all(fault.kind in ENDINGS and fault.time >= cut.time for fault in others)
            and all(time >= cut.time and node_id in winning for time, node_id in events if since <= time <= until)
            and not any(since <= time <= until for time in history.started.values())
        ):
            return True
    return False
