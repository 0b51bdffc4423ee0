"""What the daemons hold: processes, descriptors, memory and files in /dev/shm, compared while nothing but the daemons runs.

A process is compared with itself: from the first quiet moment of its life to the last one. Nodes are compared as wholes: the same
processes must be there. In /dev/shm there may be nothing of a process that has ended, once every node was started again.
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
"""Anonymous memory of one process. Python's allocator keeps what a busy moment needed; a leak goes on growing past it."""


@dataclass(frozen=True, slots=True)
class Holding:
    """What one process holds."""

    descriptors: int
    memory_kib: int


class Life(NamedTuple):
    """A process; process ids come back, its start (clock ticks since boot) does not."""

    pid: int
    started: int


@dataclass(slots=True)
class Ledger:
    """The holdings of our nodes' processes, from quiet moment to quiet moment."""

    memory_growth_kib: int = MEMORY_GROWTH_KIB
    first: dict[Life, tuple[int, str, Holding]] = field(default_factory=dict)
    """Node, title, and what it held at its first quiet moment."""
    last: dict[Life, Holding] = field(default_factory=dict)
    titles: dict[int, list[str]] = field(default_factory=dict)
    """By node: its processes at its first quiet moment."""

    def look(self, node: Node) -> Iterator[str]:
        """Enter what a node's processes hold now; complaints about what has grown."""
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
        """The process that grew most, for the summary."""
        growths = [
            (self.last[life].memory_kib - before.memory_kib, self.last[life].descriptors - before.descriptors, title, number)
            for life, (number, title, before) in self.first.items()
        ]
        if not growths:
            return "nothing was measured"
        memory, descriptors, title, number = max(growths)
        return f"{memory} KiB and {descriptors} descriptors ({title} of node {number})"


def anonymous_kib(node: Node) -> int:
    """The anonymous memory of a node's processes."""
    total = 0
    for pid in node.processes():
        with contextlib.suppress(OSError):
            total += _holding(pid).memory_kib
    return total


def _started(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[19])


def _holding(pid: int) -> Holding:
    # Unlike PSS, anonymous memory does not change when unrelated processes map the same libraries.
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    memory = sum(int(line.split()[1]) for line in lines if line.startswith("RssAnon:"))
    return Holding(len(list(Path(f"/proc/{pid}/fd").iterdir())), memory)


def left_in_shared_memory(living: set[int], ended: set[int]) -> list[str]:
    """Names in /dev/shm that hold a connection of a dead program to one of the ``living`` servers, or anything of ``ended`` ones.

    Process ids come back: what belongs to a process that lives now is its own.
    """
    return [
        name
        for name, server, client in shared_files()
        if (server in living and client is not None and not _lives(client)) or (server in ended and not _lives(server))
    ]


def _lives(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()
