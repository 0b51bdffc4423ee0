"""Runs a target on mutated inputs, and enforces the limits on time and memory."""

from __future__ import annotations

import resource
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.support.fuzz.mutation import Mutator
from tests.support.fuzz.target import LONGEST_CPU_SECONDS, MEMORY_GROWTH_KIB, Finding, Target, claim

WARM_UP: Final = 1000
"""Inputs to run before taking the memory baseline, which lets imports, caches and the allocator's arenas settle."""
MEMORY_EVERY: Final = 5000


@dataclass(frozen=True, slots=True)
class Report:
    """The statistics of a run."""

    inputs: int
    seconds: float
    longest_cpu_seconds: float
    grown_kib: int
    peak_kib: int
    """Peak resident memory of the whole process so far."""
    dropped: Counter[str]


class Broken(Exception):
    """An input violated a claim or raised an exception, which is chained as the cause."""

    def __init__(self, data: bytes, number: int) -> None:
        super().__init__(f"input {number}, {len(data)} bytes: {data[:200].hex()}{'…' if len(data) > 200 else ''}")
        self.data = data
        self.number = number


def run(target: Target, inputs: int, seed: int | str, tick: Callable[[int], None] = lambda done: None) -> Report:
    """Run ``inputs`` inputs, which are determined by ``seed``. Raises Broken at the first failure."""
    mutator = Mutator(target.seeds, seed)
    began, longest, base, grown = time.perf_counter(), 0.0, 0, 0
    for number in range(inputs):
        data = mutator.next()
        try:
            longest = max(longest, run_one(target, data))
            if number == WARM_UP:
                base = memory_kib()
            elif number % MEMORY_EVERY == 0 and base:
                grown = memory_kib() - base
                claim(grown <= MEMORY_GROWTH_KIB, f"{inputs} inputs made the process grow by {grown} KiB")
                tick(number)
        except Exception as error:
            raise Broken(data, number) from error
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return Report(inputs, time.perf_counter() - began, longest, grown, peak, target.dropped)


def run_one(target: Target, data: bytes) -> float:
    """Run one input and return its CPU time. Raises Finding; other exceptions propagate."""
    began = time.thread_time()
    target.run(data)
    spent = time.thread_time() - began
    if spent > LONGEST_CPU_SECONDS:
        raise Finding(f"{spent:.1f} s of processor time for one input")
    return spent


def memory_kib() -> int:
    """Return this process's resident memory."""
    fields = Path("/proc/self/statm").read_text().split()
    return int(fields[1]) * 4
