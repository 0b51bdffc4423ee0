"""Parses votequorum scenarios: a configuration, then steps, each with the expected votes, quorum and flags.

    # A comment.
    nodes 1 2 3=2                  the nodelist, and quorum_votes where they are not 1
    wait_for_all 1                 options below ``quorum.``
    rings corosyncd                the kinds of ring that run it, if not all three

    start 1 2                      a step: a command ...
      1 2: 2 of 4, quorum 3; wait_for_all waiting
                                   ... and the resulting rings: the members of each, with the votes present, the votes
                                   expected, the quorum, and the flags of getinfo by name (``waiting``: the wait_for_all status)
    device register Disk at 1 -> Exist
      1 at 1: ...                  if the nodes of a ring differ, ``at`` selects one node's view

If a command must fail, its error follows ``->``. See ``vote_rings`` for the commands.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from libvotequorum import InfoFlag

FOLDER = Path(__file__).resolve().parent.parent / "data" / "votequorum"
WAITING = "waiting"
_FLAGS = frozenset(str(flag.name).lower() for flag in InfoFlag) | {WAITING}
_VIEW = re.compile(r"([\d ]+?)(?: at ([\d ]+))?: (\d+) of (\d+), quorum (\d+)(?:; (.+))?")


@dataclass(frozen=True)
class View:
    """The vote state that a node reports."""

    members: frozenset[int]
    total_votes: int
    expected_votes: int
    quorum: int
    flags: frozenset[str]


@dataclass(frozen=True)
class Step:
    """A command and its expected result."""

    command: tuple[str, ...]
    refusal: str
    """The name of the expected error; empty if the command succeeds."""
    views: dict[int, View]
    """The expected state of each live node."""

    def __str__(self) -> str:
        """Return the command, for failure messages."""
        return " ".join(self.command)


@dataclass(frozen=True)
class Scenario:
    """The contents of one scenario file."""

    nodes: tuple[int, ...]
    votes: dict[int, int]
    kinds: tuple[str, ...]
    options: dict[str, str]
    steps: tuple[Step, ...]


def read(name: str) -> Scenario:
    """Parse the named scenario. Raises ValueError, quoting the malformed line."""
    text = (FOLDER / f"{name}.txt").read_text()
    lines = [line.rstrip() for line in text.splitlines() if not line.startswith("#")]
    end = lines.index("")
    options = dict(line.split(" ", 1) for line in lines[:end])
    entries = [word.partition("=") for word in options.pop("nodes").split()]
    return Scenario(
        nodes=tuple(int(node) for node, _, _ in entries),
        votes={int(node): int(votes) for node, _, votes in entries if votes},
        kinds=tuple(options.pop("rings", "upstream corosyncd mixed").split()),
        options=options,
        steps=tuple(_steps([line for line in lines[end:] if line])),
    )


def names() -> list[str]:
    """Return the names of all scenarios."""
    return sorted(path.stem for path in FOLDER.glob("*.txt"))


def _steps(lines: list[str]) -> Iterator[Step]:
    starts = [index for index, line in enumerate(lines) if not line.startswith(" ")]
    for start, end in zip(starts, [*starts[1:], len(lines)], strict=True):
        command, _, refusal = lines[start].partition(" -> ")
        views: dict[int, View] = {}
        for line in lines[start + 1 : end]:
            views |= _views(line.strip())
        yield Step(tuple(command.split()), refusal, views)


def _views(line: str) -> dict[int, View]:
    found = _VIEW.fullmatch(line)
    if found is None:
        raise ValueError(f"no view of a ring: {line!r}")
    ring, at, total, expected, quorum, words = found.groups()
    flags = frozenset((words or "").split())
    if not flags <= _FLAGS:
        raise ValueError(f"no flags: {sorted(flags - _FLAGS)} in {line!r}")
    members = frozenset(map(int, ring.split()))
    view = View(members, int(total), int(expected), int(quorum), flags)
    return dict.fromkeys(map(int, at.split() if at else ring.split()), view)
