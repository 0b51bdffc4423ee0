"""Runs the trials for every side, ring configuration and repeat."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence

from bench import conditions
from bench.figures import COMPILED, Samples, Window
from bench.programs import Programs
from bench.trial import Measured, Plan, cluster, measure
from corosynclab.node import PACKAGES

_USED = {frozenset({True}): "yes", frozenset({False}): "no", frozenset({True, False}): "at times"}


def run(programs: Programs, plan: Plan, say: Callable[[str], None]) -> tuple[Samples, dict[str, str]]:
    """Return the samples and the conditions under which they were taken. Raises BenchError, LabError.

    The order of the sides is reversed on each repeat, so that drift in the machine's speed affects them equally.
    """
    facts = conditions.of_machine()
    samples: Samples = {}
    realtime: dict[str, frozenset[bool]] = dict.fromkeys(plan.sides, frozenset())
    for repeat in range(plan.repeats):
        sides = plan.sides[::-1] if repeat % 2 else plan.sides
        for window in plan.windows:
            for group in [sides] if plan.together else [(side,) for side in sides]:
                say(f"repeat {repeat + 1} of {plan.repeats}, {window.title}: {' and '.join(group)}")
                for side, measured in _trial(group, window, programs, plan):
                    realtime[side] |= measured.realtime
                    for name, value in measured.figures.items():
                        samples.setdefault((window.name, side, name), []).append(value)
    facts["load average after"] = conditions.load_average()
    facts["real-time priority used"] = ", ".join(f"{side} {_USED[seen]}" for side, seen in realtime.items())
    facts["system.sched_rr"] = plan.sched_rr
    facts["loads"] = f"{plan.load_seconds:g} s each, {plan.round_trips} round trips, {plan.idle_seconds:g} s idle"
    facts["repeats"] = f"{plan.repeats}" + (", all clusters up at once" if plan.together and len(plan.sides) > 1 else "")
    return samples, facts


def _trial(sides: Sequence[str], window: Window, programs: Programs, plan: Plan) -> list[tuple[str, Measured]]:
    """Start a cluster for each side, then measure them one at a time."""
    with contextlib.ExitStack() as stack:
        rings = [
            stack.enter_context(cluster(side, window, plan.sched_rr, plan.compiled if side == COMPILED else PACKAGES))
            for side in sides
        ]
        for ring in rings:
            ring.wait_formed()
        return [(ring.side, measure(ring, programs, plan)) for ring in rings]
