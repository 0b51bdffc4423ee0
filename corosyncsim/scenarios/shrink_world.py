"""Shrinks a world with a confirmed harm to a short scenario, and names the extensions that cause the harm."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from corosyncsim.network import Conditions
from corosyncsim.plan.faults import BOTH, LOSS, Plan
from corosyncsim.plan.options import KnetOptions
from corosyncsim.scenarios.comparison import commands_of, compare, world_of
from corosyncsim.scenarios.scenario import Block, text_of
from corosyncsim.scenarios.shrink import Script, calmer
from corosyncsim.search.probed import Probes
from corosyncsim.search.verdict import Comparison
from corosyncsim.search.worlds import World

FEWEST_NODES: Final = 3
"""Fewer nodes need other quorum options, and so are another world."""

Simplification = Callable[[World], World]


def shrink_world(world: World, harm: str) -> str:
    """Return the text of a scenario with the simplest variation of the world that still has the harm."""
    for simplify in _simplifications(world):
        simpler = simplify(world)
        if simpler != world and simpler.plan.faults and Comparison(simpler).shows(harm):
            world = simpler
    comparison = Comparison(world)
    output, causes = compare(comparison), comparison.causes(harm)
    cure = f"turning off {' or '.join(causes)} cures it" if causes else "no setting cures it"
    about = f'# World {world.plan.seed}, shrunk for "{harm}": {cure}.'
    return text_of([Block([about, *map(str, commands_of(world))], output)])


def _simplifications(world: World) -> Iterator[Simplification]:
    """Yield the steps to try, those that save the most time first."""
    plan = world.plan
    for fault in reversed(plan.faults):
        yield lambda world, gone=fault: world.with_plan(faults=tuple(each for each in world.plan.faults if each != gone))  # type: ignore[misc]
    yield lambda world: world.with_plan(conditions=Conditions())
    for change in calmer(Script(plan, None, (), 0.0)):
        yield partial(_changed, change)
    for node in reversed(plan.node_ids):
        yield partial(_without, node)
    yield lambda world: world.with_plan(knet=world.plan.knet and KnetOptions(), faults=_details(world, link=None))
    yield lambda world: world.with_plan(faults=_details(world, direction=BOTH))
    yield lambda world: world.with_plan(
        faults=tuple(replace(each, seconds=0.0) if each.kind == LOSS else each for each in world.plan.faults)
    )
    yield lambda world: world._replace(probes=world.probes._replace(size=min(world.probes.size, Probes().size)))


def _changed(change: Callable[[Plan], Plan], world: World) -> World:
    return world._replace(plan=replace(change(world.plan), barrier=world.plan.barrier))


def _details(world: World, **changes: object) -> tuple[object, ...]:
    return tuple(replace(fault, **changes) for fault in world.plan.faults)  # type: ignore[arg-type]


def _without(node: int, world: World) -> World:
    plan = world.plan
    if len(plan.node_ids) <= FEWEST_NODES or (plan.services and plan.services.device):  # ffsplit needs an even number.
        return world
    _, *steps, last = commands_of(world)
    cluster, *steps, _ = Script(plan, None, tuple(steps), plan.duration).without(node).commands()
    return world_of([cluster, *steps, last])
