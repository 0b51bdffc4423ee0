"""Every checker catches its injected defect in a short scenario, and reports nothing without it.

``tests/data/defect_seeds.json`` has the first seed, out of two hundred, that exposes each defect. Set ``REWRITE=1`` in the
environment to repeat the search.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from corosyncsim.checkers import ABOVE_THE_RING, PROPERTIES, link_loss, node_lists
from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Load, Plan
from corosyncsim.run import execute
from devtools.replication.defects import DEFECTS as REPLICATION_DEFECTS
from devtools.simulator.defects.mutations import NAMES
from devtools.simulator.defects.ring import DEFECTS, Defect
from tests.simulation.failover_scenarios import LIGHT, SHORT_TIMEOUTS, found, suspecting
from tests.support.series import series

NODES = (1, 2, 3)
STRUCK = 2
SEEDS_LIMIT = 200
RECORD = Path(__file__).parent.parent / "data" / "defect_seeds.json"
RECORDED: dict[str, int] = json.loads(RECORD.read_text("utf-8"))


def scenario(seed: int) -> Plan:
    """Three seconds in which the struck node restarts and another crashes, on a network that loses some datagrams."""
    events = (
        Fault(0.8, faults.CRASH, 0.5, (STRUCK,)),
        Fault(2.0, faults.CRASH, 0.5, (3,)),
        Fault(2.6, faults.PARTITION, 0.3, (STRUCK,)),
    )
    load = Load(pause=0.02, burst=6, large=0.02, largest=20_000, answers=0.05)
    return Plan(seed, NODES, SHORT_TIMEOUTS, Conditions(delay=0.001, loss=0.02), load, barrier=True, faults=events, duration=3.0)


def links(seed: int) -> Plan:
    """Forty seconds in which nodes 1 and 3 do not reach each other, and the struck node reaches both."""
    events = (Fault(1.0, faults.NOT_TRANSITIVE, 40.0, (1, 3)),)
    return Plan(seed, NODES, SHORT_TIMEOUTS, Conditions(delay=0.001), LIGHT, barrier=True, faults=events, duration=41.0)


def stopped(seed: int) -> Plan:
    """The struck node is stopped until long after the others have continued without it."""
    return replace(links(seed), faults=(Fault(1.0, faults.PAUSE, 3.0, (STRUCK,)),), duration=5.0)


def safe_messages(seed: int) -> Plan:
    """The struck node is cut off again and again while all messages ask for safe delivery."""
    plan = scenario(seed)
    cuts = tuple(Fault(start, faults.PARTITION, 0.5, (STRUCK,)) for start in (0.6, 1.5, 2.4))
    return replace(
        plan, faults=cuts, conditions=Conditions(delay=0.001, loss=0.1), load=replace(plan.load, pause=0.005, burst=1, safe=1.0)
    )


def silent_members(seed: int) -> Plan:
    """The struck node is cut off during a pause, with a token in its socket. Later it gathers just after node 3 is cut off."""
    events = (
        Fault(1.0, faults.PAUSE, 0.3, (STRUCK,)),
        Fault(1.1, faults.ISOLATE, 1.5, (STRUCK,)),
        Fault(4.0, faults.ISOLATE, 1.0, (3,)),
        Fault(4.01, faults.GATHER, 0.0, (STRUCK,)),
    )
    return replace(links(seed), faults=events, duration=5.0)


SCENARIOS = {12: safe_messages, 22: links, 23: suspecting, 26: stopped, 29: silent_members}
"""Of the properties that the common scenario has no occasion for."""


def shows(defect: Defect, seed: int) -> bool:
    report, _ = execute(SCENARIOS.get(defect.number, scenario)(seed), adapt=defect.adapt(STRUCK))
    assert 0 not in found(report)
    return defect.number in found(report)


def first_seed(defect: Defect) -> int:
    return next(seed for seed in range(1, SEEDS_LIMIT + 1) if shows(defect, seed))


@pytest.mark.extensive
@pytest.mark.parametrize("seed", sorted(set(RECORDED.values())))
def test_the_scenario_without_a_defect_has_no_violation(seed: int) -> None:
    report, _ = execute(scenario(seed))
    assert report.violations == ()
    assert report.messages > 300
    assert report.configurations > 10


@pytest.mark.extensive
@pytest.mark.parametrize("plan", SCENARIOS.values())
def test_a_scenario_of_a_property_of_its_own_is_clean_without_its_defect(plan: Callable[[int], Plan]) -> None:
    report, _ = execute(plan(1))
    assert report.violations == ()


@pytest.mark.pure
@pytest.mark.parametrize("defect", series(DEFECTS.values()), ids=lambda defect: defect.name)
def test_the_recorded_seed_of_a_defect_shows_it_to_its_checker(defect: Defect) -> None:
    if os.environ.get("REWRITE"):
        RECORDED[defect.name] = first_seed(defect)
        known = {name: RECORDED[name] for name in DEFECTS if name in RECORDED}
        RECORD.write_text(json.dumps(known, indent=2) + "\n", "utf-8")
    assert defect.name in RECORDED, "REWRITE=1 records the seed of a new defect"
    assert RECORDED[defect.name] <= SEEDS_LIMIT
    assert shows(defect, RECORDED[defect.name])


def test_every_property_has_a_defect() -> None:
    """``test_node_lists`` and ``test_links`` have those of the node lists, all true in the plans here, and of knet's links."""
    judged = PROPERTIES.keys() - {node_lists.PROPERTY.number, link_loss.PROPERTY.number, *ABOVE_THE_RING}
    assert {defect.number for defect in DEFECTS.values()} == judged


def test_every_recorded_defect_is_still_there() -> None:
    assert RECORDED.keys() == DEFECTS.keys()


@pytest.mark.extensive
def test_ci_runs_every_defect() -> None:
    """In these files, the test that catches a defect has the defect's name as its id."""
    files = [Path(__file__).with_name(f"test_{name}.py") for name in ("defects", "links", "replication", "services_defects")]
    selected = subprocess.check_output(
        [sys.executable, "-m", "pytest", "--collect-only", "-m", "not exhaustive", *files], text=True
    )
    assert [name for name in (*NAMES, *REPLICATION_DEFECTS) if f"[{name}]" not in selected] == []
