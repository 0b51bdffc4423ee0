"""After an excess of two quorums or evictions, the scenario is repeated and the rates decide."""

from itertools import cycle

import pytest

from devtools.campaigns.compare.campaign import decide
from devtools.campaigns.compare.generator import draw
from devtools.campaigns.compare.metrics import Metric
from devtools.campaigns.compare.rates import Rates
from devtools.campaigns.compare.ring import Outcome
from devtools.campaigns.compare.scenario import Ring


@pytest.mark.parametrize(("rates", "chance"), [(Rates(3, 1, 4), 17 / 70), (Rates(4, 0, 4), 1 / 70), (Rates(0, 0, 4), 1)])
def test_the_chance_matches_fishers_tea_experiment(rates, chance):
    assert rates.chance == pytest.approx(chance)


@pytest.mark.parametrize("metric", [Metric.TWO_QUORUMS, Metric.EVICTIONS, Metric.BYSTANDERS])
@pytest.mark.parametrize(
    ("ours", "theirs", "runs", "fails"),
    [
        pytest.param([4], [4], 1, False, id="no excess"),
        pytest.param([4], [0], 5, True, id="always"),
        pytest.param([4, 0], [0], 10, True, id="every other run"),
        pytest.param([4, 0, 0, 0, 0], [0], 5, False, id="once"),
        pytest.param([4, 0], [0, 4], 6, False, id="as often as Corosync"),
        pytest.param([37], [4, 4, 16], 5, True, id="worse than Corosync's worst"),
        pytest.param([16], [4, 4, 16], 8, True, id="always Corosync's worst"),
    ],
)
def test_the_rates_decide(tmp_path, metric, ours, theirs, runs, fails):
    values = {Ring.MIXED: cycle(ours), Ring.UPSTREAM: cycle(theirs), Ring.COROSYNCD: cycle([0])}

    def rings(_scenario, logs, names):
        logs.mkdir()
        return {name: Outcome(dict.fromkeys(Metric, 0) | {metric: next(values[name])}, [], 0) for name in names}

    result = decide(draw(14), rings, tmp_path)
    assert result.findings == [f"{metric} (mixed against upstream)"] * fails
    assert [len(run.figures) for run in result.runs] == [3] + [2] * (runs - 1)
