"""A campaign fails if its cases left one of its checks with nothing to judge."""

from dataclasses import replace

import pytest

from corosyncsim.plan.faults import draw
from corosyncsim.record.mechanisms import Mechanism
from corosyncsim.run import execute
from devtools.simulator import __main__ as simulator
from tests.campaigns.changes import __main__ as changes
from tests.campaigns.diagnosis import __main__ as diagnosis


@pytest.mark.parametrize(("outcome", "reason"), [("done", None), ("rerun", None), ("refused", "no command succeeded")])
def test_changes(outcome, reason):
    assert changes.summarise({"seed-1": {"commands": [["node add", "refused"], ["link add", outcome]]}}) == reason


@pytest.mark.parametrize(
    ("count", "details", "reason"),
    [
        (20, {}, None),
        (20, {"nameable": False}, "no incident had an observable cause"),
        (20, {"followed": []}, "no remedy was followed"),
        (20, {"unsteady": True}, "no incident became steady"),
        (20, {"nameable": False, "replay": "--count 0 --healthy 1"}, None),
        (1, {"nameable": False}, None),
    ],
)
def test_diagnosis(count, details, reason):
    record = {"replay": "--seed 1", "nameable": True, "followed": ["start"]} | details
    assert diagnosis.summarise({f"seed-{seed}": record for seed in range(count)}) == reason


@pytest.mark.parametrize(("seeds", "held", "status"), [("1-50", True, 0), ("1-50", False, 1), ("7", False, 0)])
def test_quarantine(monkeypatch, seeds, held, status):
    report, history = execute(draw(1, (2, 2), 0.0))
    report = replace(report, mechanisms=frozenset([Mechanism.QUARANTINE] * held))
    monkeypatch.setattr(simulator, "execute_sampled", lambda *_, **__: (report, history))
    assert simulator.main(["run", "--plans", "quarantine", "--seeds", seeds]) == status
