"""Control runs: Corosync on the same faults, further apart, in scenarios where a fault races with a daemon's start."""

from dataclasses import replace

import pytest

from devtools.campaigns.compare.campaign import decide
from devtools.campaigns.compare.metrics import Metric
from devtools.campaigns.compare.ring import Outcome
from devtools.campaigns.compare.scenario import Cluster, Load, Network, Quorum, Ring, Scenario
from devtools.campaigns.compare.verdict import TOLERANCES, Control, Run, findings
from devtools.campaigns.plan import Fault, Kind

EVEN = dict.fromkeys(Metric, 10.0)
CRASH = Fault(1, Kind.KILL_NODE, (2,), 1)
RACE = Scenario(1, Cluster((1, 1, 1), (1,), quorum=Quorum.LMS), Network(), Load(), (CRASH, Fault(4, Kind.PAUSE_NODE, (1,), 20)))
WORSE = ["stall (corosyncd against upstream)"]


class Rings:
    """``figures`` maps the delay of the last fault to Corosync's and corosyncd's figure. Otherwise they are equal."""

    def __init__(self, scenario, metric, figures, errors):
        self._scenario, self._metric, self._figures, self._errors = scenario, metric, figures, errors

    def __call__(self, scenario, logs, _names):
        logs.mkdir()
        delay = scenario.faults[-1].at - self._scenario.faults[-1].at
        values = zip((Ring.UPSTREAM, Ring.COROSYNCD), self._figures.get(delay, (10, 10)), strict=True)
        errors = self._errors if delay else []
        return {
            ring: Outcome(None if value is None else EVEN | {self._metric: value}, errors * (ring is Ring.COROSYNCD), 0.0)
            for ring, value in values
        }


@pytest.fixture
def result(tmp_path):
    def play(figures, metric=Metric.STALL, scenario=RACE, errors=()):
        return decide(scenario, Rings(scenario, metric, {0: (10, 20)} | figures, list(errors)), tmp_path, TOLERANCES)

    return play


@pytest.mark.parametrize("metric", [Metric.STALL, Metric.NO_QUORUM])
def test_a_figure_that_corosync_reaches_with_other_spacing_passes_and_is_reported(result, metric):
    passed = result({2: (22, 22)}, metric)
    assert not passed.findings
    assert [control.spread for control in passed.controls] == [1, 2]
    assert passed.explained == [f"{metric} (corosyncd against upstream)"]
    assert "20 against 10 s; Corosync does as badly with the faults further apart" in str(passed)


def test_a_figure_that_corosync_never_reaches_fails(result):
    failed = result({})
    assert failed.findings == WORSE
    assert [control.spread for control in failed.controls] == [1, 2, 3]


def test_a_control_in_which_corosyncd_is_worse_again_explains_nothing(result):
    assert result({1: (25, 40)}).findings == WORSE


@pytest.mark.parametrize(("theirs", "expected"), [(19, WORSE), (19.2, [])])
def test_the_added_time_is_not_credited_to_corosync(result, theirs, expected):
    assert result({3: (theirs, theirs)}).findings == expected


def stalls(theirs, ours, others=None):
    return Run({Ring.UPSTREAM: EVEN | {Metric.STALL: theirs}, Ring.COROSYNCD: EVEN | {Metric.STALL: ours} | (others or {})})


@pytest.mark.parametrize(
    ("runs", "control"),
    [
        ([stalls(10, 20)] * 3, stalls(22, 22, {Metric.EVICTIONS: 11})),
        ([stalls(10, 13.1)] * 3, stalls(11.2, 14.3)),
        ([stalls(10, 40), stalls(10, 40), stalls(10, 15)], stalls(16, 16)),
        ([stalls(10, 20)] * 3, Run({**stalls(25, 40).figures, Ring.SPARED: EVEN | {Metric.STALL: 40}})),
    ],
    ids=["worse in another metric", "Corosync is as usual", "only the best run is matched", "only another reference matches"],
)
def test_unequal_control_excuses_nothing(runs, control):
    assert findings(runs, [Control(1, 1, control)]) == WORSE


def test_a_scenario_without_a_quorum_device_gets_no_control(result):
    failed = result({1: (30, 30)}, scenario=replace(RACE, cluster=Cluster((1, 1, 1), (1,))))
    assert (failed.findings, failed.controls) == (WORSE, [])


@pytest.mark.parametrize(
    "metric", [Metric.EVICTIONS, Metric.TWO_QUORUMS, Metric.QUORUM_LOSSES, Metric.BLOCKED_CALL, Metric.RECOVERY]
)
def test_other_metrics_get_no_control(result, metric):
    failed = result({1: (30, 30)}, metric)
    assert failed.findings == [f"{metric} (corosyncd against upstream)"]
    assert not failed.controls


@pytest.mark.parametrize("figures", [(None, 30), (30, None)])
def test_a_control_that_lacks_a_ring_explains_nothing(result, figures):
    assert result({1: figures}).findings == WORSE


def test_an_error_in_a_control_fails_the_scenario(result):
    assert result({1: (30, 30)}, errors=["damaged"]).findings == ["damaged"]


@pytest.mark.parametrize(
    "faults",
    [
        (CRASH,),
        (CRASH, Fault(7.1, Kind.PAUSE_NODE, (1,), 20)),
        (replace(CRASH, seconds=20), Fault(4, Kind.PAUSE_NODE, (1,), 20)),
        (replace(CRASH, kind=Kind.KILL_ENGINE), Fault(4, Kind.PAUSE_NODE, (1,), 20)),
        (replace(CRASH, kind=Kind.UNPLUG), Fault(4, Kind.PAUSE_NODE, (1,), 20)),
    ],
)
def test_a_scenario_without_a_fault_near_a_start_gets_no_control(result, faults):
    failed = result({1: (30, 30)}, scenario=replace(RACE, faults=faults))
    assert (failed.findings, failed.controls) == (WORSE, [])


def test_spreading_widens_every_gap_and_keeps_the_durations():
    scenario = replace(RACE, faults=(*RACE.faults, Fault(5, Kind.SPLIT, (3,), 9)))
    assert [(fault.at, fault.seconds) for fault in scenario.spread(2).faults] == [(1, 1), (6, 20), (9, 9)]
