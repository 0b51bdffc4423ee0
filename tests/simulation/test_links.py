"""Clusters on knet with two links: they keep every property, and the loss of one link changes no configuration."""

from __future__ import annotations

import pytest

from corosyncd.config.ring_parameters import DEFAULTS
from corosyncsim.checkers import link_loss
from corosyncsim.injection.link_faults import SETTLED, draw_with_links
from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Plan
from corosyncsim.plan.options import KnetOptions
from corosyncsim.run import execute
from devtools.simulator.defects.links import installer
from tests.simulation.failover_scenarios import LIGHT, found
from tests.support.series import series

pytestmark = pytest.mark.extensive

NODES = (1, 2, 3)
STRUCK = 2
SEEDS = 30
BLOCK = 5
SECONDS = 4.0
LOST = 8.0
"""Seconds: more than the token timeout and the search for a new ring."""


def one_link_lost() -> Plan:
    """The struck node loses the link that all prefer."""
    token = DEFAULTS["token"] + DEFAULTS["token_coefficient"]
    timeouts = {"token": token, "token_coefficient": 1, "consensus": int(1.2 * token)}
    events = (Fault(SETTLED, faults.PARTITION, LOST, (STRUCK,), link=0),)
    conditions = Conditions(delay=0.001)
    return Plan(
        1, NODES, timeouts, conditions, LIGHT, barrier=True, faults=events, duration=SETTLED + LOST, knet=KnetOptions(links=2)
    )


def test_the_loss_of_one_link_changes_no_configuration() -> None:
    report, history = execute(one_link_lost())
    assert report.violations == ()
    assert {change.link for change in history.links if not change.up} == {0}, "the link was really lost"
    assert history.reliable_links == 2


@pytest.mark.pure
@pytest.mark.parametrize("defect", ["keep stale fragments"])
def test_random_runs_find_fragments_that_outlive_a_sequence_cycle(defect: str) -> None:
    plans = (draw_with_links(seed, (3, 4), 12.0, "site", (1, 1), encrypted=False) for seed in range(90, 150))
    plan = next(plan for plan in plans if 1 in found(execute(plan, prepare=installer(defect, plan.node_ids[1]))[0]))
    assert execute(plan)[0].violations == ()


@pytest.mark.pure
@pytest.mark.parametrize("defect", ["send on a link that is silent"])
def test_a_defect_of_the_links_is_shown_to_its_checker(defect: str) -> None:
    report, _ = execute(one_link_lost(), prepare=installer(defect, STRUCK))
    assert found(report) == {link_loss.PROPERTY.number}


@pytest.mark.parametrize("encrypted", [False, True])
@pytest.mark.parametrize("first", series(range(1, SEEDS + 1, BLOCK), 0, in_ci=2))
def test_no_seed_with_two_links_violates_a_property(first: int, encrypted: bool) -> None:
    violations = []
    for seed in range(first, first + BLOCK):
        report, _ = execute(draw_with_links(seed, (3, 3), SECONDS, "site", (2, 2), encrypted=encrypted))
        violations += [f"seed {seed}: {violation}" for violation in report.violations]
        assert report.deliveries
    assert violations == []
