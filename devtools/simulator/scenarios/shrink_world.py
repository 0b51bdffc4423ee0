"""Shrinks a world with a confirmed harm to a short scenario, and names the extensions that cause the harm."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from corosyncsim.plan.faults import BOTH, LOSS
from corosyncsim.plan.options import KnetOptions, Options
from devtools.simulator.plans.directed_plans import LAN
from devtools.simulator.scenarios.comparison import NO_HARM, commands_of, world_of
from devtools.simulator.scenarios.scenario import Block, text_of
from devtools.simulator.scenarios.shrink import Script
from devtools.simulator.search.probed import Probes
from devtools.simulator.search.verdict import SAMPLE, Comparison
from devtools.simulator.search.worlds import World

FEWEST_NODES: Final = 3
"""Fewer nodes need other quorum options, and so are another world."""

Simplification = Callable[[World], World]


def shrink_world(world: World, harm: str) -> str:
    """Return the text of a scenario with the simplest variation of the world that still has the harm."""
    steps = [world]
    for simplify in _simplifications(world):
        simpler = simplify(steps[-1])
        if simpler != steps[-1] and simpler.plan.faults and Comparison(simpler).shows(harm):
            steps.append(simpler)
    # A few runs can accept a world in which the harm is too rare to be confirmed. Then take a step back.
    while not (verdict := (comparison := Comparison(steps[-1])).verdict(SAMPLE)).harms.get(harm) and len(steps) > 1:
        steps.pop()
    about = f'# World {world.plan.seed}, shrunk for "{harm}": {comparison.cause(harm)}.'
    return text_of([Block([about, *map(str, commands_of(steps[-1]))], list(verdict.harms.values()) or [NO_HARM])])


def _simplifications(world: World) -> Iterator[Simplification]:
    """Yield the steps to try, those that save the most time first."""
    plan = world.plan
    yield lambda world: world._replace(probes=world.probes._replace(size=min(world.probes.size, Probes().size)))
    for fault in reversed(plan.faults):
        yield lambda world, gone=fault: world.with_plan(faults=tuple(each for each in world.plan.faults if each != gone))  # type: ignore[misc]
    yield lambda world: world.with_plan(conditions=LAN)
    for name in ("loss", "rate", "arp"):
        yield partial(_without_condition, name)
    yield lambda world: world.with_plan(services=Options()) if len(plan.node_ids) >= FEWEST_NODES else world
    for node in reversed(plan.node_ids):
        yield partial(_without, node)
    yield lambda world: world.with_plan(knet=world.plan.knet and KnetOptions(), faults=_details(world, link=None))
    yield lambda world: world.with_plan(faults=_details(world, direction=BOTH))
    yield lambda world: world.with_plan(
        faults=tuple(replace(each, seconds=0.0) if each.kind == LOSS else each for each in world.plan.faults)
    )


def _without_condition(name: str, world: World) -> World:
    return world.with_plan(conditions=replace(world.plan.conditions, **{name: getattr(LAN, name)}))


def _details(world: World, **changes: object) -> tuple[object, ...]:
    return tuple(replace(fault, **changes) for fault in world.plan.faults)  # type: ignore[arg-type]


def _without(node: int, world: World) -> World:
    plan = world.plan
    if len(plan.node_ids) <= FEWEST_NODES or (plan.services and plan.services.device):  # ffsplit needs an even number.
        return world
    _, *steps, last = commands_of(world)
    cluster, *steps, _ = Script(plan, None, tuple(steps), plan.duration).without(node).commands()
    return world_of([cluster, *steps, last])
