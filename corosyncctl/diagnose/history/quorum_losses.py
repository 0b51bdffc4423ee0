"""Finds when a node lost quorum, and whose departure cost it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import pairwise
from typing import Final

from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.history.explanation import Explanation
from corosyncctl.diagnose.history.incident import RESET_WINDOW
from corosyncctl.diagnose.history.records import Records, during
from corosyncctl.logs.remarks import HEURISTIC_FAILED
from corosyncctl.logs.times import JITTER

_DEVICE_DECIDES: Final = timedelta(seconds=60)
"""How long after a new ring the loss may be logged, since votequorum waits for the quorum device."""
_RINGS_APART: Final = timedelta(seconds=10)
"""How much sooner one side of a split may form its ring than the other."""
_JOINING: Final = timedelta(seconds=60)


@dataclass
class QuorumLoss:
    """A period in which a running node had no quorum."""

    node: int
    line: Event
    absent: frozenset[int]
    """The nodes that had left by then, and were not back."""
    ring: Event | None = None
    """The ring that cost the quorum; None if the votes changed without a departure."""
    regained: datetime | None = None
    restart: datetime | None = None
    """The next start of the daemon or the host, if that came before quorum was regained."""

    @property
    def left(self) -> set[int]:
        """The nodes whose departure cost the quorum."""
        return members_changed(self.ring)[1] if self.ring else set()


def quorum_losses(node: int, events: Sequence[Event]) -> list[QuorumLoss]:
    """Return the losses in a record. A daemon that is starting or stopping has no quorum to lose."""
    found: list[QuorumLoss] = []
    absent, may_have_quorum = frozenset[int](), True
    for place, each in enumerate(events):
        joined, left = members_changed(each)
        absent = (absent | left) - joined
        if each.kind == "start" or each.name == "shutdown_signal":
            absent, may_have_quorum = frozenset(), False
        elif each.kind == "quorate" or left:  # An excerpt may omit the gain of quorum.
            may_have_quorum = True
        elif each.kind == "no quorum" and may_have_quorum:
            found.append(QuorumLoss(node, each, absent, _costly_ring(events, place)))
            may_have_quorum = False
        if found:
            _note_end(found[-1], each)
    return found


def starts_without_quorum(node: int, events: Sequence[Event], cluster_size: int) -> Iterator[QuorumLoss]:
    """Yield the starts after which a daemon stayed without quorum for longer than a join takes, or until the record ends."""
    starts = [place for place, each in enumerate(events) if each.kind == "start"]
    for start, end in pairwise((*starts, len(events))):
        run = events[start:end]
        if not any(each.ring for each in run) or not any(each.subsystem in ("QUORUM", "VOTEQ") for each in run):
            continue  # The start failed, or there is no quorum provider.
        gain = next((each for each in run if each.kind == "quorate"), None) or _first_majority(run, cluster_size)
        over = gain or next((each for each in (*run[1:], *events[end : end + 1]) if each.kind in ("stop", "start")), None)
        if over is None or over.time - run[0].time > _JOINING:
            yield QuorumLoss(node, run[0], frozenset(), regained=gain.time if gain else None)


def _first_majority(run: Sequence[Event], cluster_size: int) -> Event | None:
    """An excerpt may omit the gain of quorum, and show only the joins."""
    joined = set[int]()
    for each in run:
        joined |= members_changed(each)[0]
        if len(joined) > max(cluster_size // 2, 1):
            return each
    return None


def _costly_ring(events: Sequence[Event], place: int) -> Event | None:
    """Return the departure just before a loss. A node that shuts down may withdraw its vote just before it leaves."""
    time = events[place].time
    rings = (each for each in during(events, time - _DEVICE_DECIDES, time + JITTER) if members_changed(each)[1])
    return min(reversed(list(rings)), key=lambda each: abs(each.time - time), default=None)


def _note_end(loss: QuorumLoss, each: Event) -> None:
    if loss.regained:
        return
    are_all_back = loss.absent and loss.absent <= members_changed(each)[0]  # An excerpt may show only that.
    if each.kind == "quorate" or are_all_back:
        loss.regained = each.time
    elif each.kind == "start":
        loss.restart = loss.restart or each.time


def loss_before_reset(found: Explanation, record: Sequence[Event]) -> QuorumLoss | None:
    """Return the loss of quorum that lasted until a node was reset or fenced. Watchdogs and fencing react to it in minutes."""
    if not found.was_reset:
        return None
    left = found.since or found.time
    latest = found.time if found.since else found.back or found.time + RESET_WINDOW
    for loss in reversed(quorum_losses(found.node, record)):
        is_near = left - RESET_WINDOW <= loss.line.time <= latest
        has_lasted = loss.restart > left if loss.restart else loss.regained is None
        if is_near and has_lasted:
            return loss
    return None


def failed_heuristics(departures: Sequence[Explanation], records: Records, remarks: Records) -> dict[int, Event]:
    """Return each node's first failed heuristic after a split, if that can have cost one of them the quorum device's vote.

    The device votes for a lone survivor whatever its result, so some node that failed must have lost quorum or been fenced.
    A node that has also lost the server, as when its cable is pulled, was not in a tie.
    """
    if (split := departures[0].at) is None:
        return {}
    failures, losers = {}, {each.node for each in departures if each.fence}
    for node, lines in remarks.items():
        since, until = split - _RINGS_APART, split + _DEVICE_DECIDES
        record = during(records.get(node, []), since, until)
        until = next((each.time for each in record if each.kind == "start"), until)  # A starting node is meant to fail.
        losers |= {node for each in record if each.kind == "no quorum" and each.time < until}
        first = {each.name: each for each in reversed(during(lines, since, until))}
        if HEURISTIC_FAILED in first and "network_trouble" not in first:
            failures[node] = first[HEURISTIC_FAILED]
    return failures if losers & failures.keys() else {}
