"""A campaign fails if its cases left one of its checks with nothing to judge."""

import pytest

from devtools.campaigns.diagnosis.scoring import shortfall

NAMED = {"name": "seed-1", "is_incident": True, "nameable": True, "missed": False, "followed": True, "steady": True}


@pytest.mark.parametrize(
    ("results", "reason"),
    [
        ([NAMED] * 18 + [NAMED | {"missed": True}] * 2, None),
        ([NAMED] * 8 + [NAMED | {"missed": True}], "explain --ssh missed 1 of 9 observable causes: seed-1"),
        ([NAMED | {"nameable": False}] * 20, "no incident had an observable cause"),
        ([NAMED | {"followed": False}] * 20, "no remedy was followed"),
        ([NAMED | {"steady": False}] * 20, "no incident became steady"),
        ([NAMED | {"nameable": False, "is_incident": False}] * 20, None),
        ([NAMED | {"nameable": False}], None),
    ],
)
def test_diagnosis(results, reason):
    assert shortfall(results) == reason
