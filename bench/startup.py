"""Compares the CPU time of a daemon's start and of frequently used commands: ``python -m bench.startup``.

Each run starts three nodes with encrypted knet, and then runs the commands on one of them. Several builds can be compared.
The commands run through the launchers that ``corosyncctl install`` writes, in an environment like an installed one.
"""

from __future__ import annotations

import argparse
import os
import resource
import statistics
import sysconfig
import time
import venv
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from bench import command_line, conditions
from bench.figures import COMPILED, ENCRYPTED, PURE, UPSTREAM
from bench.report import median_and_range
from bench.trial import NODES, cluster
from bench.usage import processor_time
from corosynclab import Node
from corosynclab.node import PACKAGES

START: Final = "start"
START_IN_TICKS: Final = "start, in whole clock ticks as in `python -m bench`"
CALLS: Final = 5
"""Calls of each command in one run. Their median is the run's result."""
_PROCESS_CLOCK: Final = 2
"""The kernel's CPUCLOCK_SCHED, from which clock_getcpuclockid(3) builds the id of a process's clock."""
_CHILDREN_TIMES: Final = slice(13, 15)
"""cutime and cstime among the fields after the command name in /proc/pid/stat."""


class Command(NamedTuple):
    """A command, and the module that implements it in corosyncd."""

    words: tuple[str, ...]
    module: str
    in_upstream: bool = True


COMMANDS: Final = (
    Command(("corosync-quorumtool", "-s"), "corosyncctl.compat.quorumtool"),
    Command(("corosync-cmapctl", "-g", "totem.cluster_name"), "corosyncctl.compat.cmapctl"),
    Command(("corosyncctl", "status"), "corosyncctl.__main__", in_upstream=False),
)


class Side(NamedTuple):
    """A daemon to measure: one of ``SIDES``, and the directory in which corosyncd is installed."""

    kind: str
    packages: Path


def exact_processor_time(pids: Collection[int]) -> float:
    """Like ``processor_time``, which rounds each process down to clock ticks, but round only terminated children."""
    own = sum(time.clock_gettime(~pid << 3 | _PROCESS_CLOCK) for pid in pids)
    fields = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids)
    return own + sum(int(ticks) for each in fields for ticks in each[_CHILDREN_TIMES]) / os.sysconf("SC_CLK_TCK")


def install_commands(packages: Path, folder: Path) -> None:
    """Create an environment with a launcher for each command.

    The checkout's own environment would add the import hooks of an editable installation to every start.
    """
    venv.create(folder, symlinks=True)
    (site_packages,) = folder.glob("lib/*/site-packages")
    (site_packages / "corosyncd.pth").write_text(f"{packages}\n{sysconfig.get_path('purelib')}\n")
    template = (packages / "corosyncctl/data/command").read_text().replace("@bin@", str(folder / "bin"))
    for command in COMMANDS:
        launcher = folder / "bin" / command.words[0]
        launcher.write_text(template.replace("@module@", command.module))
        launcher.chmod(0o755)


def command_time(node: Node, command: Command, environment: Path) -> float:
    """Run a command once, and return its CPU seconds. Raises LabError if it fails."""
    name, *arguments = command.words
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    node.run(name if node.upstream else environment / "bin" / name, *arguments)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure(side: Side) -> dict[str, float]:
    """Return the CPU seconds of the costliest node's start and of each command that the side has. Raises LabError."""
    with cluster(side.kind, ENCRYPTED, "no", side.packages) as ring:
        ring.wait_formed()
        environment = ring.lab.folder / "environment"
        install_commands(side.packages, environment)
        daemons = [ring.daemon(number) for number in NODES]
        seconds = {START: max(map(exact_processor_time, daemons)), START_IN_TICKS: max(map(processor_time, daemons))}
        for command in COMMANDS:
            if command.in_upstream or side.kind != UPSTREAM:
                calls = [command_time(ring.lab[NODES[0]], command, environment) for _ in range(CALLS)]
                seconds[f"`{' '.join(command.words)}`"] = statistics.median(calls)
        return seconds


def compare(sides: Mapping[str, Side], repeats: int) -> None:
    """Measure the sides alternately, and print the table. Raises LabError."""
    for side in sides.values():
        measure(side)  # Fills the page cache and the bytecode cache.
    rows: dict[str, dict[str, list[float]]] = {}
    for repeat in range(repeats):
        for name in reversed(list(sides)) if repeat % 2 else sides:
            for row, seconds in measure(sides[name]).items():
                rows.setdefault(row, {}).setdefault(name, []).append(seconds * 1000)
    print(f"| CPU time, ms | {' | '.join(sides)} |\n|---|{'--:|' * len(sides)}")
    for row, samples in rows.items():
        print(f"| {row} | {' | '.join(median_and_range(samples[name], 0) if name in samples else '' for name in sides)} |")


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="bench.startup", description=(__doc__ or "").splitlines()[0])
    parser.add_argument(
        "--compiled",
        type=command_line.compiled_build,
        nargs="+",
        default=[],
        metavar="FOLDER",
        help="the compiled builds (default: this checkout, pure)",
    )
    parser.add_argument("--repeats", type=command_line.count, default=5, help="runs of each daemon (5)")
    options = parser.parse_args()
    command_line.require_lab()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # An installed package has cached bytecode.
    sides = {str(build): Side(COMPILED, build) for build in options.compiled} or {PURE: Side(PURE, PACKAGES)}
    facts = conditions.of_machine()
    compare(sides | {UPSTREAM: Side(UPSTREAM, PACKAGES)}, options.repeats)
    print("", *(f"{name}: {fact}" for name, fact in facts.items()), sep="\n")


if __name__ == "__main__":
    command_line.run_main("bench.startup", main)
