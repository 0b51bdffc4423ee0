"""Splits a join and the loss of a host into phases, on corosyncd and on upstream: ``python -m bench.membership_phases``.

The times come from what both daemons write by default: their log, and the ring id file, which is stored on entering COMMIT.
"""

from __future__ import annotations

import argparse
import re
import statistics
import time
from collections.abc import Callable, Collection, Iterable
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Final

from bench import command_line, conditions
from bench.cluster_size import SETTLE, lab_of, until_members
from bench.figures import COMPILED, PURE, UPSTREAM
from corosynclab import Lab, Node
from corosynclab.node import PACKAGES

FORMED: Final = "A new membership"
TOKEN_LOST: Final = "A processor failed"
SYNCHRONISED: Final = "Completed service synchronization"
PHASES: Final = ("Start or token timeout", "Gather", "Commit and recovery", "Synchronisation")
_TIMESTAMP: Final = re.compile(r"\w{3} [ \d]\d [\d:]{8}\.\d{3}")


def logged_at(nodes: Iterable[Node], text: str, since: float) -> list[float]:
    """Return the times, from ``since`` on, of the log lines that contain ``text``."""
    year = datetime.fromtimestamp(since).year
    stamps = (_TIMESTAMP.search(line) for node in nodes for line in node.written().splitlines() if text in line)
    times = (datetime.strptime(f"{year} {stamp[0]}", "%Y %b %d %H:%M:%S.%f").timestamp() for stamp in stamps if stamp)
    return [each for each in times if each >= since]


def phases(lab: Lab, members: Collection[int], action: Callable[[], object], first_line: str) -> list[float]:
    """Return the seconds of each of PHASES. The first ends with the earliest log line that contains ``first_line``."""
    began = time.time()
    until_members(lab, members, action)
    time.sleep(SETTLE)
    nodes = [lab[number] for number in members]
    committed = min(path.stat().st_mtime for node in nodes for path in node.folder.rglob(f"ringid_{node.number}"))
    ends = (
        min(logged_at(nodes, first_line, began)),
        committed,
        *(max(logged_at(nodes, text, began)) for text in (FORMED, SYNCHRONISED)),
    )
    return [later - earlier for earlier, later in pairwise((began, *ends))]


def measure(size: int, side: str, packages: Path, sched_rr: str) -> dict[str, list[float]]:
    """Return the phases of a join and of a lost host. Raises LabError."""
    with lab_of(size, side, packages, sched_rr) as lab:
        others = [number for number in lab.nodes if number != 2]
        lab.start(*others)
        time.sleep(SETTLE)
        join = phases(lab, lab.nodes, lab[2].start, FORMED)
        lost = phases(lab, others, lambda: lab.network.partition([(), (2,)]), TOKEN_LOST)
        return {"join": join, "lost host": lost}


def main() -> None:
    """Print the table of medians, in milliseconds."""
    parser = argparse.ArgumentParser(prog="bench.membership_phases", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    parser.add_argument(
        "--sizes", type=int, nargs="+", choices=range(3, 129), default=[8, 16, 32], metavar="NODES", help="(8 16 32)"
    )
    command_line.add_scheduling_option(parser)
    options = parser.parse_args()
    command_line.require_lab()
    sides = ((COMPILED, options.compiled) if options.compiled else (PURE, PACKAGES), (UPSTREAM, PACKAGES))
    print(f"| Nodes | Change | Daemon | {' | '.join(f'{phase}, ms' for phase in PHASES)} |\n|--:|---|---|{'--:|' * len(PHASES)}")
    for size in options.sizes:
        runs: dict[tuple[str, str], list[list[float]]] = {}
        for repeat in range(options.repeats):
            for side, packages in sides[::-1] if repeat % 2 else sides:
                for change, seconds in measure(size, side, packages, options.sched_rr).items():
                    runs.setdefault((change, side), []).append(seconds)
        for (change, side), results in sorted(runs.items()):
            cells = " | ".join(f"{statistics.median(column) * 1000:,.0f}" for column in zip(*results, strict=True))
            print(f"| {size} | {change} | {side} | {cells} |", flush=True)
    facts = conditions.of_machine() | {"system.sched_rr": options.sched_rr}
    print("", *(f"{name}: {fact}" for name, fact in facts.items()), sep="\n")


if __name__ == "__main__":
    command_line.run_main("bench.membership_phases", main)
