"""Under the same faults, corosyncd and mixed rings do no worse than Corosync."""

from functools import partial

import pytest

from devtools.campaigns.compare import generator, single_faults, verdict
from devtools.campaigns.compare.build import Build
from devtools.campaigns.compare.campaign import decide, play_rings

SINGLE_FAULTS = {scenario.name: scenario for scenario in single_faults.scenarios()}
IN_EVERY_RELEASE = (
    # These have caught faults in corosyncd.
    *("broken-path.three.2", "broken-path.three.2.fenced", "blackhole-out.three.1", "blackhole-out.three.3", "overload.three.3"),
    # These are the ordinary failovers.
    *("crash.three.2", "split.device.2.fenced"),
)


@pytest.fixture(scope="session")
def compiled_build(compiled, tmp_path_factory):
    return Build.prepare(compiled, tmp_path_factory.mktemp("programs"))


def compare(scenario, build, logs):
    result = decide(scenario, partial(play_rings, build), logs)
    print(result)
    assert result.findings == []
    if verdict.is_doubtful(result.runs, result.controls):
        pytest.skip("it passed on an overloaded host, which can hide a difference")


@pytest.mark.campaign(seeds=4, alone=lambda seed: generator.draw(seed).needs_host)
def test_scenario(seed, build, logs):
    compare(generator.draw(seed), build, logs)


@pytest.mark.campaign(seeds=1, cases=generator.SICK_SEEDS, alone=lambda case: generator.draw(case).needs_host)
def test_sick_node(case, build, logs):
    compare(generator.draw(case), build, logs)


@pytest.mark.campaign(seeds=4, cases=list(SINGLE_FAULTS), alone=lambda case: SINGLE_FAULTS[case].needs_host)
def test_single_fault(case, compiled_build, logs):
    compare(SINGLE_FAULTS[case], compiled_build, logs)


@pytest.mark.campaign
@pytest.mark.parametrize("name", IN_EVERY_RELEASE)
def test_chosen_fault(name, compiled_build, logs):
    compare(SINGLE_FAULTS[name], compiled_build, logs)
