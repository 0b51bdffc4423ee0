"""Compares how often two rings have a bad result, for races that neither wins every time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import comb
from typing import Final, NamedTuple

LEAST_RUNS: Final = 5
MOST_RUNS: Final = 10
SIGNIFICANT: Final = 0.05
CONCLUSIVE: Final = 0.005
"""Stopping early needs stronger evidence, because every look at the rates is another chance of a false alarm."""


class Rates(NamedTuple):
    """The number of bad results that each ring had in ``runs`` runs."""

    ours: int
    theirs: int
    runs: int

    @property
    def chance(self) -> float:
        """The probability that one of two equal rings has at least this share of the bad results (Fisher's exact test)."""
        bad = self.ours + self.theirs
        ways = sum(comb(self.runs, ours) * comb(self.runs, bad - ours) for ours in range(self.ours, bad + 1))
        return ways / comb(2 * self.runs, bad)

    @property
    def is_worse(self) -> bool:
        return self.chance <= SIGNIFICANT

    @property
    def is_decided(self) -> bool:
        is_clear = self.chance <= CONCLUSIVE or self.ours <= max(1, self.theirs)
        return self.runs >= (LEAST_RUNS if is_clear else MOST_RUNS)

    def __str__(self) -> str:
        return f"in {self.ours} of {self.runs} runs against {self.theirs}"


def compare(ours: Sequence[float], theirs: Sequence[float], allowance: Callable[[float], float]) -> Rates:
    """Count the results above each of their figures, and return the rates that are least favourable to us.

    This finds both a ring that loses a race more often, and one that pays more for losing it.
    """
    candidates = (
        Rates(sum(each > level + allowance(level) for each in ours), sum(each > level for each in theirs), len(ours))
        for level in theirs
    )
    return min(candidates, key=lambda rates: rates.chance)
