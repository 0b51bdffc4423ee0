"""Properties 35 and 36: light loss evicts nobody, and a longer token evicts no node that a shorter one keeps.

The baseline evicts nodes under light loss, so a comparison with it cannot show that corosyncd has done so needlessly.
These goals hold whatever the baseline does.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Plan
from devtools.simulator.search.worlds import World

LIGHT_LOSS = Property(35, "light loss")
LONGER_TOKEN = Property(36, "longer token")
LIGHT_PERCENT: Final = 10
SHORTER: Final = 0.4
"""The factor by which the token and consensus timeouts are shortened for the comparison."""
SAMPLED_EVERY: Final = 4
"""One world in this many is compared with a shorter token, besides those with a recurring fault."""

Evictions = Sequence[tuple[float, int]]
"""The time and the node of each eviction."""


def check_light_loss(plan: Plan, evicted: Evictions) -> Iterator[Violation]:
    """Report the first eviction on knet, if the only faults are delay and random loss of up to 10 % in all."""
    losses = [fault for fault in plan.faults if fault.kind != faults.DELAY]
    at_random = all(fault.kind == faults.LOSS and not fault.seconds for fault in losses)
    percent = sum(fault.number for fault in losses) + 100 * plan.conditions.loss
    if evicted and plan.knet and at_random and percent <= LIGHT_PERCENT:
        time, node = evicted[0]
        yield LIGHT_LOSS.broken(node, time, f"it should stay a member, because at most {percent:g} % of its packets are lost")


def is_token_sample(world: World) -> bool:
    """Return whether to run the world with a shorter token too. Administrators raise the token against recurring faults."""
    return world.plan.seed % SAMPLED_EVERY == 0 or any(fault.every for fault in world.plan.faults)


def with_shorter_token(world: World) -> World:
    """Return the world with shorter timeouts. Its faults, and the time for which they last, are the same."""
    timeouts = world.plan.timeouts
    return world.with_plan(timeouts=timeouts | {name: round(SHORTER * timeouts[name]) for name in ("token", "consensus")})


def check_longer_token(evicted: Evictions, with_shorter: Evictions) -> Iterator[Violation]:
    """Report the first eviction, if the same run with a shorter token has none.

    The runs may well choose different victims, such as the two ends of a broken path, so only a run without any counts.
    """
    if evicted and not with_shorter:
        time, node = evicted[0]
        yield LONGER_TOKEN.broken(node, time, "it should stay a member, as it does with a shorter token")
