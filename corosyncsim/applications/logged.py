"""What the clusters of both kinds of test have in common."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from random import Random
from typing import Final

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.cluster import Cluster
from corosyncsim.plan.faults import Plan
from corosyncsim.record.history import Failed, Installed

LOG_LINES_LIMIT: Final = 100_000
"""The most lines of the processes that are kept. Earlier ones are dropped."""


class LoggedCluster(Cluster):
    """A cluster with a log for the test's author."""

    random: Random
    """Random numbers for the test, which derive from the seed."""

    def __init__(self, plan: Plan, *, checks_packets: bool) -> None:
        super().__init__(plan, checks_packets=checks_packets)
        self.random = Random(f"test of seed {plan.seed}")
        self._lines: deque[tuple[float, str, str]] = deque(maxlen=LOG_LINES_LIMIT)

    def log(self) -> list[str]:
        """Return the faults, the memberships and the processes' log records so far, each with its virtual time."""
        history = self.recorder.history
        lines = [(time, f"node {daemon.node_id} daemon", "starts") for daemon, time in history.started.items()]
        for daemon, events in history.events.items():
            who = f"node {daemon.node_id} daemon"
            for event in events:
                if isinstance(event, Failed):
                    lines.append((event.time, who, event.how))
                elif isinstance(event, Installed) and event.kind is ConfigurationKind.REGULAR:
                    lines.append((event.time, who, f"members {sorted(event.members)}"))
        lines += [
            (note.time, f"node {note.who.partition('.')[0]} daemon", note.text)
            for note in history.notes
            if note.text.startswith(("pauses", "resumes"))
        ]
        return [f"{time:9.3f} {who}: {what}" for time, who, what in sorted([*self._lines, *lines], key=lambda line: line[0])]

    def partition(self, *sides: Collection[int]) -> None:
        super().partition(*sides)
        self._note("network", f"partition of {' and '.join(str(sorted(side)) for side in sides)}")

    def heal(self) -> None:
        if self._cuts:
            self._note("network", "partition ends")
        super().heal()

    def _note(self, who: str, what: str) -> None:
        self._lines.append((self.kernel.now, who, what))
