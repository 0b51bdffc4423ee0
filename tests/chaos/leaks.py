"""Detects leaks of processes, descriptors, memory and /dev/shm files, by sampling the daemons between rounds.

Each process is compared with its own first sample, and each node must keep the same set of processes. Once every node has been
restarted, /dev/shm must hold no files of processes that have exited.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from corosynclab import Node
from corosynclab.processes import shared_files

DESCRIPTORS_GROWTH: Final = 4
MEMORY_GROWTH_KIB: Final = 8 << 10
"""Allowed growth of one process's anonymous memory. Python's allocator retains its peak usage; a leak grows beyond that."""


@dataclass(frozen=True, slots=True)
class Holding:
    """The resource usage of one process."""

    descriptors: int
    memory_kib: int


class Life(NamedTuple):
    """Identifies a process by pid and start time (clock ticks since boot), because pids are reused."""

    pid: int
    started: int


@dataclass(slots=True)
class Ledger:
    """Tracks the resource usage of the corosyncd nodes' processes across rounds."""

    memory_growth_kib: int = MEMORY_GROWTH_KIB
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
            with contextlib.suppress(OSError):
                life, holding = Life(pid, _started(pid)), _holding(pid)
                _, _, before = self.first.setdefault(life, (node.number, title, holding))
                self.last[life] = holding
                if holding.descriptors > before.descriptors + DESCRIPTORS_GROWTH:
                    yield f"node {node.number}, {title}: {before.descriptors} descriptors have become {holding.descriptors}"
                if holding.memory_kib > before.memory_kib + self.memory_growth_kib:
                    yield f"node {node.number}, {title}: {before.memory_kib} KiB have become {holding.memory_kib} KiB"

    def largest_growth(self) -> str:
        """Describe the process that grew most, for the summary."""
        growths = [
            (self.last[life].memory_kib - before.memory_kib, self.last[life].descriptors - before.descriptors, title, number)
            for life, (number, title, before) in self.first.items()
        ]
        if not growths:
            return "nothing was measured"
        memory, descriptors, title, number = max(growths)
        return f"{memory} KiB and {descriptors} descriptors ({title} of node {number})"


def _started(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[19])


def _holding(pid: int) -> Holding:
    # Unlike PSS, anonymous memory does not change when unrelated processes map the same libraries.
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    memory = sum(int(line.split()[1]) for line in lines if line.startswith("RssAnon:"))
    return Holding(len(list(Path(f"/proc/{pid}/fd").iterdir())), memory)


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
