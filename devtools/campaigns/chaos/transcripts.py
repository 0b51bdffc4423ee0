"""Incrementally parses the output of the test clients (devtools/lab/participant.c and .py, and watcher.py)."""

from __future__ import annotations

from bisect import bisect
from itertools import groupby
from operator import itemgetter
from pathlib import Path

from corosyncd.totem.events import RingId
from corosyncsim.checkers.quorum import Belief
from corosyncsim.record.group_views import Address, Changed, DeliveredMessage, GroupEvent, Program, RingChange

ROUND_REASONS = frozenset({3, 4, 5})
"""The CPG reasons that a sync round produces: node down, node up, process down. It never produces join (1) or leave (2)."""


class Transcript:
    """Follows a file that a client is writing."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._position = 0

    def more(self) -> list[list[str]]:
        """Return the lines completed since the last call, split into words. The first word is the time."""
        with self.path.open("rb") as file:
            file.seek(self._position)
            text = file.read()
        end = text.rfind(b"\n") + 1
        self._position += end
        return [line.decode(errors="replace").split(" ") for line in text[:end].splitlines()]


def told(words: list[str], origin: float) -> GroupEvent | None:
    """Parse a participant's line into an event, or None for "lost". Raises ValueError if it is malformed.

    Times are relative to ``origin``, on the monotonic clock.
    """
    match words:
        case [time, "message", sender, number, size]:
            return DeliveredMessage(float(time) - origin, address(sender), int(number), int(size))
        case [time, "members", *rest]:
            left_at, joined_at = rest.index("left"), rest.index("joined")
            parts = rest[: left_at - 1], rest[left_at + 1 : joined_at - 1], rest[joined_at + 1 :]
            reasons = {int(entry.split(":")[2]) for part in parts[1:] for entry in part}
            members, left, joined = (frozenset(map(address, part)) for part in parts)
            return Changed(float(time) - origin, members, left, joined, reasons <= ROUND_REASONS)
        case [time, "ring", name, *nodes]:
            return RingChange(float(time) - origin, ring_id(name), frozenset(map(int, nodes)))
        case [_, "lost", _]:
            return None
    raise ValueError(f"no participant's line: {' '.join(words)}")


def address(text: str) -> Address:
    """Parse NODE:PID, ignoring any :REASON suffix."""
    node, pid = text.split(":")[:2]
    return Address(int(node), int(pid))


def ring_id(text: str) -> RingId:
    """Parse NODE.SEQUENCE."""
    node, sequence = text.split(".")
    return RingId(int(node), int(sequence))


def beliefs(node_id: int, lines: list[list[str]], origin: float, end: float) -> list[Belief]:
    """Return the quorum states that a watcher saw, each with the interval in which it held, relative to ``origin``."""
    found: list[Belief] = []
    times = [float(words[0]) - origin for words in lines]
    for words, begins, ends in zip(lines, times, [*times[1:], end], strict=False):
        if words[1] == "quorum":
            members = frozenset(map(int, words[4:]))
            found.append(Belief(node_id, begins, ends, words[2] == "yes", ring_id(words[3]), members))
    return found


def around(program: Program, time: float, lines: int) -> list[str]:
    """Describe a client's events around ``time``. Consecutive messages from one sender are merged into one line."""
    told: list[tuple[float, str]] = []
    for sender, run in groupby(program.told, lambda event: getattr(event, "sender", None)):
        events = list(run)
        if sender is None:
            told += [(event.time, _describe(event)) for event in events]
        else:
            first, last = (event.number for event in (events[0], events[-1]) if isinstance(event, DeliveredMessage))
            told.append((events[0].time, f"messages {first} to {last} of {_name(sender)}"))
    place = bisect(told, time, key=itemgetter(0))
    return [f"{when:.6f} {text}" for when, text in told[max(0, place - lines // 2) : place + lines // 2]]


def _describe(event: GroupEvent) -> str:
    if isinstance(event, RingChange):
        return f"ring {event.ring_id} with the nodes {', '.join(map(str, sorted(event.nodes)))}"
    assert isinstance(event, Changed)
    left, joined = (", ".join(map(_name, sorted(group))) or "nobody" for group in (event.left, event.joined))
    return f"{left} left, {joined} joined"


def _name(address: Address) -> str:
    return f"{address.node_id}:{address.pid}"
