"""Relates what other programs logged about fencing to the departures."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Container, Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.history.explanation import Cause, Confidence, Explanation, Fence
from corosyncctl.diagnose.history.failures import NOTICED, OPEN, with_failures
from corosyncctl.diagnose.history.records import Records
from corosyncctl.logs.times import JITTER

_STEPS: Final = ("fence_scheduled", "fence_requested", "fence_failed", "fence_done", "self_fence")
_DECISIONS: Final = ("fence_scheduled", "fence_requested")
_ECHO: Final = timedelta(seconds=10)
"""How far apart the nodes may report the same result."""
_PATIENCE: Final = timedelta(minutes=5)
"""The longest interval between a departure and its fence, and between two steps of a fence."""
_RETRY: Final = timedelta(minutes=20)
"""Pacemaker resumes a failed fence after cluster-recheck-interval, which is 15 minutes by default."""


def with_remarks(departures: Sequence[Explanation], remarks: Records, recorded: Records) -> list[Explanation]:
    """Return the departures with their fences, and an entry for each fence that belongs to none.

    Only the ``recorded`` nodes have lines of the daemon, by which their clocks could be checked.
    """
    by_node = with_failures(departures, remarks, recorded)
    unmatched = []
    for node, fence in _fences(remarks):
        own, requester = by_node[node], by_node[fence.lines[0][0]]
        if (place := _place(own, fence)) is not None:
            own[place] = _with_attempt(own[place], fence, recorded)
        elif not fence.result and (place := _absence(requester, fence, fence.begun)) is not None:
            # A node that is cut off condemns the others, in vain.
            requester[place] = requester[place].citing(*fence.key_lines)
        else:
            unmatched.append(_alone(node, fence))
    return [each for own in by_node.values() for each in own] + unmatched


def _with_attempt(found: Explanation, fence: Fence, recorded: Container[int]) -> Explanation:
    """Treat the attempts up to the first success as one fence, and only quote any later one."""
    if found.fence is None:
        return _with_fence(found, fence, recorded)
    if found.fence.done:
        return found.citing(*fence.key_lines)
    return _with_fence(found, Fence(found.fence.lines + fence.lines), recorded)


def _fences(remarks: Records) -> Iterator[tuple[int, Fence]]:
    """Group the lines by target, and then into attempts that end with a success or are given up."""
    by_target: dict[int, list[tuple[int, Event]]] = defaultdict(list)
    for node, events in remarks.items():
        for each in events:
            if each.name in _STEPS:
                by_target[each.fields.get("node", node)].append((node, each))
    for target, lines in by_target.items():
        lines.sort(key=lambda line: line[1].time)
        first, done = 0, None
        for place, (_, each) in enumerate(lines):
            if place and (each.time - done > _ECHO if done else each.time - lines[place - 1][1].time > _PATIENCE):
                yield target, Fence(tuple(lines[first:place]))
                first, done = place, None
            done = done or (each.time if each.name == "fence_done" else None)
        yield target, Fence(tuple(lines[first:]))


def _place(departures: Sequence[Explanation], fence: Fence) -> int | None:
    """Return the departure that a fence ended in, or else caused, or else began in. It can strike after a node has rejoined."""
    begun, ended = fence.begun, (fence.done or fence.lines[-1][1]).time
    if fence.lines[0][1].subsystem.startswith("pve-ha"):  # Proxmox HA only waits for an absent node's watchdog.
        return _absence(departures, fence, begun)
    if (place := _absence(departures, fence, ended)) is not None:
        return place
    place = bisect_right(departures, begun + JITTER, key=lambda each: each.time)
    is_caused = place < len(departures) and departures[place].time <= ended + NOTICED
    return place if is_caused else _absence(departures, fence, begun)


def _absence(departures: Sequence[Explanation], fence: Fence, time: datetime) -> int | None:
    """Return the departure that lasted at this time. One without a recorded return must be recent when the fence begins."""
    place = bisect_right(departures, time + JITTER, key=lambda each: each.since or each.time) - 1
    if place < 0:
        return None
    each = departures[place]
    limit = (
        each.fence.lines[-1][1].time + _RETRY
        if each.fence and each.fence.failed and not each.fence.done
        else each.time + _PATIENCE
    )
    return place if (time <= each.back if each.back else fence.begun <= limit) else None


def _with_fence(found: Explanation, fence: Fence, recorded: Container[int]) -> Explanation:
    """Take a fence for the cause only if it began while the node was still responding, and is known to have struck."""
    found = replace(found, fence=fence).citing(*fence.key_lines)
    if not fence.result:
        return found
    if not _came_first(found, fence):
        return replace(found, cause=Cause.SILENCE, then=found) if _accounts_for_boot(found, fence) else found
    if _is_fabric_fence(found, fence):
        return replace(found, confidence=Confidence.LIKELY, fence=_as_cause(found, fence))
    if found.cause not in OPEN:
        return found
    fence = _as_cause(found, fence)
    return replace(found, cause=Cause.HOST_FAILED, confidence=_confidence(found, fence, recorded), then=None, fence=fence)


def _came_first(found: Explanation, fence: Fence) -> bool:
    """Return whether the node was still responding when the fence began."""
    if found.since:  # Without a witness, only the node's own lines show that it was still running.
        return any(node == found.node and each.time < found.time for node, each in fence.lines)
    return fence.begun + JITTER < found.time and fence.begun <= (found.silent or found.time) + JITTER


def _accounts_for_boot(found: Explanation, fence: Fence) -> bool:
    """A boot after a fence does not show that the host had failed: the fence destroys the lines that are not yet on the disk."""
    if found.cause is not Cause.HOST_FAILED or found.since or found.detail:
        return False
    return all(each.time > fence.begun for _, each in found.evidence if each.kind == "start")


def _is_fabric_fence(found: Explanation, fence: Fence) -> bool:
    """A node that keeps running, and loses contact after a complete fence, was probably cut off by it."""
    return found.cause is Cause.NETWORK and fence.done is not None and fence.done.time + JITTER < found.time


def _as_cause(found: Explanation, fence: Fence) -> Fence:
    """Drop decisions after the departure. The scheduler also condemns a node that has vanished, but that is not why it did."""
    lines = fence.lines
    if not found.since:
        lines = tuple((node, each) for node, each in lines if each.name not in _DECISIONS or each.time + JITTER < found.time)
    return Fence(lines, is_cause=True)


def _confidence(found: Explanation, fence: Fence, recorded: Container[int]) -> Confidence:
    """Return how reliable it is that the fence removed the node."""
    if fence.failed or not fence.done or not found.silent:
        return Confidence.LIKELY
    if found.silent > fence.done.time + _ECHO:  # A node survives storage fencing.
        return Confidence.LIKELY
    is_clock_checked = fence.lines[0][0] in recorded
    return Confidence.CERTAIN if is_clock_checked else Confidence.LIKELY


def _alone(node: int, fence: Fence) -> Explanation:
    """Report a fence without a recorded departure. Why or whether the node left is unknown."""
    return Explanation(node, fence=fence).citing(*fence.key_lines)
