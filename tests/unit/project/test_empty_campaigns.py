"""A campaign fails if its cases left one of its checks with nothing to judge."""

from types import SimpleNamespace

import pytest

from tests.changes import __main__ as changes
from tests.diagnosis import __main__ as diagnosis
from tests.simulation import sick_nodes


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


@pytest.mark.parametrize(("seeds", "held", "status"), [("1-125", True, 0), ("1-125", False, 1), ("7", False, 0)])
def test_quarantine(monkeypatch, seeds, held, status):
    monkeypatch.setattr(sick_nodes, "played", lambda _seed: SimpleNamespace(ever_held=held, broken={}))
    monkeypatch.setattr("sys.argv", ["sick_nodes", seeds])
    assert sick_nodes.main() == status
