"""Draws the message rate against the number in flight, in SVG, with one panel for each layout."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from bench.chart import BETTER, WORSE, text

Curves = Mapping[str, Sequence[float]]
"""The rates of corosyncd and Corosync, in thousands per second, by the number in flight."""

PANEL, GAP, HEIGHT = 220, 45, 330
TOP, BOTTOM = 65, 280
GRID_STEP, GRID_LINES = 10, 10
"""The grid's spacing is the smallest multiple of the step that needs at most this many lines above zero."""
SIDES: Final = (("corosyncd", BETTER), ("Corosync", WORSE))


def draw(panels: Mapping[str, Curves]) -> Iterator[str]:
    """Yield the chart's elements."""
    width = GAP // 2 + len(panels) * (PANEL + GAP)
    fastest = int(max(max(rates) for curves in panels.values() for rates in curves.values()))
    spacing = GRID_STEP * (1 + fastest // (GRID_STEP * GRID_LINES))
    grid = range(0, fastest + spacing + 1, spacing)
    yield f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {HEIGHT}" font-family="sans-serif" font-size="13">'
    yield f'<rect width="{width}" height="{HEIGHT}" fill="white"/>'
    yield text(12, 22, "start", "Thousands of 64-byte messages per second")
    yield text(width // 2, HEIGHT - 8, "middle", "Messages in flight")
    for index, (name, colour) in enumerate(SIDES):
        yield text(width - 230 + 115 * index, 22, "start", f"— {name}", colour)
    for index, (title, curves) in enumerate(panels.items()):
        yield from _panel(GAP + index * (PANEL + GAP), title, curves, grid)
    yield "</svg>\n"


def _panel(left: int, title: str, curves: Curves, grid: range) -> Iterator[str]:
    def level(rate: float) -> int:
        return round(BOTTOM - (BOTTOM - TOP) * rate / grid[-1])

    columns = {label: left + PANEL * index // (len(curves) - 1) for index, label in enumerate(curves)}
    yield text(left + PANEL // 2, TOP - 12, "middle", title)
    for rate in grid:
        yield f'<path d="M{left} {level(rate)}h{PANEL}" stroke="#ddd"/>' + text(left - 6, level(rate) + 4, "end", str(rate))
    for label, x in columns.items():
        yield text(x, BOTTOM + 18, "middle", label)
    for side, (_, colour) in enumerate(SIDES):
        points = " ".join(f"{x},{level(curves[label][side])}" for label, x in columns.items())
        yield f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2.5"/>'
