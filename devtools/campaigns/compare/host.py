"""The clients on one node of a compared ring, and what they have seen."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Collection
from pathlib import Path
from typing import Final

from corosynclab import Node
from devtools.campaigns.chaos.transcripts import Transcript
from devtools.campaigns.compare.metrics import BURST_SECONDS, PROBE_SIZE
from devtools.campaigns.compare.record import Event, NodeRecord
from devtools.campaigns.compare.scenario import Scenario
from devtools.campaigns.timeline import Timeline

OWN_SESSION: Final = "setsid"
"""Runs each client in its own session. Linux shares CPU time between sessions, so clients in one session would starve."""


def dropped_after(view: Event, dropped: dict[int, float], nodes: Collection[int]) -> dict[int, float]:
    """Update the nodes that a host will fence. A quorum that it loses in the same instant gives it no time to decide on that."""
    quorate, *members = view.values
    if quorate:
        return dict.fromkeys(set(nodes).difference(members), view.at) | dropped
    return {node: at for node, at in dropped.items() if view.at - at > BURST_SECONDS}


class Host:
    """The helper processes on one node: three observers, and corosync-qdevice if the cluster has a device."""

    def __init__(self, node: Node, scenario: Scenario, observer: Path) -> None:
        self._node, self._cluster = node, scenario.cluster
        self._device: subprocess.Popen[str] | None = None
        self._transcripts: dict[str, Transcript] = {}
        self._events: dict[str, list[Event]] = {}
        self._probe_delivered = 0.0
        self._group_size = 0
        self.dropped: dict[int, float] = {}
        """When each node was first missing from a quorate view, since the load began."""
        load = scenario.load
        size = load.size if node.number in load.senders else 0
        quiet = scenario.faults_begin if load.alone and not size else 0
        self._observe(observer, "quorum")
        self._observe(observer, "poll")
        self._sender = self._observe(
            observer, "traffic", node.number, load.probe_seconds, quiet, size, load.rate, load.window, load.seconds
        )

    def _observe(self, observer: Path, role: str, *arguments: float) -> subprocess.Popen[str]:
        path = self._node.output.with_name(role)
        with path.open("w") as output:
            self._transcripts[role], self._events[role] = Transcript(path), []
            return self._node.popen(OWN_SESSION, observer, role, *map(str, arguments), stdout=output, stderr=subprocess.DEVNULL)

    def start_load(self) -> None:
        assert self._sender.stdin is not None
        print(file=self._sender.stdin, flush=True)
        self.dropped.clear()

    def power_off(self) -> None:
        """Power off the host for good. Its clients die with it."""
        self.attend()
        for events in self._events.values():
            events.append(Event(time.monotonic(), "lost"))
        self._node.faults.power_off()
        self._node.end_programs()

    def attend(self) -> None:
        """Read what the observers have written, and restart corosync-qdevice as its systemd unit would."""
        for role, transcript in self._transcripts.items():
            for words in transcript.more():
                event = Event.parse(words, 0.0)
                self._events[role].append(event)
                if event.name == "got" and (event.values[0], event.values[3]) == (self._node.number, PROBE_SIZE):
                    self._probe_delivered = event.at
                elif role == "traffic" and event.name in ("group", "lost"):
                    self._group_size = event.values[0] if event.values else 0
                elif event.name == "view":
                    self.dropped = dropped_after(event, self.dropped, self._cluster.nodes)
        # Corosync can fail an assertion if the device registers while the ring forms, so the first start waits for that.
        is_due = self._group_size == len(self._cluster.nodes) if self._device is None else self._device.poll() is not None
        if self._cluster.has_device and is_due and self._answer():
            self._node.run("mkdir", "-p", "/run/corosync-qdevice")
            with self._node.output.with_name("qdevice").open("a") as output:
                self._device = self._node.popen(OWN_SESSION, "corosync-qdevice", "-f", stdout=output)

    def _answer(self) -> tuple[int, ...]:
        """Return the poller's latest reply on its current connection."""
        return next((event.values for event in reversed(self._events["poll"]) if event.name != "asked"), ())

    def is_whole(self, members: Collection[int]) -> bool:
        """Whether this node's clients see exactly these members, and quorum."""
        views = [event.values for event in self._events["quorum"][-1:] if event.values]
        return (
            [(view[0], sorted(view[1:])) for view in views] == [(1, sorted(members))]
            and self._answer()[:1] == (1,)
            and self._group_size == len(members)
        )

    def has_votes(self) -> bool:
        """Whether the device, if there is one, votes for this node."""
        return self._answer()[1:] == (self._cluster.has_device,)

    def has_delivered(self, since: float) -> bool:
        return self._probe_delivered > since

    def record(self, origin: float, timeline: Timeline) -> NodeRecord:
        events = {role: [event._replace(at=event.at - origin) for event in seen] for role, seen in self._events.items()}
        number = self._node.number
        pauses = [(stopped - origin, continued - origin) for node, stopped, continued in timeline.pauses if node == number]
        return NodeRecord(events["quorum"], events["poll"], events["traffic"], pauses, timeline.started.get(number, 0.0))
