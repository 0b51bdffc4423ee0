"""Measures the memory that a running daemon uses, and checks that it levels off.

Resident memory is a poor measure of leaks. The daemon keeps its freed heap, so each new peak in its queues looks like a leak,
and a real leak is invisible until it has filled the free space. Only the chunk headers of glibc's heap tell the two apart.
Python allocates objects of up to 512 bytes outside that heap. Their free space counts as in use, so it can hide a small leak.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from statistics import mean, median
from typing import Final, NamedTuple

GROWTH_KIB: Final = 1024
"""Allowed growth of a node's memory in a quarter of the run."""
IGNORED_PEAKS: Final = 2
"""Rises, and falls, in resident memory that may come from peaks in the queues. The memory in use has no such allowance."""
MINIMUM_SAMPLES: Final = 20
"""Samples needed to judge a trend."""
READ_ATTEMPTS: Final = 100
"""The process keeps running, so a copy of its heap can be inconsistent."""

_MAPPING: Final = re.compile(r"^(\w+)-(\w+) (.*)\n(?:.*\n)*?Anonymous: +(\d+) kB", re.MULTILINE)
# A chunk starts with the size of the previous chunk, if that is free, and its own size. The size's low bits are flags.
_SIZE: Final = struct.Struct("N")
_PREV_INUSE: Final = 1
_FLAGS: Final = 7


class Usage(NamedTuple):
    """Anonymous memory in KiB. ``in_use`` counts the heap's allocated chunks instead of its resident pages."""

    resident: int
    in_use: int


def measure(pid: int) -> Usage:
    """Measure a process that uses glibc's allocator. Raises OSError if it cannot be read."""
    for _ in range(READ_ATTEMPTS):
        mappings = _MAPPING.findall(Path(f"/proc/{pid}/smaps").read_text())
        resident = sum(int(kib) for *_, kib in mappings)
        heap = [(int(start, 16), int(end, 16), int(kib)) for start, end, name, kib in mappings if name.endswith("[heap]")]
        if not heap:
            raise OSError(f"process {pid} has no heap")
        with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
            memory.seek(heap[0][0])
            allocated = allocated_bytes(memory.read(heap[-1][1] - heap[0][0]))
        if allocated is not None:
            return Usage(resident, resident - sum(kib for *_, kib in heap) + allocated // 1024)
    raise OSError(f"the heap of process {pid} is not a chain of glibc's chunks")


def allocated_bytes(heap: bytes) -> int | None:
    """Return the size of a heap's allocated chunks, or None unless the chunks end exactly where the heap does."""
    offset = allocated = previous = 0
    while offset + 2 * _SIZE.size <= len(heap):
        (word,) = _SIZE.unpack_from(heap, offset + _SIZE.size)
        if word & _PREV_INUSE:
            allocated += previous
        previous = word & ~_FLAGS
        if not previous:
            return None
        offset += previous
    return allocated if offset == len(heap) else None


def growth(samples: Sequence[Usage]) -> Usage:
    """Return the growth per quarter of the run, measured over its second half. The resident figure shows fragmentation."""
    quarter = len(samples) // 4
    half = samples[-2 * quarter :]
    in_use = [sample.in_use for sample in half]
    changes = sorted(after.resident - before.resident for before, after in pairwise(half))
    return Usage(
        resident=round(quarter * mean(changes[IGNORED_PEAKS:-IGNORED_PEAKS])),
        in_use=round(median(in_use[quarter:]) - median(in_use[:quarter])),
    )


def violations(samples: Sequence[Usage]) -> Iterator[str]:
    """Yield a message for each measure that has not levelled off."""
    grown = growth(samples)
    for name, kib in (("memory in use", grown.in_use), ("resident memory", grown.resident)):
        if kib > GROWTH_KIB:
            yield f"{name} grows by {kib} KiB per quarter of the run; the limit is {GROWTH_KIB} KiB"
