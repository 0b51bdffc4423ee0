"""Scenarios that compare corosyncd with the baseline of ``devtools.simulator.search``.

Such a scenario is one block: a ``cluster`` with ``services=yes``, its faults, and ``compare``. The ring forms first, and the
faults' times count from then::

    cluster nodes=1,2,3 token=3650ms links=1 services=yes
    @2s loss 3 percent=40
    compare for=40s size=500 period=1s

``compare`` repairs all faults after ``for``. Meanwhile each node sends ``size`` bytes every ``period``. Its output is
``no harm``, or a line for each confirmed harm with the medians of its runs.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import inf
from typing import Final

from devtools.simulator.scenarios.scenario import (
    KIND_OF_VERB,
    BadScenario,
    Command,
    cluster_of,
    duration,
    fault_command,
    fault_of,
    plan_of,
    seconds,
)
from devtools.simulator.search.probed import Probes
from devtools.simulator.search.verdict import SAMPLE, Comparison
from devtools.simulator.search.worlds import World

COMPARE: Final = "compare"
NO_HARM: Final = "no harm"
LARGEST_PROBE: Final = 1_000_000
SHORTEST_PERIOD: Final = 0.01


def world_of(commands: Sequence[Command]) -> World:
    """Parse a block that ends with ``compare``. Raises BadScenario."""
    first, *steps, last = commands if len(commands) > 1 else (commands[0], commands[0])
    if first.verb != "cluster" or last.verb != COMPARE or any(step.verb not in KIND_OF_VERB for step in steps):
        raise BadScenario(f"{COMPARE} must end a block that has only a cluster command and faults")
    plan, defect = plan_of(first)
    if plan.services is None or defect or (plan.knet and plan.knet.encrypted):
        raise BadScenario(f"{first}: {COMPARE} needs a cluster with services=yes, and without a defect or encryption")
    if last.words or last.at:
        raise BadScenario(f"{last}: {COMPARE} takes no nodes and no start time; for= sets its length")
    last.allow(("for", "size", "period"))
    usual, length = Probes(), last.option("for", seconds, 0.0)
    probes = Probes(last.option("size", int, usual.size), last.option("period", seconds, usual.period))
    if not (0 < length < inf and 0 < probes.size <= LARGEST_PROBE and SHORTEST_PERIOD <= probes.period <= length):
        raise BadScenario(f"{last}: expected for= with a time, size=1 to {LARGEST_PROBE}, and a period from 10ms to that time")
    schedule = tuple(fault_of(step, step.at or 0.0, plan) for step in steps)
    if late := next((step for step in steps if not 0 <= (step.at or 0.0) < length), None):
        raise BadScenario(f"{late}: expected a time before the end of the comparison, at {duration(length)}")
    return World(replace(plan, faults=schedule, duration=length), probes)


def commands_of(world: World) -> list[Command]:
    """Return the block that ``world_of`` parses."""
    plan, probes = world
    options = {"for": duration(plan.duration), "size": str(probes.size), "period": duration(probes.period)}
    return [cluster_of(plan), *(fault_command(fault, plan.conditions) for fault in plan.faults), Command(COMPARE, (), options)]


def compare(comparison: Comparison) -> list[str]:
    """Return the output of ``compare``. It screens more runs than the search, so that it rarely misses a harm."""
    return list(comparison.verdict(screening=SAMPLE).harms.values()) or [NO_HARM]
