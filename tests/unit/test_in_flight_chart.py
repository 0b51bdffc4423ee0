"""The chart of bench.in_flight stays legible on slow and fast hosts."""

import re

import pytest

from bench.in_flight_chart import draw


@pytest.mark.parametrize("fastest", [3.0, 99.9, 100.0, 321.2, 2000.0])
def test_the_axis_has_few_labels_and_covers_the_rates(fastest):
    chart = "".join(draw({"layout": {"1": (1.0, 2.0), "any": (fastest, 1.0)}}))
    labels = [int(each) for each in re.findall(r'text-anchor="end"[^>]*>(\d+)<', chart)]
    assert len(labels) <= 11
    assert labels[0] == 0
    assert labels[-1] > fastest
