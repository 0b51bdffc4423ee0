"""Draws a node's costs against the size of its ring, in SVG, with one panel for each figure."""

from __future__ import annotations

import math
import statistics
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from bench.chart import text
from bench.in_flight_chart import SIDES

Curves = Mapping[int, Sequence[Sequence[float]]]
"""The samples of corosyncd and Corosync, by the number of nodes."""

COLUMNS: Final = 3
WIDTH, HEIGHT = 225, 170
"""Of a panel's plot."""
LEFT, TOP, GAP_ACROSS, GAP_DOWN = 50, 70, 65, 80
GRID_LINES: Final = 5
OFFSET: Final = 2
"""Pixels by which the sides are drawn apart, so that equal values show both."""


def draw(title: str, panels: Mapping[str, Curves]) -> Iterator[str]:
    """Yield the chart's elements. Lines join the medians, and bars span the runs."""
    width = LEFT + COLUMNS * (WIDTH + GAP_ACROSS) - GAP_ACROSS // 2
    height = TOP + math.ceil(len(panels) / COLUMNS) * (HEIGHT + GAP_DOWN) - GAP_DOWN // 3
    yield f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="13">'
    yield f'<rect width="{width}" height="{height}" fill="white"/>'
    yield text(12, 22, "start", title)
    for index, (name, colour) in enumerate(SIDES):
        yield text(width - 230 + 115 * index, 22, "start", f"— {name}", colour)
    for index, (label, curves) in enumerate(panels.items()):
        row, column = divmod(index, COLUMNS)
        yield from _panel(LEFT + column * (WIDTH + GAP_ACROSS), TOP + row * (HEIGHT + GAP_DOWN), label, curves)
    yield "</svg>\n"


def _grid_step(highest: float) -> int:
    return next(step for power in range(9) for digit in (1, 2, 5) if (step := digit * int(10**power)) * GRID_LINES >= highest)


def _panel(left: int, top: int, label: str, curves: Curves) -> Iterator[str]:
    highest = max(1.0, *(max(samples) for sides in curves.values() for samples in sides))
    step, bottom = _grid_step(highest), top + HEIGHT
    ceiling = step * math.ceil(highest / step)

    def level(value: float) -> int:
        return round(bottom - HEIGHT * value / ceiling)

    columns = {size: left + WIDTH * size // max(curves) for size in sorted(curves)}
    yield text(left + WIDTH // 2, top - 14, "middle", label)
    yield text(left + WIDTH // 2, bottom + 36, "middle", "Nodes", "#666")
    for value in range(0, ceiling + 1, step):
        yield f'<path d="M{left} {level(value)}h{WIDTH}" stroke="#ddd"/>' + text(left - 6, level(value) + 4, "end", f"{value:,}")
    for size, x in columns.items():
        yield text(x, bottom + 18, "middle", str(size))
    for side, (_, colour) in enumerate(SIDES):
        points = []
        for size, column in columns.items():
            samples, x = curves[size][side], column + OFFSET * (2 * side - 1)
            y = level(statistics.median(samples))
            points.append(f"{x},{y}")
            yield f'<path d="M{x} {level(min(samples))}V{level(max(samples))}" stroke="{colour}"/>'
            yield f'<circle cx="{x}" cy="{y}" r="3" fill="{colour}"/>'
        yield f'<polyline points="{" ".join(points)}" fill="none" stroke="{colour}" stroke-width="2"/>'
