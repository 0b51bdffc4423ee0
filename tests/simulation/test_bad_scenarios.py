"""A mistake in a scenario is an input error, and never a violation of a property."""

import pytest

from devtools.simulator.scenarios.scenario import BadScenario
from devtools.simulator.scenarios.scenario_runner import perform


def test_bad_scenario_is_refused():
    with pytest.raises(BadScenario, match="times must be"):
        perform("cluster\nform\nsend 1 a times=0\nrun 1s\ncheck")
