"""Traces the first message after an idle period through corosyncd and upstream: ``python -m bench.message_stages``.

Each stage ends with a system call that passes the message or the token on. ``perf`` records those calls, and their sizes tell
them apart. The sender is on the representative, which holds the token of an idle ring.
"""

from __future__ import annotations

import argparse
import re
import shutil
import signal
import statistics
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Final, NamedTuple

from bench import command_line, conditions
from bench.figures import COMPILED, ENCRYPTED, PURE, UPSTREAM
from bench.programs import BenchError, Programs, compiled
from bench.trial import IDLE_PAUSE_MS, SENDER, SMALL, Cluster, cluster, run_load
from corosynclab import DEADLINE
from corosynclab.node import PACKAGES

SECONDS: Final = 5
WAKE_UP: Final = 1
TOKEN: Final = 128
"""The bytes of a wake-up, and of an encrypted token."""
CLIENT: Final = "client"
ENGINE: Final = "engine"
_CALLS: Final = ("sendto", "sendmsg", "recvfrom", "clock_nanosleep")
_LINE: Final = re.compile(r"\s*(\S.*?)\s+(\d+)/(\d+)\s+([\d.]+):\s+syscalls:sys_(enter|exit)_(\w+):\s+(\w+)")


class Call(NamedTuple):
    """A system call, with the time at which it began."""

    time: float
    process: int | str
    """A node's number for its executive or upstream's daemon, ENGINE or CLIENT."""
    name: str
    result: int


STAGES: Final = (
    ("the engine passes the request on", ENGINE, "send", WAKE_UP),
    ("node 1 releases the token", 1, "send", TOKEN),
    ("node 2 forwards it", 2, "send", TOKEN),
    ("node 3 forwards it", 3, "send", TOKEN),
    ("node 1 orders and delivers the message", 1, "send", WAKE_UP),
    ("the engine passes the event on", ENGINE, "send", WAKE_UP),
    ("the client wakes up", CLIENT, "recv", WAKE_UP),
)
"""Each stage, with the process, the name and the result of the call that ends it."""


def record(ring: Cluster, programs: Programs) -> list[Call]:
    """Send sporadic messages, and return the calls of the sender, its engine and the nodes' main processes in order."""
    output = programs.folder / "trace"
    events = ",".join(f"syscalls:sys_{edge}_{name}" for name in _CALLS for edge in ("enter", "exit"))
    with subprocess.Popen(["perf", "record", "--quiet", "--all-cpus", "--event", events, "--output", output]) as perf:
        try:
            run_load(ring, programs, "latency", SMALL, 1000, str(IDLE_PAUSE_MS), str(SECONDS))
        finally:
            perf.send_signal(signal.SIGINT)
            perf.wait(DEADLINE)
    script = ["perf", "script", "--input", str(output), "--fields", "comm,pid,tid,time,event,trace"]
    traced = subprocess.run(script, capture_output=True, text=True, check=False)
    if traced.returncode:
        raise BenchError(f"perf failed: {traced.stderr}")
    processes: dict[int, int | str] = {node.process.pid: node.number for node in ring.lab if node.process}
    if ring.side != UPSTREAM:
        processes[ring.lab[SENDER].pid_of("cpg")] = ENGINE
    return sorted(_calls(traced.stdout, processes), key=lambda call: call.time)


def _calls(trace: str, processes: Mapping[int, int | str]) -> Iterator[Call]:
    known, began = dict(processes), dict[str, float]()
    for command, pid, thread, time, edge, name, value in _LINE.findall(trace):
        if command == "cpg_load" and name == "clock_nanosleep":  # Only the sender sleeps.
            known[int(pid)] = CLIENT
        if edge == "enter":
            began[thread] = float(time)
        elif int(pid) in known and thread in began:
            yield Call(began.pop(thread), known[int(pid)], name, int(value, 16))


def stage_times(calls: list[Call], side: str) -> Iterator[dict[str, float]]:
    """Yield the microseconds per stage for each message that took the whole path."""
    stages = [stage for stage in STAGES if stage[1] != ENGINE or side != UPSTREAM]
    times: dict[str, float] = {}
    last = None
    for call in calls:
        if call.process == CLIENT and call.name == "sendto":
            times, last = {}, call.time
        elif last is not None:
            title, process, name, result = stages[len(times)]
            if (call.process, call.name[:4], call.result) == (process, name, result):
                times[title], last = (call.time - last) * 1e6, call.time
                if len(times) == len(stages):
                    yield times | {"**in all**": sum(times.values())}
                    last = None


def main() -> None:
    """Print the median time of each stage."""
    parser = argparse.ArgumentParser(prog="bench.message_stages", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    command_line.add_scheduling_option(parser)
    options = parser.parse_args()
    command_line.require_lab(*([] if shutil.which("perf") else ["perf (package linux-perf)"]))
    sides: dict[str, Path] = {COMPILED if options.compiled else PURE: options.compiled or PACKAGES, UPSTREAM: PACKAGES}
    samples: dict[str, list[dict[str, float]]] = {side: [] for side in sides}
    with ExitStack() as stack:
        programs = stack.enter_context(compiled())
        rings = [stack.enter_context(cluster(side, ENCRYPTED, options.sched_rr, path)) for side, path in sides.items()]
        for ring in rings:
            ring.wait_formed()
        for _ in range(options.repeats):
            for ring in rings:
                samples[ring.side] += stage_times(record(ring, programs), ring.side)
    if not all(samples.values()):
        raise BenchError("the trace contains no message that took the expected path")
    print(f"| Stage | {' | '.join(f'{side}, µs' for side in sides)} |\n|---|--:|--:|")
    for title in next(iter(samples.values()))[0]:
        cells = (
            f"{statistics.median(each[title] for each in times):,.0f}" if title in times[0] else "" for times in samples.values()
        )
        print(f"| {title} | {' | '.join(cells)} |")
    facts = conditions.of_machine() | {"system.sched_rr": options.sched_rr}
    facts["messages"] = ", ".join(f"{side} {len(times)}" for side, times in samples.items())
    print("", *(f"{name}: {fact}" for name, fact in facts.items()), sep="\n")


if __name__ == "__main__":
    command_line.run_main("bench.message_stages", main)
