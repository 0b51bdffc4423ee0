"""Detects leaks of processes, descriptors, memory and /dev/shm files, by sampling the daemons between rounds.

Each process is compared with its own first sample, and each node must keep the same set of processes. Once every node has been
restarted, /dev/shm must hold no files of processes that have exited.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from corosynclab import Node
from corosynclab.processes import shared_files
from devtools.campaigns.chaos.memory import Usage, measure

DESCRIPTORS_GROWTH: Final = 4
MEASURES: Final = ("resident", "in use")
MEMORY_GROWTH: Final = Usage(resident=32 << 10, in_use=8 << 10)
"""Allowed growth of one process. It keeps up to 32 MiB of free heap after a peak in its queues, which is resident but unused."""


@dataclass(frozen=True, slots=True)
class Holding:
    """The resource usage of one process."""

    descriptors: int
    memory: Usage


class Life(NamedTuple):
    """Identifies a process by pid and start time (clock ticks since boot), because pids are reused."""

    pid: int
    started: int


@dataclass(slots=True)
class Ledger:
    """Tracks the resource usage of the corosyncd nodes' processes across rounds."""

    first: dict[Life, tuple[int, str, Holding]] = field(default_factory=dict)
    """Each process's node, title and first sample."""
    last: dict[Life, Holding] = field(default_factory=dict)
    titles: dict[int, list[str]] = field(default_factory=dict)
    """Each node's process titles at its first sample."""

    def look(self, node: Node) -> Iterator[str]:
        """Sample a node's processes, and yield a complaint for each that has grown too much."""
        titles = node.processes()
        expected = self.titles.setdefault(node.number, sorted(titles.values()))
        if sorted(titles.values()) != expected:
            yield f"node {node.number} has the processes {sorted(titles.values())}, and had {expected}"
        for pid, title in titles.items():
            try:
                life, holding = Life(pid, _started(pid)), _holding(pid)
            except OSError as error:
                if pid in node.processes():
                    yield f"node {node.number}, {title}: cannot measure it: {error}"
                continue
            _, _, before = self.first.setdefault(life, (node.number, title, holding))
            self.last[life] = holding
            if holding.descriptors > before.descriptors + DESCRIPTORS_GROWTH:
                yield f"node {node.number}, {title}: {before.descriptors} descriptors have become {holding.descriptors}"
            for name, old, new, limit in zip(MEASURES, before.memory, holding.memory, MEMORY_GROWTH, strict=True):
                if new > old + limit:
                    yield f"node {node.number}, {title}: {old} KiB {name} have become {new} KiB"

    def largest_growth(self) -> str:
        """Describe the process that grew most, for the summary."""
        growths = []
        for life, (number, title, before) in self.first.items():
            last = self.last[life]
            resident, in_use = (new - old for old, new in zip(before.memory, last.memory, strict=True))
            growths.append((resident, in_use, last.descriptors - before.descriptors, title, number))
        if not growths:
            return "nothing was measured"
        resident, in_use, descriptors, title, number = max(growths)
        return f"{resident} KiB resident, {in_use} KiB in use and {descriptors} descriptors ({title} of node {number})"


def _started(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[19])


def _holding(pid: int) -> Holding:
    return Holding(len(list(Path(f"/proc/{pid}/fd").iterdir())), measure(pid))


def left_in_shared_memory(living: set[int], ended: set[int]) -> list[str]:
    """Return the leaked names in /dev/shm: dead clients' connections to ``living`` servers, and all files of ``ended`` ones.

    Files whose pid belongs to a live process are ignored, because pids are reused.
    """
    return [
        name
        for name, server, client in shared_files()
        if (server in living and client is not None and not _lives(client)) or (server in ended and not _lives(server))
    ]


def _lives(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()
