"""Clusters in which some nodes have a wrong node list. The nodes that agree continue, and the others are reported."""

from __future__ import annotations

from dataclasses import replace

import pytest

from corosyncsim.checkers import node_lists
from corosyncsim.plan.faults import draw
from corosyncsim.record.history import Delivered
from corosyncsim.run import execute
from devtools.simulator.plans.node_lists import with_mistakes
from tests.support.series import series

pytestmark = pytest.mark.extensive

NODES = (3, 7)
SECONDS = 4.0
SEEDS = 20
BLOCK = 2
REGRESSIONS = (82, 136, 279, 150)
"""Two nodes with the same mistake in a ring with those that they contradict; a refusal that made the others suspect each
other; a node that kept apart from a ring that it agreed with; a node that only one member removed."""


def violations(seed: int) -> list[str]:
    plan = with_mistakes(draw(seed, NODES, SECONDS))
    report, history = execute(plan)
    assert history.node_lists
    assert 2 * len(history.node_lists.agreeing) > len({*plan.node_ids, *(mistake.host for mistake in plan.mistakes)})
    return [f"seed {seed}: {violation}" for violation in report.violations]


@pytest.mark.parametrize("first", series(range(1, SEEDS + 1, BLOCK), 0, in_ci=4))
def test_nodes_that_agree_go_on_beside_those_with_wrong_node_lists(first: int) -> None:
    assert [violation for seed in range(first, first + BLOCK) for violation in violations(seed)] == []


@pytest.mark.parametrize("seed", REGRESSIONS)
def test_a_seed_that_has_found_a_fault_stays_clean(seed: int) -> None:
    assert violations(seed) == []


@pytest.mark.pure
def test_a_ring_that_compares_nothing_with_its_node_list_is_found_out(monkeypatch: pytest.MonkeyPatch) -> None:
    """As upstream: a node with a wrong id stops the others."""
    monkeypatch.setattr("corosyncd.totem.ring.Ring.set_nodes", lambda *_: None)
    assert any("property 24 (node lists)" in violation for seed in range(42, 45) for violation in violations(seed))


@pytest.mark.parametrize("seed", series([150, 36, 294, 303, 327, 409], 0, in_ci=2))
def test_a_majority_of_three_delivers_while_a_removal_lasts(seed: int) -> None:
    """A generated reload is usually undone within the permitted gap."""
    plan = with_mistakes(draw(seed, NODES, SECONDS))
    [reload] = plan.faults
    report, history = execute(replace(plan, faults=(replace(reload, duration=2 * SECONDS),), duration=3 * SECONDS))
    assert history.node_lists
    assert (len(plan.node_ids), len(history.node_lists.removed), report.violations) == (3, 1, ())


@pytest.mark.parametrize("own_messages", [False, True], ids=["stalled", "three rings of one"])
def test_some_majority_of_three_must_deliver_when_one_removes_another(own_messages: bool) -> None:
    _, history = execute(with_mistakes(draw(150, NODES, SECONDS)))
    lists = history.node_lists
    assert lists
    assert len(lists.agreeing - lists.removed) == 1
    stalls_at = lists.until - 1.6 * lists.longest_allowed
    for process, events in history.events.items():
        events[:] = [
            event
            for event in events
            if not isinstance(event, Delivered)
            or event.time < stalls_at
            or (own_messages and event.originator == process.node_id)
        ]
    assert [violation.number for violation in node_lists.check(history)] == [24]
