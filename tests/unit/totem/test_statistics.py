"""The ring's statistics that are derived from times."""

from corosyncd.totem.statistics import Statistics


def test_the_time_since_the_last_token_counts_only_from_the_first_one():
    statistics = Statistics()
    statistics.refresh(5.0)
    assert statistics.time_since_token_last_received == 0
    statistics.token_received(0, 5.0)
    statistics.refresh(7.0)
    assert statistics.time_since_token_last_received == 2000
