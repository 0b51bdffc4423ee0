"""Tells a step of the clock from files that were concatenated in the wrong order. In both, a log's time goes backwards."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from corosyncctl.logs.formats import Line
from corosyncctl.logs.times import JITTER, ring_sequence

_RING: Final = re.compile(r"A new membership \(([^)]+)\)")


def in_written_order(lines: Sequence[Line]) -> Iterator[list[Line]]:
    """Split a log into sequences that one host wrote in that order, whatever its clock showed."""
    hosts: dict[str, list[list[Line]]] = defaultdict(list)
    for line in lines:
        chunks = hosts[line.host]
        if not chunks or chunks[-1][-1].entry.time - line.entry.time > JITTER:
            chunks.append([])
        chunks[-1].append(line)
    for first, *chunks in hosts.values():
        stream, previous = list(first), first
        for chunk in chunks:
            if not _continues(previous, chunk):
                yield stream
                stream = []
            stream += chunk
            previous = chunk
        yield stream


def _continues(earlier: Sequence[Line], later: Sequence[Line]) -> bool:
    """Return whether ``later`` was written after ``earlier``. Uptimes and ring sequence numbers only ever rise."""
    before, after = (
        [ring_sequence(ring[1]) for line in lines if (ring := _RING.match(line.entry.text))] for lines in (earlier, later)
    )
    if before and after:
        return after[0] > before[-1]
    last, first = earlier[-1].entry, later[0].entry
    if last.boot == first.boot and last.up is not None and first.up is not None:
        return first.up >= last.up - JITTER.total_seconds()
    return later[-1].entry.time > earlier[0].entry.time  # An older file would end before the newer one begins.
