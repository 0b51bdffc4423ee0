"""``python -m devtools.simulator search``: judges many worlds, and shrinks one of each kind that has a confirmed harm."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from typing import Final

from devtools.simulator.parallel import TaskResult, parallel_map
from devtools.simulator.scenarios.comparison import commands_of
from devtools.simulator.scenarios.shrink_world import shrink_world
from devtools.simulator.search.verdict import HARMS, Comparison, Verdict
from devtools.simulator.search.worlds import draw_world

SHRUNK_LIMIT: Final = 12
"""Maximum number of worlds that one search shrinks. Each takes about a minute."""


def search(seeds: range, jobs: int, *, shrinks: bool) -> int:
    """Print each harm as it is confirmed, then the shrunk scenarios and a summary. Return the exit status."""
    judged: list[TaskResult[int, Verdict]] = []
    try:
        with closing(parallel_map(lambda seed: Comparison(draw_world(seed)).verdict(), seeds, jobs)) as outcomes:
            for outcome in outcomes:
                judged.append(outcome)
                _report(outcome)
    except KeyboardInterrupt:
        print(f"interrupted after {len(judged)} of {len(seeds)} worlds; resume with --seeds {seeds[len(judged)]}-{seeds[-1]}")
        raise
    harmful = {each.item: next(iter(each.result.harms)) for each in judged if each.result and each.result.harms}
    shrinking = 0.0
    for done in parallel_map(lambda seed: shrink_world(draw_world(seed), harmful[seed]), _examples(harmful) * shrinks, jobs):
        print(f"\n{done.result or f'world {done.item} could not be shrunk: {done.failure}'}".rstrip(), flush=True)
        shrinking += done.cpu_time
    print("", *_summary(judged, shrinking), sep="\n")
    return int(any(each.result is None or each.result.harms for each in judged))


def _report(outcome: TaskResult[int, Verdict]) -> None:
    if outcome.result is None:
        print(f"world {outcome.item}: NOT CHECKED: {outcome.failure}", flush=True)
    elif outcome.result.harms:
        print(f"world {outcome.item}: {'; '.join(outcome.result.harms.values())}")
        print(*(f"    {command}" for command in commands_of(draw_world(outcome.item))), sep="\n", flush=True)


def _examples(harmful: dict[int, str]) -> list[int]:
    """Choose the worlds to shrink: the simplest of each kind of fault first, then of each of that kind's other harms."""
    kinds: dict[tuple[str, ...], dict[str, int]] = {}
    for seed in sorted(harmful, key=lambda seed: (HARMS.index(harmful[seed]), len(draw_world(seed).plan.node_ids))):
        kinds.setdefault(tuple(sorted(fault.kind for fault in draw_world(seed).plan.faults)), {}).setdefault(harmful[seed], seed)
    ranked = [(len(kind), rank, seed) for kind, seeds in kinds.items() for rank, seed in enumerate(seeds.values())]
    return [seed for *_, seed in sorted(ranked, key=lambda each: (each[0] + each[1], each[1]))][:SHRUNK_LIMIT]


def _summary(judged: Sequence[TaskResult[int, Verdict]], shrinking: float) -> list[str]:
    verdicts = [each.result for each in judged if each.result]
    cpu_time, simulated = sum(each.cpu_time for each in judged), sum(verdict.simulated for verdict in verdicts)
    counts = {harm: sum(harm in verdict.harms for verdict in verdicts) for harm in HARMS}
    harmful = sum(bool(verdict.harms) for verdict in verdicts)
    unchecked = [str(each.item) for each in judged if each.result is None]
    return [
        f"{len(judged)} worlds, {simulated / 3600:.2f} simulated hours",
        f"CPU time: {cpu_time:.0f} s to judge them, and {shrinking:.0f} s to shrink",
        f"the defaults did better in {sum(bool(verdict.gains) for verdict in verdicts)} worlds, by one run",
        *([f"NOT CHECKED: world {', '.join(unchecked)}"] if unchecked else []),
        f"HARM in {harmful} worlds: " + ", ".join(f"{count} × {harm}" for harm, count in counts.items() if count)
        if harmful
        else "no harm confirmed",
    ]
