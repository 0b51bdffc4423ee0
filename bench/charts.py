"""Draws the benchmarks' results. matplotlib comes with the extra ``bench``."""

import math
import statistics
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import matplotlib
from matplotlib.figure import Figure

SIDES: Final = ("corosyncd", "Corosync")
COLOURS: Final = ("#2166ac", "#b35806", "#767676")
"""For the sides, and then for Corosync with corosyncd's settings."""
WIDTH_INCHES: Final = 10
COLUMNS: Final = 3

Curves = Mapping[Any, Sequence[Sequence[float]]]
"""The samples of each side, by the position on the x axis: a number, or a label."""


def spread(samples: Sequence[Sequence[float]]) -> tuple[list[float], list[list[float]]]:
    """Return the medians, and their distances to the lowest and the highest samples, as error bars need them."""
    medians = [statistics.median(each) for each in samples]
    return medians, [[abs(end(each) - median) for each, median in zip(samples, medians, strict=True)] for end in (min, max)]


def curves(title: str, x_label: str, panels: Mapping[str, Curves]) -> Figure:
    """Return a chart in which lines join the medians, and bars span the runs. The panels share one scale."""
    rows = math.ceil(len(panels) / COLUMNS)
    figure = Figure((WIDTH_INCHES, 0.5 + 3 * rows), layout="constrained")
    figure.suptitle(title)
    for place, (label, points) in enumerate(panels.items(), 1):
        axes = figure.add_subplot(rows, COLUMNS, place, sharey=figure.axes[0] if figure.axes else None)
        for side, name in enumerate(SIDES):
            medians, ranges = spread([each[side] for each in points.values()])
            axes.errorbar(list(points), medians, ranges, color=COLOURS[side], marker=".", label=name)
        axes.set_title(label, fontsize="medium")
        axes.set(xlabel=x_label, xticks=list(points))
        axes.grid(axis="y", color="#ddd")
    for axes in figure.axes:
        axes.set_ylim(bottom=0)
    figure.axes[0].legend()
    return figure


def save(figure: Figure, path: Path) -> None:
    """Write a chart in the format that the suffix names. In SVG, text stays text."""
    with matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": "corosyncd"}):
        figure.savefig(path)
