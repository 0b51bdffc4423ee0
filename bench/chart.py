"""Draws a run's ratios to Corosync as a bar chart in SVG."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from html import escape
from typing import Final

from bench.figures import Row

WIDTH, LINE, TOP = 930, 24, 56
LABELS_END, EQUAL_AT = 430, 670
DOUBLING: Final = 65
"""Pixels per factor of two. The scale is logarithmic, so that twice as fast and twice as slow look alike."""
BETTER, WORSE, TIE = "#2166ac", "#b35806", "#888"


def draw(rows: Iterable[Row], title: str) -> str:
    """Return a chart of the rows that have a ratio, the best first."""
    bars = sorted(((row.advantage, row.figure.label, row.is_tie) for row in rows if row.advantage), reverse=True)
    height = TOP + LINE * len(bars) + 12
    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="13">',
        f"<title>{escape(title)}</title>",
        f'<rect width="{WIDTH}" height="{height}" fill="white"/>',
        text(12, 20, "start", title),
        text(12, TOP - 10, "start", "Grey: the ranges of the runs overlap", TIE),
        text(EQUAL_AT - 8, TOP - 10, "end", "Corosync is better", WORSE),
        text(EQUAL_AT + 8, TOP - 10, "start", "corosyncd is better", BETTER),
        *(element for index, bar in enumerate(bars) for element in _bar(TOP + LINE * index, *bar)),
        f'<path d="M{EQUAL_AT} {TOP - 22}V{height - 10}" stroke="#222"/>',
        "</svg>\n",
    ]
    return "\n".join(elements)


def _bar(top: int, advantage: float, label: str, is_tie: bool) -> Iterator[str]:
    factor = max(advantage, 1 / advantage)
    length = round(min(math.log2(factor), 3) * DOUBLING)
    yield text(LABELS_END, top + 14, "end", label)
    if advantage >= 1:
        yield f'<rect x="{EQUAL_AT}" y="{top + 2}" width="{length}" height="16" fill="{TIE if is_tie else BETTER}"/>'
        yield text(EQUAL_AT + length + 6, top + 14, "start", f"{factor:.1f} ×")
    else:
        yield f'<rect x="{EQUAL_AT - length}" y="{top + 2}" width="{length}" height="16" fill="{TIE if is_tie else WORSE}"/>'
        yield text(EQUAL_AT - length - 6, top + 14, "end", f"{factor:.1f} ×")


def text(x: int, y: int, anchor: str, text: str, colour: str = "#222") -> str:
    """Return a text element."""
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}" fill="{colour}">{escape(text)}</text>'
