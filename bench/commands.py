"""How long the commands take that programs and people call: ``python -m bench.commands``.

Each answers for a ring of three on this machine, from the start of the process to its end. ``python -c pass`` beside them is what
no command can be faster than.
"""

from __future__ import annotations

import os
import resource
import select
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

from bench import conditions
from coroipc.syscalls import pidfd_open
from corosynclab import DEADLINE, Lab, LabError, Node

RUNS: Final = 11
PROGRAMS: Final = 0.100
"""Seconds that a command may take which other programs call."""
PEOPLE: Final = 0.300
COMMANDS: Final = {
    "python -c pass": None,
    "corosync -v": PROGRAMS,
    "corosync-quorumtool -s": PROGRAMS,
    "corosync-cfgtool -s": PROGRAMS,
    "corosync-cmapctl totem.": PROGRAMS,
    "corosync-cpgtool": PROGRAMS,
    "corosync-keygen -h": PROGRAMS,
    "corosync-blackbox": PROGRAMS,
    "corosyncctl status": PEOPLE,
}


def main() -> int:
    """Measure and print; 1 where a command is slower than it may be."""
    facts = conditions.of_machine()
    with Lab(3) as lab:
        lab.start()
        medians = {command: measure(lab[1], command) for command in COMMANDS}
    print(f"{f'medians of {RUNS} runs, ms':30}{'taken':>9}{'processor':>11}{'allowed':>9}")
    for command, limit in COMMANDS.items():
        taken, used = medians[command]
        print(f"{command:30}{taken * 1000:9.0f}{used * 1000:11.0f}{'' if limit is None else f'{limit * 1000:9.0f}'}")
    print()
    for name, fact in facts.items():
        print(f"{name}: {fact}")
    return int(any(medians[command][0] > limit for command, limit in COMMANDS.items() if limit is not None))


def measure(node: Node, command: str) -> tuple[float, float]:
    """Seconds from the start of the command to its end, and the processor's part of them, which a busy machine changes less."""
    program, *arguments = command.split()
    path, environment = Path(sys.executable).parent / program, node.environment()
    taken, used = [], []
    for _ in range(RUNS):
        start, before = time.perf_counter(), resource.getrusage(resource.RUSAGE_CHILDREN)
        with subprocess.Popen([path, *arguments], env=environment, stdout=subprocess.DEVNULL) as process:
            # Not ``wait(timeout)``, which looks only every 50 ms whether the process has ended.
            end = pidfd_open(process.pid)
            ended, _, _ = select.select([end], [], [], DEADLINE)
            taken.append(time.perf_counter() - start)
            os.close(end)
            if not ended:
                process.kill()
        if process.returncode != 0:
            raise LabError(f"{command}: exit status {process.returncode}")
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        used.append(after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)
    return statistics.median(taken), statistics.median(used)


if __name__ == "__main__":
    sys.exit(main())
