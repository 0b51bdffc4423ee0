"""Formats a run's results as a Markdown table or as JSON."""

from __future__ import annotations

import statistics
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from typing import Any

from bench.figures import Row
from corosyncctl.tool import aligned


def show(rows: Sequence[Row], conditions: Mapping[str, str]) -> None:
    """Print the table and the conditions on standard output."""
    sides = list(rows[0].values)
    lines = [["", *sides, "advantage"]]
    for window, group in groupby(rows, key=lambda row: row.window):
        lines.append([f"**{window.title}**", *[""] * (len(sides) + 1)])
        lines += map(_cells, group)
    head, *body = aligned(lines, right=range(1, len(lines[0])))
    rule = ["-" * len(head[0]), *("-" * (len(cell) - 1) + ":" for cell in head[1:])]
    for line in (head, rule, *body):
        print(f"| {' | '.join(line)} |")
    print()
    for name, value in aligned(list(conditions.items())):
        print(f"{name}  {value}".rstrip())


def as_json(rows: Iterable[Row], conditions: Mapping[str, str], options: Mapping[str, Any]) -> dict[str, Any]:
    """Return all results, including the individual samples, ready for JSON encoding."""
    return {
        "conditions": dict(conditions),
        "options": dict(options),
        "rows": [
            {"name": row.figure.name, "label": row.figure.label, "window": row.window.name, "ratio": row.ratio, **row.values}
            for row in rows
        ],
    }


def _cells(row: Row) -> list[str]:
    values = [median_and_range(samples, row.figure.digits) for samples in row.values.values()]
    return [row.figure.label, *values, "" if row.advantage is None else f"{row.advantage:.2f}"]


def ratio_row(label: str, runs: Iterable[Sequence[float]], digits: int = 1) -> str:
    """Format a table row from pairs of samples, corosyncd's first, with the ratio of their medians."""
    ours, theirs = zip(*runs, strict=True)
    ratio = statistics.median(ours) / statistics.median(theirs)
    return f"| {label} | {median_and_range(ours, digits)} | {median_and_range(theirs, digits)} | {ratio:.2f} |"


def median_and_range(samples: Sequence[float], digits: int) -> str:
    """Format the median and, if there are several samples, their range."""
    median = f"{statistics.median(samples):,.{digits}f}"
    return median if len(samples) == 1 else f"{median} ({min(samples):,.{digits}f}–{max(samples):,.{digits}f})"
