"""Tells a step of the clock from files that were concatenated in the wrong order. In both, a log's time goes backwards."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import timedelta
from itertools import pairwise
from typing import Final

from corosyncctl.logs.formats import Line
from corosyncctl.logs.remarks import BOOTED, LAST_LINE
from corosyncctl.logs.times import JITTER, ring_sequence

_LATE_LINE: Final = timedelta(seconds=10)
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


def side_by_side(lines: Sequence[Line]) -> list[list[Line]]:
    """Split a paste without host names where another daemon's account of the same minutes begins."""
    steps = [place for place in range(1, len(lines)) if lines[place - 1].entry.time - lines[place].entry.time > JITTER]
    chunks = [lines[begin:end] for begin, end in pairwise((0, *steps, len(lines)))]
    excerpts = [list(chunks[0])]
    for earlier, later in pairwise(chunks):
        if _is_another_host(earlier, later):
            excerpts.append([])
        excerpts[-1] += later
    return excerpts


def _is_another_host(earlier: Sequence[Line], later: Sequence[Line]) -> bool:
    if later[0].entry.event == BOOTED:  # A host may boot with a wrong clock.
        return False
    if later[-1].entry.time < earlier[0].entry.time:  # An older file ends before the newer one begins.
        return False
    before, after = ({line.entry.pid for line in lines} - {0} for lines in (earlier, later))
    if before and after:  # A step of the clock keeps the daemon's pid.
        return before.isdisjoint(after)
    if earlier[-1].entry.event == BOOTED and earlier[0].entry.event == LAST_LINE:  # Nobody logs while the host is down.
        return later[0].entry.time >= earlier[0].entry.time and not later[0].entry.text.startswith("Corosync Cluster")
    # A host's last lines cannot lie long before others of the same boot.
    return later[0].entry.event == LAST_LINE and earlier[-1].entry.time - later[0].entry.time > _LATE_LINE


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
