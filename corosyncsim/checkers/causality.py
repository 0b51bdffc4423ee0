"""Property 9, causal order: a reply is never delivered before the message that caused it.

If the send of m precedes the send of m' in one configuration, through any chain of sends and deliveries, then a process that
delivers m' has already delivered m. Source: Moser et al., ICDCS 1994, specification 5. Lamport's happened-before relation is
tracked with vector clocks: each message records how many messages from each sender it may depend on.
"""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Delivered, Event, History, Installed, Message, Ring, Sent
from corosyncsim.record.process import Process

PROPERTY = Property(9, "causal order")

Clock = dict[Process, int]


def check(history: History) -> Iterator[Violation]:
    """Report messages delivered before one of their causal predecessors. Takes O(deliveries × members) time."""
    sendings: dict[tuple[Ring, Process], list[Message]] = {}
    clocks: dict[Message, Clock] = {}
    views: dict[Process, _View] = {}
    for process, event in _in_time(history):
        view = views.setdefault(process, _View(history, process, sendings))
        match event:
            case Installed(kind=ConfigurationKind.REGULAR):
                view.enter(event.ring)
            case Sent() if event.ring == view.ring:
                mine = sendings.setdefault((event.ring, process), [])
                clocks[event.message] = {**view.past, process: len(mine)}
                mine.append(event.message)
                view.past[process] = len(mine)
            case Delivered(message=Message() as message) if message in clocks and history.sent[message].ring == view.ring:
                missing = view.missing(clocks[message])
                if missing is not None:
                    expected = f"message {missing} should be delivered before {message}, which was sent after it"
                    yield PROPERTY.broken(process.node_id, event.time, expected)
                view.deliver(message, clocks[message])
            case _:
                pass


def _in_time(history: History) -> Iterator[tuple[Process, Event]]:
    """Yield the events of all processes in chronological order."""
    streams = [[(event.order, process, event) for event in events] for process, events in history.events.items()]
    for _, process, event in merge(*streams, key=lambda entry: entry[0]):
        yield process, event


class _View:
    """The causal state of one process in its current configuration."""

    def __init__(self, history: History, process: Process, sendings: dict[tuple[Ring, Process], list[Message]]) -> None:
        self._history = history
        self._process = process
        self._sendings = sendings
        self.enter(Ring(0, 0))

    def enter(self, ring: Ring) -> None:
        self.ring = ring
        self.past: Clock = {}
        """The vector clock of this process's next message."""
        self._delivered: set[Message] = set()
        self._complete: Clock = {}
        """Per sender, the length of the prefix of its messages that were either delivered or undeliverable."""

    def missing(self, needed: Clock) -> Message | None:
        """Return a message that the vector clock ``needed`` requires but that has not been delivered, or None."""
        for sender, count in needed.items():
            have = self._complete.get(sender, 0)
            if have >= count:
                continue
            messages = self._sendings.get((self.ring, sender), [])
            while have < count and self._excused(messages[have]):
                have += 1
            self._complete[sender] = have
            if have < count:
                return messages[have]
        return None

    def _excused(self, message: Message) -> bool:
        return message in self._delivered or self._history.missed_first_fragment(self._process, self._history.sent[message])

    def deliver(self, message: Message, clock: Clock) -> None:
        """Record a delivery, and merge the message's vector clock into this process's clock."""
        self._delivered.add(message)
        past = self.past
        for sender, count in clock.items():
            if past.get(sender, 0) < count:
                past[sender] = count
        past[message.sender] = max(past.get(message.sender, 0), clock[message.sender] + 1)
