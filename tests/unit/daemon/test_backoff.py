"""The rule by which repeated packets slow down."""

import pytest

from corosyncd.backoff import CALM, Episode, backoff


@pytest.mark.parametrize(("fruitless", "interval"), [(-1.0, 0.01), (0.04, 0.01), (0.4, 0.1), (60.0, 1.0)])
def test_interval_is_a_quarter_of_the_fruitless_time_within_its_limits(fruitless, interval):
    assert backoff(0.01, fruitless, 1.0) == pytest.approx(interval)


def test_reactions_to_lasting_trouble_grow_rare_and_resume_after_a_calm():
    episode = Episode()
    reactions = [second for second in range(40) if episode.reacts(5.0, second)]
    assert reactions == [0, 1, 2, 3, 4, 6, 8, 11, 15, 20, 25, 30, 35]
    assert [episode.reacts(5.0, 40 + CALM + step) for step in (0, 1)] == [True, True]
