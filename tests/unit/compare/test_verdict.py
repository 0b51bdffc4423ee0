"""The comparison's verdicts and its scenario generator."""

from itertools import pairwise

import pytest

from devtools.campaigns.compare import generator, ordeals
from devtools.campaigns.compare.campaign import Result
from devtools.campaigns.compare.metrics import Metric
from devtools.campaigns.compare.scenario import Cluster, Load, Network, Quorum, Ring, Scenario, Timers
from devtools.campaigns.compare.verdict import TOLERANCES, Difference, Run, differences, findings, is_decided, is_doubtful
from devtools.campaigns.plan import Fault, Kind
from devtools.lab.shaping import Cable

EVEN = dict.fromkeys(Metric, 10.0)


def run(metric=Metric.STALL, value=10.0, ring=Ring.COROSYNCD):
    return Run(dict.fromkeys(Ring, EVEN) | {ring: EVEN | {metric: value}})


@pytest.mark.parametrize("ring", [Ring.COROSYNCD, Ring.MIXED])
@pytest.mark.parametrize(("metric", "better", "tolerated", "worse"), [(Metric.STALL, 0, 13, 13.1), (Metric.THROUGHPUT, 99, 5, 4)])
def test_only_a_figure_beyond_the_tolerance_is_a_difference(ring, metric, better, tolerated, worse):
    assert not differences(run(metric, better, ring))
    assert not differences(run(metric, tolerated, ring))
    assert differences(run(metric, worse, ring)) == {Difference(ring, metric)}


def test_the_default_timers_are_a_reference_for_evictions_alone():
    assert differences(run(Metric.EVICTIONS, 9, Ring.DEFAULTS)) == {Difference(Ring.COROSYNCD, Metric.EVICTIONS, Ring.DEFAULTS)}
    assert not differences(run(Metric.STALL, 0, Ring.DEFAULTS))


def test_engine_crash_must_exceed_both_references():
    for excusing in (Ring.UPSTREAM, Ring.SPARED):
        assert not differences(Run(run(value=20).figures | {excusing: EVEN | {Metric.STALL: 20}}))
    crash, cut = Fault(1, Kind.KILL_ENGINE, (1,), 9, "cpg"), Fault(1, Kind.SPLIT, (2,), 9)
    alone, both = (Scenario(1, Cluster((1, 1, 1), (1,)), Network(), Load(), faults) for faults in ((crash,), (crash, cut)))
    assert (Ring.SPARED in alone.rings(), Ring.SPARED in both.rings()) == (False, True)
    assert both.faults_on(Ring.SPARED) == [cut]
    assert both.faults_on(Ring.MIXED) == [Fault(1, Kind.KILL_NODE, (1,), 9), cut]
    assert both.faults_on(Ring.COROSYNCD) == [crash, cut]


def test_a_difference_fails_a_scenario_when_three_runs_show_it():
    worse = run(value=20)
    assert [is_decided([worse] * count) for count in range(4)] == [False, False, False, True]
    assert findings([worse] * 3) == ["stall (corosyncd against upstream)"]


@pytest.mark.parametrize("other", [run(), run(Metric.NO_QUORUM, 20), run(value=20, ring=Ring.MIXED)])
def test_a_difference_that_does_not_repeat_passes(other):
    for runs in ([run(value=20), other], [run(value=20), run(value=20), other]):
        assert is_decided(runs)
        assert not findings(runs)


def test_a_longer_time_with_two_quorums_fails():
    assert findings([run(Metric.TWO_QUORUMS, 12.2)] * 3) == ["two quorums (corosyncd against upstream)"]


@pytest.mark.parametrize(
    ("runs", "text"),
    [
        ([run(Metric.TWO_QUORUMS, 10.5)], "10.5 against 10 s; within the tolerance"),
        ([run(Metric.QUORUM_LOSSES, 11), run()], "11 against 10, 10 against 10 losses; not in every run"),
        ([Run(run(value=20).figures | {Ring.SPARED: EVEN | {Metric.STALL: 20}})], "20 against 10 s; Corosync does as badly"),
    ],
)
def test_an_excused_excess_is_printed_with_its_figures(runs, text):
    result = Result(generator.draw(1), runs)
    (excess,) = result.excused
    assert text in excess
    assert str(result).endswith(f"excused: {excess}\npassed")


def test_an_error_fails_at_once():
    runs = [Run(run(value=20).figures, ["damaged"])]
    assert is_decided(runs)
    assert findings(runs) == ["damaged"]


def test_a_pass_on_an_overloaded_host_is_doubtful():
    overloaded = Run(run().figures, lag=0.6)
    assert is_doubtful([run(value=20), overloaded])
    assert not is_doubtful([overloaded, run()])


def test_every_metric_has_a_tolerance_unless_it_only_excuses():
    assert set(Metric) - set(TOLERANCES) == {Metric.UNDUE_OVERLAP, Metric.OLD_QUORUM}


def test_no_tolerance_changes_unnoticed():
    assert {metric: (each.absolute, each.percent) for metric, each in TOLERANCES.items()} == {
        "two quorums": (1, 10),
        "no quorum": (2, 10),
        "quorum losses": (0, 0),
        "stall": (1.5, 15),
        "blocked call": (1, 10),
        "recovery": (3, 25),
        "evictions": (0, 0),
        "bystanders": (0, 0),
        "throughput": (2, 30),
    }


@pytest.mark.parametrize(
    ("timers", "mbit", "outages", "expected"),
    [
        (Timers.FAST, 100, [(1, 2.5)], True),
        (Timers.FAST, 100, [(1, 2), (1, 9)], True),
        (Timers.FAST, 100, [(1, 2.6)], False),
        (Timers.FAST, 100, [(1, 2), (4, 2)], False),
        (Timers.FAST, 100, [(1, 9)], False),
        (Timers.FAST, 20, [(1, 2)], False),
        (Timers.DEFAULT, 100, [(1, 2)], False),
        (Timers.STANDARD, 20, [(1, 7), (20, 7)], True),
        (Timers.STANDARD, 100, [(1, 9)], False),
    ],
)
def test_the_default_timers_run_where_the_manual_promises_no_eviction(timers, mbit, outages, expected):
    faults = tuple(Fault(at, Kind.UNPLUG, (1,), seconds) for at, seconds in outages)
    scenario = Scenario(1, Cluster((1, 1, 1), (1,), timers=timers), Network(Cable(mbit)), Load(), faults)
    assert (Ring.DEFAULTS in scenario.rings()) == expected


def test_two_hundred_seeds_cover_every_dimension():
    scenarios = list(map(generator.draw, range(1, 201)))
    assert scenarios[6] == generator.draw(7)
    assert {len(each.cluster.nodes) for each in scenarios} == set(range(2, 8))
    assert {each.cluster.quorum for each in scenarios} == set(Quorum)
    assert len({(each.cluster.links, each.cluster.timers) for each in scenarios}) == 8
    assert {fault.kind for each in scenarios for fault in each.faults} == {*generator.KINDS, Kind.STARVE_NODE, Kind.PAUSE_DEVICE}
    for name in Cable.__slots__:
        assert len({getattr(each.network.cable, name) for each in scenarios}) >= 3, name


def test_sixty_seeds_cover_the_ordeals_and_a_sample_without_overrides():
    scenarios = list(map(generator.draw, range(1, 61)))
    assert len(ordeals.ORDEALS) * generator.ORDEAL_EVERY <= len(scenarios)
    assert {each.cluster.timers for each in scenarios} == set(Timers)
    assert {fault.kind for each in scenarios for fault in each.faults} >= {Kind.STARVE_NODE, Kind.PAUSE_DEVICE}
    assert [each.seed for each in scenarios if not each.overrides] == [23, 46]


@pytest.mark.extensive
def test_every_drawn_scenario_can_run_on_every_ring():
    for scenario in map(generator.at_random, range(3000)):
        assert set() < set(scenario.cluster.upstream) < set(scenario.cluster.nodes)
        struck = [fault.nodes for fault in scenario.faults if fault.kind not in generator.REPEATABLE | generator.FLAPPING]
        assert len(struck) == len(set(struck)) or scenario.seed in generator.SICK_SEEDS
        assert not any(fault.kind is Kind.KILL_ENGINE for fault in scenario.faults_on(Ring.UPSTREAM))
        assert scenario.load.window or not scenario.load.senders


@pytest.mark.extensive
def test_sick_node_scenarios_cover_every_sickness_and_strike_only_nodes_that_are_up():
    scenarios = list(map(generator.draw, generator.SICK_SEEDS))
    assert {each.faults[0].kind for each in scenarios[:40]} == set(generator.SICKNESSES)
    assert {len({fault.nodes for fault in each.faults}) for each in scenarios[:40]} == {1, 2}
    for scenario in scenarios:
        (sick,) = scenario.faults[0].nodes
        own = [fault for fault in scenario.faults if fault.nodes == (sick,)]
        assert all(earlier.at + earlier.seconds + 1 < later.at for earlier, later in pairwise(own))
        if own[0].kind is Kind.BLACKHOLE:
            assert scenario.load.size > own[0].detail
            assert scenario.load.seconds >= own[0].at + own[0].seconds


@pytest.mark.parametrize("wrong", [{"mbit": 0}, {"queue_packets": 0}, {"jitter_ms": 1}, {"loss_percent": 101}])
def test_an_impossible_cable_is_refused(wrong):
    with pytest.raises(ValueError, match=r"must|needs"):
        Cable(**wrong)
