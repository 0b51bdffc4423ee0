"""Takes the figures of a row in turn, and prints them."""

from __future__ import annotations

import statistics
from collections.abc import Callable, Sequence


def medians(repeats: int, measures: Sequence[Callable[[], float]]) -> list[float]:
    """Alternate between the measures, so that a change of the host's load affects all alike."""
    runs = [[measure() for measure in measures] for _ in range(repeats)]
    return [statistics.median(each) for each in zip(*runs, strict=True)]


def print_head(peer: str) -> None:
    print(f"\n| | Sizes | corosyncd: small | large | {peer}: small | large |\n|---|---|--:|--:|--:|--:|", flush=True)


def print_row(label: str, sizes: Sequence[int], unit: str, figures: Sequence[float]) -> None:
    """``figures`` has ours at both sizes, and then the peer's if it has any."""
    cells = [f"{figure:,.{0 if figure >= 100 else 1 if figure >= 1 else 2}f}" for figure in figures] + [""] * (4 - len(figures))
    print(f"| {label} | {sizes[0]:,} and {sizes[1]:,} {unit} | {' | '.join(cells)} |", flush=True)
