"""Renders a run as a self-contained HTML timeline of each node's configurations, faults, messages and violations.

The data is embedded as JSON. The script in ``timeline.html`` handles drawing, zooming and panning.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from importlib.resources import files
from itertools import zip_longest
from typing import Any, Final

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers.violation import Violation
from corosyncsim.record.history import Delivered, Failed, History, InjectedFault, Installed
from corosyncsim.record.journal import Death, Decided, Journal, MessageReceived
from corosyncsim.record.process import Process

_PLACE: Final = "@DATA@"
_PLACES: Final = 6
"""Times are rounded to microseconds."""

Json = dict[str, Any]


def draw(title: str, facts: str, history: History, violations: Sequence[Violation], end: float) -> str:
    """Return the page for a run that lasted ``end`` simulated seconds. ``facts`` is its subtitle."""
    node_ids = sorted({process.node_id for process in history.events})
    data = {
        "title": title,
        "facts": facts,
        "end": round(end, _PLACES),
        "quiet": round(history.quiet.began, _PLACES) if history.quiet else None,
        "nodes": [_node(history, node_id, end) for node_id in node_ids],
        "faults": [_fault(fault, end) for fault in history.faults],
        "messages": _messages(history),
        "violations": [
            {"time": round(min(v.time, end), _PLACES), "node": v.node_id, "number": v.number, "text": str(v)} for v in violations
        ],
    }
    # A "<" inside a script element could end it.
    packed = json.dumps(data, separators=(",", ":")).replace("<", "\\u003c")
    return files("devtools.simulator").joinpath("timeline.html").read_text("utf-8").replace(_PLACE, packed)


def _fault(fault: InjectedFault, end: float) -> Json:
    label = f"{fault.kind} {' '.join(map(str, fault.nodes))}"
    until = min(max(fault.until, fault.time), end)
    return {"start": round(fault.time, _PLACES), "end": round(until, _PLACES), "label": label, "text": fault.text}


def _node(history: History, node_id: int, end: float) -> Json:
    incarnations = [process for process in history.events if process.node_id == node_id]
    above = (
        []
        if history.services is None
        else [event for process in incarnations for event in history.services.nodes.get(process, [])]
    )
    return {
        "id": node_id,
        "quorate": list(_quorate(history, incarnations, end)),
        "deaths": [[round(e.time, _PLACES), f"{e.engine} dies", e.reason] for e in above if isinstance(e, Death)],
        "blocks": [block for process in incarnations for block in _blocks(history, process, end)],
        "downs": list(_downs(history, incarnations, end)),
        "pauses": [
            [round(began, _PLACES), round(ended, _PLACES)] for process, began, ended in history.pauses if process in incarnations
        ],
        "links": list(_silent_links(history, node_id, end)),
        "notes": [[round(note.time, _PLACES), note.text] for note in history.notes if note.who.partition(".")[0] == str(node_id)],
    }


def _blocks(history: History, process: Process, end: float) -> Iterator[Json]:
    """Yield a block for each configuration of a process, omitting the empty initial transitional one."""
    events = [event for event in history.events[process] if isinstance(event, Installed | Failed)]
    for event, following in zip_longest(events, events[1:]):
        until = following.time if following else end
        if isinstance(event, Installed) and event.members:
            yield {
                "start": round(event.time, _PLACES),
                "end": round(until, _PLACES),
                "regular": event.kind is ConfigurationKind.REGULAR,
                "ring": str(event.ring),
                "members": event.members,
            }


def _downs(history: History, incarnations: Sequence[Process], end: float) -> Iterator[tuple[float, float, str]]:
    """Yield the start, end and cause of each period in which the node was down."""
    since, how = 0.0, ""
    for process in incarnations:
        yield round(since, _PLACES), round(history.started[process], _PLACES), how
        events = history.events[process]
        last = events[-1] if events else None
        if not isinstance(last, Failed):
            return
        since, how = last.time, last.how
    yield round(since, _PLACES), round(end, _PLACES), how


def _quorate(history: History, incarnations: Sequence[Process], end: float) -> Iterator[tuple[float, float]]:
    """Yield the intervals in which the node was quorate. A bare ring has none."""
    if history.services is None:
        return
    for process in incarnations:
        events = history.events[process]
        over = events[-1].time if events and isinstance(events[-1], Failed) else end
        decided = [event for event in history.services.nodes.get(process, []) if isinstance(event, Decided)]
        for event, following in zip_longest(decided, decided[1:]):
            if event.quorate:
                yield round(event.time, _PLACES), round(following.time if following else over, _PLACES)


def _silent_links(history: History, node_id: int, end: float) -> Iterator[tuple[float, float, int, int]]:
    """Yield the start, end, link number and peer of each outage of a link that had been up."""
    since: dict[tuple[Process, int, int], float] = {}
    for change in history.links:
        if change.process.node_id == node_id:
            key = change.process, change.link, change.node
            if not change.up:
                since[key] = change.time
            elif key in since:
                yield round(since.pop(key), _PLACES), round(change.time, _PLACES), change.link, change.node
    for (process, link, node), began in since.items():
        events = history.events[process]
        over = events[-1].time if events and isinstance(events[-1], Failed) else end
        yield round(began, _PLACES), round(over, _PLACES), link, node


def _group_messages(journal: Journal) -> list[Json]:
    """Return each group message with its deliveries. Messages are matched by sender and checksum."""
    messages: dict[tuple[int, int, int], Json] = {}
    for client in journal.clients:
        for number, sent in enumerate(client.sent):
            messages[client.node_id, client.pid, sent.digest] = {
                "name": f"{client}#{number}",
                "node": client.node_id,
                "size": sent.size,
                "where": f"to group {(client.group or b'').decode(errors='replace')}",
                "time": round(sent.time, _PLACES),
                "delivered": [],
            }
    for client in journal.clients:
        for entry in client.entries:
            if isinstance(entry, MessageReceived) and (message := messages.get((*entry.sender, entry.digest))):
                message["delivered"].append((client.node_id, round(entry.time, _PLACES)))
    return list(messages.values())


def _messages(history: History) -> list[Json]:
    """Return each sent message with its deliveries."""
    if history.services is not None:
        return _group_messages(history.services)
    delivered: dict[object, list[tuple[int, float]]] = {}
    for process, events in history.events.items():
        for event in events:
            if isinstance(event, Delivered):
                delivered.setdefault(event.message, []).append((process.node_id, round(event.time, _PLACES)))
    return [
        {
            "name": str(message),
            "node": message.sender.node_id,
            "size": history.submitted[message].size,
            "where": f"on {sent.ring}",
            "time": round(sent.time, _PLACES),
            "delivered": delivered.get(message, []),
        }
        for message, sent in history.sent.items()
    ]
