"""The arithmetic of the outage benchmark, its table and its chart."""

import pytest
from matplotlib.colors import to_hex

from bench.charts import COLOURS, curves
from bench.pacemaker import chart, results
from bench.pacemaker.client import Request, read_log
from bench.pacemaker.results import Run, seconds_without_service
from bench.pacemaker.scenarios import FAULTS, PUBLISHED, SCENARIOS, select
from bench.programs import BenchError
from tests.support.checkout import ROOT


def requests(*outages, until=200):
    times = (number / 4 for number in range(4 * until))
    return [Request(due, not any(start <= due < end for start, end in outages)) for due in times]


def run(daemon, outage, *, scenario="loss-40", struck=None, healthy=0, pauses=0):
    return Run(scenario, daemon, outage, struck, healthy, pauses, 1.0)


@pytest.mark.parametrize("struck", [50, 49.9])
@pytest.mark.parametrize(
    ("outages", "seconds"),
    [([], 0), ([(50, 61)], 11), ([(55, 56), (70, 70.25)], 1.25), ([(0, 50), (140, 200)], 0), ([(0, 200)], 90)],
)
def test_outage_is_the_unanswered_share_of_the_window(outages, seconds, struck):
    assert seconds_without_service(requests(*outages), struck) == seconds


def test_client_that_stopped_early_is_not_a_short_outage():
    with pytest.raises(BenchError, match=r"expected 360 requests .* got 200"):
        seconds_without_service(requests(until=100), 50)


def test_half_written_request_is_ignored(tmp_path):
    (tmp_path / "log").write_text("1.0 True 16\n1.25 False 3\n1.5 Tr")
    assert read_log(tmp_path / "log") == [(1.0, True, 16), (1.25, False, 3)]


def test_download_counts_partial_replies_within_the_window():
    assert results.megabytes_downloaded([Request(due, False, 500_000) for due in range(200)], 50) == 45


def test_port_is_down_for_the_stated_times():
    flapping, outage = FAULTS["flapping"].is_unplugged, FAULTS["outage"].is_unplugged
    assert [flapping(seconds) for seconds in (0, 4.7, 4.9, 5.9, 6.1, 89)] == [True, True, False, False, True, False]
    assert [outage(seconds) for seconds in (0, 5.9, 6.1, 12.1)] == [True, True, False, False]


def test_results_survive_their_file(tmp_path):
    runs = [run("corosyncd", 1.25, struck=10.5), run("Corosync", 90, healthy=1, pauses=2)]
    for each in runs:
        results.append(tmp_path / "results", each)
    assert results.read(tmp_path / "results") == runs


@pytest.mark.parametrize("content", ["outage\n", '{"scenario": "crash"}\n', "[]\n"])
def test_other_file_is_rejected(content, tmp_path):
    (tmp_path / "results").write_text(content)
    with pytest.raises(BenchError, match="expected the results"):
        results.read(tmp_path / "results")


def test_only_valid_runs_count_towards_the_repeats():
    done = [run("corosyncd", 1), run("Corosync", 1, pauses=1), run("corosyncd", 1, scenario="crash")]
    assert [daemon for _, daemon in results.missing(done, ["loss-40"], 2)] == ["Corosync", "corosyncd", "Corosync"]


def test_corosync_also_runs_with_our_settings_where_they_differ():
    wanted = results.missing([], ["loss-40", "device-node1-loss-40"], 1)
    assert [daemon for _, daemon in wanted] == ["corosyncd", "Corosync", "corosyncd", "Corosync", "Corosync-alike"]
    group = SCENARIOS["device-node1-loss-40"].group
    assert [group.options_of(daemon).recommended for daemon in group.daemons] == [True, False, True]
    assert results.missing([], ["loss-40"], 1, ["Corosync"]) == [("loss-40", "Corosync")]


def test_rows_are_selected_by_pattern():
    assert select(["device-*-lost-host", "crash"]) == ["crash", "device-node1-lost-host", "device-node2-lost-host"]
    with pytest.raises(BenchError, match="no row matches 'fire'"):
        select(["crash", "fire"])


def test_manual_shows_its_rows_from_at_least_three_runs_of_each_daemon():
    runs = results.read(ROOT / "docs/images/outages.jsonl")
    assert results.missing(runs, select(PUBLISHED), 3) == []
    assert {each.scenario for each in runs} == set(select(PUBLISHED))
    assert "\n".join(results.table(runs)) in (ROOT / "docs/reference/performance.md").read_text()


def test_cut_is_measured_on_two_nodes_with_the_service_on_each():
    groups = {name: SCENARIOS[name].group for name in select(["*cut"])}
    assert {name: (group.members, group.options.victim) for name, group in groups.items()} == {
        "device-node1-cut": ((1, 2), 1),
        "device-node2-cut": ((1, 2), 2),
        "priority-cut": ((1, 2), 2),
    }


def test_table_has_the_median_the_range_and_the_fences_of_valid_runs():
    ours = [run("corosyncd", outage, struck=0.0) for outage in (9, 20, 10)]
    theirs = [run("Corosync", 30, struck=12, healthy=1), run("Corosync", 40), run("Corosync", 90, healthy=2, pauses=1)]
    *_, line = results.table([*ours, *theirs])
    assert line == "| 40 % loss | 3, 2 | 10.0 (9.0–20.0) | 35.0 (30.0–40.0) | | faulty | faulty in 1, **healthy** in 1 | |"


@pytest.mark.extensive
def test_bars_are_the_medians_in_each_daemons_colour():
    (axes,) = chart.draw([*(run("corosyncd", outage) for outage in (9, 20, 10)), run("Corosync", 30, healthy=1)]).axes
    assert [(to_hex(bar.get_facecolor()), bar.get_width()) for bar in axes.patches] == [(COLOURS[0], 10), (COLOURS[1], 30)]
    assert [label.get_text() for label in axes.texts] == ["10.0 (9.0–20.0)", "30.0 †"]


@pytest.mark.extensive
def test_curves_join_the_medians_and_one_scale_fits_the_highest_sample():
    panels = {"slow": {"1": [[1, 2, 9], [4]], "any": [[5], [6]]}, "fast": {"1": [[1], [1]], "any": [[10, 20, 700], [1]]}}
    slow, fast = curves("title", "x", panels).axes
    assert [list(each.lines[0].get_ydata()) for each in slow.containers] == [[2, 5], [4, 6]]
    assert slow.get_ylim() == fast.get_ylim() == (0, pytest.approx(700, rel=0.1))


def test_chart_needs_both_daemons():
    with pytest.raises(BenchError, match="both daemons"):
        chart.draw([run("corosyncd", 1)])
