"""The arithmetic of the outage benchmark, and its figures in the manual."""

import pytest

from bench.pacemaker import results
from bench.pacemaker.client import Request
from bench.pacemaker.results import seconds_without_service
from bench.pacemaker.scenarios import PUBLISHED, select
from bench.programs import BenchError
from tests.support.checkout import ROOT


def requests(*outages, until=200):
    times = (number / 4 for number in range(4 * until))
    return [Request(due, not any(start <= due < end for start, end in outages)) for due in times]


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


def test_manual_shows_its_rows_from_at_least_three_runs_of_each_daemon():
    runs = results.read(ROOT / "docs/images/outages.jsonl")
    assert results.missing(runs, select(PUBLISHED), 3) == []
    assert {each.scenario for each in runs} == set(select(PUBLISHED))
    assert "\n".join(results.table(runs)) in (ROOT / "docs/reference/performance.md").read_text()
