"""Converts the events of a process group's clients into a history for the property checkers.

Each client becomes a process and each view of the group becomes a configuration. Extended virtual synchrony is thus checked at
the interface that applications rely on: clients that move together from one view to the next receive the same messages, in the
same order, without holes.

cpg hides three facts from clients. They are inferred conservatively, so that the checkers demand no more than cpg guarantees:

- The start of the transitional configuration. If a new ring ended a view, it is placed at the start of that view.
- The time at which a frame was sent. A message counts as sent in the view in which its sender received it (or, failing that,
  another client), at its position in the agreed order.
- Which messages began on an earlier ring (see ``corosyncsim.record.history``). Clients that came from a different ring may lack a
  prefix of a sender's messages on the new ring, but none after that. Rings on which nothing from the sender was delivered are
  skipped, because their synchronisation was aborted before the rest of its message could be sent.

Source: cpg_overview(3), cpg_model_initialize(3); docs/protocol/services.md §3.3, docs/protocol/totem.md §2.4.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import takewhile, zip_longest
from typing import Final, TypeVar

from corosyncd.totem.events import ConfigurationKind, RingId
from corosyncsim.record.group_views import Address, DeliveredMessage, Program, View, ViewKey, incarnations
from corosyncsim.record.history import (
    NO_RING,
    Delivered,
    Event,
    Failed,
    History,
    Installed,
    Message,
    Quiet,
    Ring,
    Sent,
    Submitted,
)
from corosyncsim.record.process import Process

T = TypeVar("T")

VIEWS_LIMIT: Final = 1 << 16
"""Maximum number of views of a group on one ring."""
_STEPS: Final = 4
"""Order numbers reserved for each message or view: for its send, its delivery and any event that follows."""


def read(programs: Sequence[Program], quiet: Quiet | None = None) -> History:
    """Return a group's history, in which client i (from 1) has node id i. Raises ValueError if VIEWS_LIMIT is exceeded."""
    return _Reader(programs).history(quiet)


def processes(programs: Sequence[Program]) -> dict[Address, Process]:
    """Map each client's address to its first incarnation in the history."""
    return {program.address: Process(index, 1) for index, program in enumerate(programs, 1)}


class _Reader:
    """Builds a history from the clients' events in several passes."""

    def __init__(self, programs: Sequence[Program]) -> None:
        self._programs = programs
        self._node_ids = {address: process.node_id for address, process in processes(programs).items()}
        cut = incarnations(programs)
        self._incarnations = {Process(i, k): steps for i, each in enumerate(cut, 1) for k, steps in enumerate(each, 1)}
        self._messages = self._name_messages()
        self._names = self._view_names()
        self._ranks = self._order()
        self._sent: dict[Message, Sent] = {}

    def history(self, quiet: Quiet | None) -> History:
        # A message belongs to the view in which its sender received it or, failing that, in which any client did.
        for own in (True, False):
            for process in self._incarnations:
                self._place_sendings(process, own=own)
        self._find_late_beginnings()
        history = History(sent=self._sent, quiet=quiet)
        for process in self._incarnations:
            program = self._programs[process.node_id - 1]
            goes_on = Process(process.node_id, process.incarnation + 1) in self._incarnations
            history.events[process] = self._events(process, failed=goes_on or program.ended)
            history.storage_losses[process] = 0
        for message in self._messages.values():
            size = self._sizes(message.sender).get(message.number)
            if size is not None:
                history.submitted[message] = Submitted(0, 0.0, message, size, 0)
        return history

    def _sizes(self, sender: Process) -> dict[int, int]:
        return self._programs[sender.node_id - 1].sizes if sender.node_id <= len(self._programs) else {}

    def _name_messages(self) -> dict[tuple[Address, int], Message]:
        """Attribute each message to the incarnation of its sender that was on the ring where it was delivered."""
        incarnation_on: dict[tuple[int, RingId], Process] = {}
        rings: dict[tuple[Address, int], RingId] = {}
        for process, steps in self._incarnations.items():
            ring_id: RingId | None = None
            for step in steps:
                if isinstance(step, View):
                    ring_id = step.key.ring_id
                    incarnation_on.setdefault((process.node_id, ring_id), process)
                elif ring_id is not None:
                    rings.setdefault((step.sender, step.number), ring_id)
        last = {process.node_id: process for process in self._incarnations}
        names = {}
        for (address, number), ring_id in rings.items():
            node_id = self._node_id(address)
            sender = incarnation_on.get((node_id, ring_id), last.get(node_id, Process(node_id, 1)))
            names[address, number] = Message(sender, number)
        return names

    def _message(self, step: DeliveredMessage) -> Message:
        name = self._messages.get((step.sender, step.number))
        return name or Message(Process(self._node_id(step.sender), 1), step.number)

    def _node_id(self, address: Address) -> int:
        """Return the node id for an address. An unknown address gets a new id that belongs to no view."""
        return self._node_ids.setdefault(address, len(self._node_ids) + 1)

    def _view_names(self) -> dict[ViewKey, Ring]:
        """Name the views of each ring, numbering them in the order in which the clients saw them."""
        rings: dict[RingId, TopologicalSorter[ViewKey]] = {}
        for steps in self._incarnations.values():
            previous: ViewKey | None = None
            for view in steps:
                if isinstance(view, View):
                    order = rings.setdefault(view.key.ring_id, TopologicalSorter())
                    follows = previous is not None and previous.ring_id == view.key.ring_id
                    order.add(view.key, *([previous] if follows and previous else []))
                    previous = view.key
        names: dict[ViewKey, Ring] = {}
        for ring_id, order in rings.items():
            keys = _sorted(order, (view.key for view in self._views() if view.key.ring_id == ring_id))
            if len(keys) > VIEWS_LIMIT:
                raise ValueError(f"more than {VIEWS_LIMIT} views of a group on ring {ring_id}")
            # Intermediate rings come first and the ring's first view next, even if no client observed their order.
            for index, key in enumerate(sorted(keys, key=lambda key: (not key.apart, key.change is not None))):
                names[key] = Ring(ring_id.representative, ring_id.sequence * VIEWS_LIMIT + index)
        return names

    def _views(self) -> Iterator[View]:
        return (step for steps in self._incarnations.values() for step in steps if isinstance(step, View))

    def _place(self, step: View | DeliveredMessage) -> Ring | Message:
        if isinstance(step, View):
            return self._names[step.key]
        return self._message(step)

    def _order(self) -> dict[Ring | Message, int]:
        """Rank all views and messages in one order. On a cycle, use time order and let the total order checker report it."""
        order: TopologicalSorter[Ring | Message] = TopologicalSorter()
        first: dict[Ring | Message, float] = {}
        for steps in self._incarnations.values():
            previous: list[Ring | Message] = []
            for step in steps:
                place = self._place(step)
                first[place] = min(step.time, first.get(place, step.time))
                order.add(place, *(each for each in previous if each != place))
                previous = [place]
        return {place: rank for rank, place in enumerate(_sorted(order, sorted(first, key=lambda place: first[place])), 1)}

    def _place_sendings(self, process: Process, *, own: bool) -> None:
        """Assign each message that a process received to the view in which it arrived, unless it is already assigned.

        With ``own``, consider only the process's own messages.
        """
        ring = NO_RING
        for step in self._incarnations[process]:
            if isinstance(step, View):
                ring = self._names[step.key]
                continue
            message = self._message(step)
            if message.sender == process or not own:
                rank = self._ranks[message]
                self._sent.setdefault(message, Sent(rank * _STEPS, step.time, message, ring, ring, (rank, 0)))

    def _find_late_beginnings(self) -> None:
        """Mark a sender's first messages on a ring as begun on an earlier ring if clients from a different ring lack them."""
        arrivals: dict[RingId, dict[Process, tuple[int, int]]] = {}
        """For each ring and process: the number of its earlier views, and the rank (in total order) at which it joined."""
        views: dict[Process, list[Ring]] = {}
        delivered: dict[Process, set[Message]] = {}
        for process, steps in self._incarnations.items():
            views[process] = []
            delivered[process] = {self._message(step) for step in steps if isinstance(step, DeliveredMessage)}
            for view in (step for step in steps if isinstance(step, View)):
                if view.by_ring or not views[process]:
                    begin = 0 if view.by_ring else self._ranks[self._names[view.key]]
                    arrivals.setdefault(view.key.ring_id, {})[process] = len(views[process]), begin
                views[process].append(self._names[view.key])
        streams: dict[tuple[RingId, Process], list[Message]] = {}
        for message, sent in sorted(self._sent.items(), key=lambda item: item[1].position):
            streams.setdefault((_ring_id(sent.ring), message.sender), []).append(message)
        spoke: dict[Process, set[RingId]] = {}
        for ring_id, sender in streams:
            spoke.setdefault(sender, set()).add(ring_id)
        for (ring_id, sender), stream in streams.items():
            came, its = arrivals.get(ring_id, {}), views.get(sender, [])
            its = its[: came[sender][0]] if sender in came else its
            late: dict[Message, Ring] = {}
            for process, (count, begin) in came.items():
                origin = _parting(views[process][:count], its, spoke[sender])
                if origin is not None:
                    for message in self._missing_first(stream, begin, delivered[process]):
                        late[message] = min(origin, late.get(message, origin), key=lambda view: self._ranks.get(view, 0))
            for message, origin in late.items():
                if origin != self._sent[message].ring:
                    self._sent[message] = self._sent[message]._replace(begun_on=origin)

    def _missing_first(self, stream: Sequence[Message], begin: int, has: set[Message]) -> Iterator[Message]:
        """Yield the messages ranked after ``begin``, stopping at the first one that is in ``has``."""
        mine = (message for message in stream if self._sent[message].position[0] > begin)
        return takewhile(lambda message: message not in has, mine)

    def _events(self, process: Process, *, failed: bool) -> list[Event]:
        """Return the events of one incarnation in the checkers' format."""
        steps = self._incarnations[process]
        own: dict[Ring, list[Sent]] = {}
        for sent in self._sent.values():
            if sent.message.sender == process:
                own.setdefault(sent.ring, []).append(sent)
        starts = [index for index, step in enumerate(steps) if isinstance(step, View)]
        events: list[Event] = []
        for start, end in zip(starts, [*starts[1:], len(steps)], strict=False):
            view, following = steps[start], steps[end] if end < len(steps) else None
            assert isinstance(view, View)
            ring = self._names[view.key]
            if not view.by_ring or not events:
                companions = view.companions if events else frozenset()
                events.append(self._transition(view, companions, self._ranks[ring] * _STEPS))
            events.append(self._regular(view))
            if isinstance(following, View) and following.by_ring:
                events.append(self._transition(following, following.companions, self._ranks[ring] * _STEPS + 2))
            elif following is None and failed:
                # The client may have failed while moving alone to a ring that was never reported to it.
                nowhere = Ring(0, process.node_id)
                events.append(
                    Installed(events[-1].order + 1, view.time, ConfigurationKind.TRANSITIONAL, nowhere, (process.node_id,))
                )
            events += self._between(steps[start + 1 : end], own.pop(ring, []), following)
        if failed:
            events.append(Failed(events[-1].order if events else 0, steps[-1].time if steps else 0.0))
        return events

    def _regular(self, view: View) -> Installed:
        ring = self._names[view.key]
        return Installed(self._ranks[ring] * _STEPS + 1, view.time, ConfigurationKind.REGULAR, ring, self._ids(view.members))

    def _transition(self, view: View, companions: frozenset[Address], order: int) -> Installed:
        kind = ConfigurationKind.TRANSITIONAL
        return Installed(order, view.time, kind, self._names[view.key], self._ids(companions))

    def _ids(self, addresses: frozenset[Address]) -> tuple[int, ...]:
        return tuple(sorted(self._node_id(address) for address in addresses))

    def _between(
        self, steps: Sequence[View | DeliveredMessage], own: Sequence[Sent], following: View | DeliveredMessage | None
    ) -> Iterator[Event]:
        """Yield one view's deliveries, interleaved with the process's own sends. Remaining sends precede the next view."""
        waiting = sorted(own, reverse=True)
        end = self._ranks[self._place(following)] * _STEPS if following is not None else None
        for step in steps:
            assert isinstance(step, DeliveredMessage)
            message = self._message(step)
            order = self._ranks[message] * _STEPS + 1
            while waiting and waiting[-1].order <= order:
                yield waiting.pop()
            yield Delivered(order, step.time, message, message.sender.node_id, step.size, 0)
        while waiting:
            sent = waiting.pop()
            yield sent._replace(order=min(sent.order, end)) if end is not None else sent


def _parting(mine: Sequence[Ring], its: Sequence[Ring], spoke: Container[RingId]) -> Ring | None:
    """Return the sender's latest view that a process did not share, or None.

    The search goes back only to the last ring on which the sender sent a message.
    """
    for view, origin in zip_longest(reversed(mine), reversed(its), fillvalue=NO_RING):
        if view != origin:
            return origin
        if _ring_id(view) in spoke:
            return None
    return None


def _ring_id(view: Ring) -> RingId:
    return RingId(view.representative, view.sequence // VIEWS_LIMIT)


def _sorted(order: TopologicalSorter[T], fallback: Iterable[T]) -> list[T]:
    """Return a topological order, or ``fallback`` if the graph has a cycle."""
    try:
        return list(order.static_order())
    except CycleError:
        return list(dict.fromkeys(fallback))
