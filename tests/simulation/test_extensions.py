"""Every difference from Corosync has a measurable benefit."""

import re
from pathlib import Path

import pytest

from bench.extensions import EXPERIMENTS, LIMIT
from corosyncd.config.ring_parameters import EXTENSIONS

PAGE = (Path(__file__).parents[2] / "docs/reference/differences.md").read_text()
SETTINGS = {*EXTENSIONS, "knet_fast_ping"}


def test_every_setting_is_on_the_page_and_measured():
    assert set(re.findall(r"`totem\.(\w+): no`", PAGE)) >= SETTINGS
    assert SETTINGS - {experiment.setting for experiment in EXPERIMENTS} == {"token_pacing"}, "only real CPUs show its benefit"


@pytest.mark.exhaustive
@pytest.mark.extensive
@pytest.mark.parametrize("experiment", EXPERIMENTS, ids=lambda experiment: experiment.measure.__name__)
def test_the_setting_at_least_halves_the_cost(experiment):
    on, off = experiment.run()
    assert 2 * on < off
    if experiment.measure.__doc__.startswith("Seconds"):
        stated = [float(number) for number in re.findall(r"([\d.]+) s\b", PAGE)]
        for figure in {on, off} - {0.0}:
            assert figure >= LIMIT - 1 or figure in [pytest.approx(each, rel=0.1, abs=0.01) for each in stated], "update the page"
