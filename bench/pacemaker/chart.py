"""Draws the results of ``bench.pacemaker.outages``: ``python -m bench.pacemaker.chart RESULTS CHART``."""

import argparse
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.patches import Patch

from bench import charts, command_line
from bench.pacemaker import results
from bench.pacemaker.results import WINDOW, Row, Run
from bench.programs import BenchError
from bench.report import median_and_range

BAR: Final = 0.28
"""A bar's height, as a fraction of its row's."""


def draw(runs: Sequence[Run]) -> Figure:
    """Return a chart with a bar for each daemon in each scenario. Raises BenchError if there is nothing to compare."""
    groups = results.grouped_rows(runs)
    if not any(sum(map(bool, row.runs)) > 1 for rows in groups.values() for row in rows):
        raise BenchError("expected a valid run of both daemons in at least one scenario")
    sizes = [len(rows) for rows in groups.values()]
    figure = Figure((charts.WIDTH_INCHES, 1.5 + 0.45 * (sum(sizes) + len(sizes))), layout="constrained")
    figure.suptitle(f"Seconds without service in the {WINDOW:.0f} s after a fault, as a client sees them")
    panels = figure.subplots(len(groups), sharex=True, squeeze=False, height_ratios=sizes)[:, 0]
    for axes, (group, rows) in zip(panels, groups.items(), strict=True):
        axes.set_title(group, loc="left", fontsize="medium", fontweight="bold")
        _draw_bars(axes, rows)
    panels[-1].set_xlabel("A bar is the median, and a line the range. † A healthy host was fenced in at least one run.")
    keys = [Patch(color=colour, label=name) for colour, name in zip(charts.COLOURS, results.TITLES, strict=True)]
    figure.legend(handles=keys, loc="outside lower center", ncols=len(keys))
    return figure


def _draw_bars(axes: Axes, rows: Sequence[Row]) -> None:
    for place, row in enumerate(rows):
        sides = [(runs, colour) for runs, colour in zip(row.runs, charts.COLOURS, strict=True) if runs]
        for number, (runs, colour) in enumerate(sides):
            outages = [run.outage for run in runs]
            medians, ranges = charts.spread([outages])
            bar = axes.barh(place + BAR * (number - (len(sides) - 1) / 2), medians, BAR, xerr=ranges, color=colour)
            label = median_and_range(outages, 1) + " †" * any(run.healthy_fenced for run in runs)
            axes.bar_label(bar, [label], padding=4, fontsize="small", color=colour)
    axes.set_yticks(range(len(rows)), [row.scenario.fault.label for row in rows])
    axes.set(xlim=(0, 1.2 * WINDOW), ylim=(len(rows) - 0.5, -0.5))  # The margin is for the labels.


def main() -> None:
    """Write the chart, and print the table."""
    parser = argparse.ArgumentParser(prog="bench.pacemaker.chart", description=__doc__)
    parser.add_argument("results", type=Path, help="the file that bench.pacemaker.outages --results wrote")
    parser.add_argument("chart", type=command_line.writable, help="the SVG or PNG file to write")
    options = parser.parse_args()
    runs = results.read(options.results)
    charts.save(draw(runs), options.chart)
    print(*results.table(runs), "", *results.download_table(runs), sep="\n")


if __name__ == "__main__":
    command_line.run_main("bench.pacemaker.chart", main)
