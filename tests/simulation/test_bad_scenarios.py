"""A mistake in a scenario is an input error, and never a violation of a property."""

import pytest

from devtools.simulator.scenarios.scenario import BadScenario
from devtools.simulator.scenarios.scenario_runner import perform


@pytest.mark.parametrize(
    ("cluster", "commands", "message"),
    [
        ("", "load pause=0s", "pause must be"),
        ("", "load burst=0", "burst must be"),
        ("", "load burst=4000000000", "burst must be"),
        ("", "load answers=2", "shares"),
        ("", "load large=0.5 largest=1", "largest must be"),
        ("", "load large=0.5 largest=4000000000", "largest must be"),
        ("", "send 1 a times=1000000000", "times must be"),
        ("", "send 1 a times=0", "times must be"),
        pytest.param("", "send 1 a size=1000000 times=1000", "cannot queue", marks=pytest.mark.extensive),
        ("", "clock-jump 1", "length of the jump"),
        ("", "firewall-rejects 1 2 3", "two different nodes"),
        ("", "size-limit 1 1 bytes=500", "listed twice"),
        ("nodes=1,40 barrier=no", "send 40 a", "id below 32"),
        ("nodes=1,40 barrier=no", "load", "id below 32"),
        ("services=yes pause=0.000001ms", "load", "pause must be"),
        ("services=yes", "program 1 a\njoin a " + "x" * 200, "group"),
    ],
)
def test_bad_scenario_is_refused(cluster, commands, message):
    with pytest.raises(BadScenario, match=message):
        perform(f"cluster {cluster}\nform\n{commands}\nrun 1s\ncheck")
