"""Simulated clusters satisfy every property, and the extensions do no harm beyond the known problems."""

import re

import pytest

from corosyncsim.record.mechanisms import Mechanism
from corosyncsim.run import execute
from devtools.simulator.__main__ import CAMPAIGN, PROGRAM, _parser, _plan
from devtools.simulator.plans.directed_plans import sick_nodes
from devtools.simulator.sampled_run import execute_sampled
from devtools.simulator.search.verdict import Comparison
from devtools.simulator.search.worlds import draw_world
from tests.support.checkout import ROOT

SEEDS_WITH_EVERY_MECHANISM = 150
SEEDS_WITH_A_HOLD = 50
WORLDS = range(1, 1001)
"""Those whose harms are listed. About one in fifty has a harm, so any other world would need a reader's judgement."""
KNOWN_HARMS = dict(re.findall(r"^world (\d+): (.*)", (ROOT / "tests/data/trades.txt").read_text(), re.MULTILINE))


def check_cluster(seed):
    report, _ = execute(_plan(_parser().parse_args(["run", *CAMPAIGN]), seed))
    assert not report.violations, f"{report.violations[0]}\nTo shrink it: {PROGRAM} run --seeds {seed} {' '.join(CAMPAIGN)}"
    return report.mechanisms


def check_quarantine(seed):
    report, _ = execute_sampled(sick_nodes(seed))
    assert not report.violations, f"{report.violations[0]}\nTo trace it: {PROGRAM} replay {seed} --plans quarantine"
    return report.mechanisms


@pytest.mark.campaign
def test_the_plans_exercise_every_mechanism():
    """The seeds are fixed, because a release's own sample can miss a rare mechanism by chance."""
    missed = set(Mechanism)
    for seed in range(1, SEEDS_WITH_EVERY_MECHANISM + 1):
        if missed:
            missed -= check_cluster(seed)
    assert not missed


@pytest.mark.campaign(seeds=50)
def test_cluster(seed):
    check_cluster(seed)


@pytest.mark.campaign
def test_the_plans_quarantine_a_node():
    assert any(Mechanism.QUARANTINE in check_quarantine(seed) for seed in range(1, SEEDS_WITH_A_HOLD + 1))


@pytest.mark.campaign(seeds=10)
def test_quarantine(seed):
    check_quarantine(seed)


@pytest.mark.campaign(seeds=40, cases=WORLDS)
def test_search_confirms_only_the_listed_harm(case):
    harms = Comparison(draw_world(case)).verdict().harms
    assert "; ".join(harms.values()) == KNOWN_HARMS.get(str(case), "")
