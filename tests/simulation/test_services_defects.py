"""Every checker of a service-level property catches its injected defects, with the seeds listed here."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from corosyncsim.checkers import ABOVE_THE_RING, PROPERTIES
from corosyncsim.plan.faults import CRASH, DEVICE_CUT, MACHINE_PAUSE, NOT_TRANSITIVE, PARTITION, STALL, Fault, Plan, draw
from corosyncsim.run import execute
from corosyncsim.services.service_faults import NAMES, with_services
from devtools.simulator.__main__ import main
from devtools.simulator.defects.services import DEFECTS
from tests.simulation import quorum_scenarios
from tests.simulation.failover_scenarios import found
from tests.simulation.quorum_scenarios import outage
from tests.support.series import series

SEEDS = {
    "hand messages over before the round is complete": 7,
    "keep the sync data of an aborted round": 17,
    "forget a leave": 5,
    "swap two messages of a group": 2,
    "claim quorum always": 1,
    "answer a request twice": 2,
    "never answer": 2,
    "miss a change of the map": 3,
    "apply half of a reload": 47,
    "form no new ring for a restarted engine": 2,
    "time out engines after its own pause": 1,
    "let the programs of another engine share its fate": 1,
    "answer without the executive": 3,
    "exclude a silent member early": 1,
    "give up a lost ring late": 1,
    "count a device that withholds its vote": 1,
    "withhold replies while the ring re-forms": 1,
    "merge before reporting a loss of quorum": 22,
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


def early_gather(seed: int) -> Plan:
    """One node is cut off, and another crashes before the token is lost."""
    return quorum_scenarios.plan(5, outage(PARTITION, 5, length=4.0), outage(CRASH, 4, after=0.05), seed=seed)


def isolation(seed: int) -> Plan:
    """The partition comes too soon after the start to count as clean."""
    return quorum_scenarios.plan(3, outage(PARTITION, 2, after=-3.0, length=10.0), seed=seed, pollers=True)


def isolation_from_the_device(seed: int) -> Plan:
    """ffsplit and lms differ in whether two quorums are a violation; the missing vote is one under both."""
    events = outage(PARTITION, 2, length=15.0), outage(DEVICE_CUT, 2, length=15.0)
    return quorum_scenarios.plan(2, *events, seed=seed, device="lms", device_timeout=1.25)


def broken_path(seed: int) -> Plan:
    """Node 1 hears the evicted node's round, and starts a merge before its engines have replied."""
    return quorum_scenarios.plan(3, outage(NOT_TRANSITIVE, 2, 3, length=5.0), seed=seed, wake_delay=0.0005)


SCENARIOS = {
    "time out engines after its own pause": standstill,
    "exclude a silent member early": early_gather,
    "give up a lost ring late": isolation,
    "count a device that withholds its vote": isolation_from_the_device,
    "withhold replies while the ring re-forms": isolation,
    "merge before reporting a loss of quorum": broken_path,
}
"""Of the defects that the common scenario has no occasion for."""


def scenario_of(name: str) -> Callable[[int], Plan]:
    return SCENARIOS.get(name, scenario)


@pytest.mark.pure
@pytest.mark.parametrize("name", series(SEEDS, 0))
def test_a_defect_is_caught_by_its_checker(name: str) -> None:
    defect, plan = DEFECTS[name], scenario_of(name)(SEEDS[name])
    report, _ = execute(plan, prepare=defect.installer(plan.node_ids[1]))
    numbers = found(report)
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
    arguments = ["run", "--seeds", "2", "--nodes", "3", "--minutes", "0.1", "--defect", "claim quorum always"]
    assert main([*arguments, "--no-shrink"]) == 1
    assert "property 18 (quorum)" in capsys.readouterr().out
