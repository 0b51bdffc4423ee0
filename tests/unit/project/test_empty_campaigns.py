"""A campaign fails if its cases left one of its checks with nothing to judge."""

from dataclasses import replace

import pytest

from corosyncsim.plan.faults import draw
from corosyncsim.record.mechanisms import Mechanism
from corosyncsim.run import execute
from devtools.campaigns.diagnosis.scoring import shortfall
from devtools.simulator import __main__ as simulator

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


@pytest.mark.parametrize(("seeds", "held", "status"), [("1-50", True, 0), ("1-50", False, 1), ("7", False, 0)])
def test_quarantine(monkeypatch, seeds, held, status):
    report, history = execute(draw(1, (2, 2), 0.0))
    report = replace(report, mechanisms=frozenset([Mechanism.QUARANTINE] * held))
    monkeypatch.setattr(simulator, "execute_sampled", lambda *_, **__: (report, history))
    assert simulator.main(["run", "--plans", "quarantine", "--seeds", seeds]) == status
