"""Every checker of a property above the ring catches the defects made for it, by seeds that are written down here."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from corosyncsim.__main__ import main
from corosyncsim.checkers import ABOVE_THE_RING, PROPERTIES
from corosyncsim.injection.faults import Fault, Plan, draw
from corosyncsim.run import execute
from corosyncsim.services.defects import DEFECTS
from corosyncsim.services.service_faults import MACHINE_PAUSE, NAMES, STALL, with_services
from tests.support.series import series

SEEDS = {
    "hand messages over before the round is complete": 6,
    "keep the sync data of an aborted round": 4,
    "forget a leave": 5,
    "swap two messages of a group": 2,
    "claim quorum always": 1,
    "answer a request twice": 2,
    "never answer": 2,
    "miss a change of the map": 2,
    "apply half of a reload": 47,
    "form no new ring for a restarted engine": 2,
    "time out engines after its own pause": 1,
    "let the programs of another engine share its fate": 1,
    "answer without the executive": 2,
}
"""The first seed that shows each."""


def scenario(seed: int) -> Plan:
    """Three nodes and six seconds of faults."""
    return with_services(draw(seed, (3, 3), 6.0))


def standstill(seed: int) -> Plan:
    """A busy machine of three stands still for longer than its executive waits for an engine."""
    plan = scenario(seed)
    assert plan.services is not None
    busy = replace(plan.services, wake_delay=0.005, members=4, groups=1, pause=0.05)
    length = 3 * plan.timeouts["token"] / 1000 + 2.0
    # The stall ensures that deliveries are pending when the pause begins.
    stall = Fault(3.9, STALL, length + 0.2, plan.node_ids[1:2], NAMES.index("cpg"))
    return replace(
        plan, services=busy, faults=(stall, Fault(4.0, MACHINE_PAUSE, length, plan.node_ids[1:2])), duration=length + 5
    )


SCENARIOS = {"time out engines after its own pause": standstill}
"""Of the defects that the common scenario has no occasion for."""


def scenario_of(name: str) -> Callable[[int], Plan]:
    return SCENARIOS.get(name, scenario)


@pytest.mark.parametrize("name", series(SEEDS, 2))
def test_a_defect_is_caught_by_its_checker(name: str) -> None:
    defect, plan = DEFECTS[name], scenario_of(name)(SEEDS[name])
    report, _ = execute(plan, prepare=defect.spoil(plan.node_ids[1]))
    numbers = {violation.number for violation in report.violations}
    assert defect.number in numbers
    assert 0 not in numbers


@pytest.mark.parametrize("case", series({(scenario_of(name), seed): None for name, seed in SEEDS.items()}, 0))
def test_the_same_scenario_without_a_defect_has_no_violation(case: tuple[Callable[[int], Plan], int]) -> None:
    make, seed = case
    report, _ = execute(make(seed))
    assert report.violations == ()


def test_every_property_above_the_ring_has_a_defect() -> None:
    assert set(SEEDS) == set(DEFECTS)
    assert {defect.number for defect in DEFECTS.values()} == {number for number in PROPERTIES if number in ABOVE_THE_RING}


@pytest.mark.extensive
def test_the_command_spoils_a_node_above_the_ring(capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["run", "--seeds", "1", "--nodes", "3", "--minutes", "0.1", "--defect", "claim quorum always"]
    assert main(arguments) == 1
    assert "property 18 (quorum)" in capsys.readouterr().out
