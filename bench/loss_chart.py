"""Draws the longest stall against the loss, in SVG: ``python -m bench.loss_chart LABEL=CSV LABEL=CSV``.

Each file is the output of ``bench.loss_curve``. The worst run at each rate is drawn.
"""

from __future__ import annotations

import argparse
import csv
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from bench.chart import BETTER, WORSE, text

WIDTH, HEIGHT = 720, 360
LEFT, RIGHT, TOP, BOTTOM = 50, 700, 40, 310
GRID_SECONDS: Final = 20


def read(path: Path) -> dict[int, float]:
    """Return the longest stall at each percentage of loss."""
    rows = csv.DictReader(path.read_text().splitlines())
    return dict(sorted((int(row["percent"]), float(row["longest_stall"])) for row in rows))


def draw(curves: Mapping[str, Mapping[int, float]]) -> Iterator[str]:
    """Yield the elements of a chart of two curves, the newer first."""
    highest = GRID_SECONDS * (1 + int(max(max(curve.values()) for curve in curves.values()) // GRID_SECONDS))

    def place(percent: int, seconds: float) -> tuple[int, int]:
        return LEFT + (RIGHT - LEFT) * percent // 100, round(BOTTOM - (BOTTOM - TOP) * seconds / highest)

    yield f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" font-family="sans-serif" font-size="13">'
    yield f'<rect width="{WIDTH}" height="{HEIGHT}" fill="white"/>'
    yield text(12, 22, "start", "Longest stall of the healthy nodes, s")
    yield text((LEFT + RIGHT) // 2, HEIGHT - 10, "middle", "Packets lost at one node, %")
    for seconds in range(0, highest + 1, GRID_SECONDS):
        _, y = place(0, seconds)
        yield f'<path d="M{LEFT} {y}H{RIGHT}" stroke="#ddd"/>' + text(LEFT - 8, y + 4, "end", str(seconds))
    for percent in range(0, 101, 10):
        yield text(place(percent, 0)[0], BOTTOM + 20, "middle", str(percent))
    for index, ((label, curve), colour) in enumerate(zip(curves.items(), (BETTER, WORSE), strict=True)):
        points = " ".join("{},{}".format(*place(*point)) for point in curve.items())
        yield f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2.5"/>'
        yield text(RIGHT - 140 * index, 22, "end", f"— {label}", colour)
    yield "</svg>"


def main() -> None:
    """Print the chart."""
    parser = argparse.ArgumentParser(prog="bench.loss_chart", description=__doc__)
    parser.add_argument("curves", nargs=2, metavar="LABEL=CSV")
    named = [each.partition("=") for each in parser.parse_args().curves]
    try:
        print(*draw({label: read(Path(path)) for label, _, path in named}), sep="\n")
    except (OSError, KeyError, ValueError) as error:
        parser.error(f"expected two labelled outputs of bench.loss_curve: {error}")


if __name__ == "__main__":
    main()
