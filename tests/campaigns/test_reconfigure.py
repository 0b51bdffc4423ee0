"""Reloads have the same results as on Corosync, and every numeric setting works at its bounds."""

import pytest

from devtools.campaigns.reconfigure import bounds, differential, edits


@pytest.mark.campaign(seeds=1)
def test_random_reloads(seed):
    differential.run(seed, steps=2 * len(edits.EDITS))


@pytest.mark.campaign(seeds=4, cases=list(bounds.NUMERIC))
def test_bounds(case):
    for values in bounds.extremes(case):
        print(values)
        bounds.check(values)
