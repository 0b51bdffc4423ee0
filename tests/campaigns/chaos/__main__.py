"""Rings of real daemons under random faults (``make chaos``). The requirements are those of ``make interop``."""

from __future__ import annotations

import secrets
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from devtools.lab import runner
from tests.campaigns.chaos.trial import TOTEM, Outcome, Plan, Trial

NODES_LIMIT = 16
SHOWN_LIMIT = 8


def play(kind: type[Trial], plan: Plan, folder: Path) -> runner.Result:
    say = partial(print, flush=True)
    say(f"seed {plan.seed}: {plan.corosyncd} corosyncd nodes, {plan.upstream} upstream nodes, {plan.transport}")
    outcome = kind(plan, folder, say).run()
    if plan.corosyncd and not outcome.replies:
        outcome.violations.append("no quorum reply was checked")
    return runner.Result("\n".join(_report(outcome)), outcome.violations[:SHOWN_LIMIT])


def _report(outcome: Outcome) -> Iterator[str]:
    faults = ", ".join(f"{count} × {kind}" for kind, count in outcome.faults.most_common())
    yield f"faults: {outcome.faults.total()} ({faults}); {outcome.left_out.total()} found their target down and were left out"
    messages = f"messages sent {outcome.sent}, delivered {outcome.delivered}"
    yield f"programs: {outcome.programs}; {messages}; membership changes told {outcome.changes}"
    yield f"rings: {outcome.rings}; longest time in which two nodes believed in quorum apart: {outcome.overlap_seconds:.2f} s"
    yield f"quorum replies, each checked against the executive's pauses: {outcome.replies}"
    if outcome.cycles:
        yield f"knet sequence cycles by node: {', '.join(f'{cycles:.1f}' for cycles in outcome.cycles)}"
    if outcome.gave_up:
        yield f"nodes that ended after repeated deaths of their engines: {outcome.gave_up}"
    yield f"largest growth of a process: {outcome.growth}"
    for known_bug, count in outcome.excused.items():
        yield f"excused at upstream nodes: {count} × {known_bug}"
    yield f"violations: {len(outcome.violations)}"
    yield from outcome.excerpts


def main() -> int:
    parser = runner.parser("tests.campaigns.chaos", __doc__, "chaos-results")
    parser.add_argument("--minutes", type=runner.minutes, default=30.0, help="duration of the random faults (30)")
    parser.add_argument("--seed", type=int, default=secrets.randbits(32), help="of the faults and the load (random)")
    parser.add_argument("--corosyncd", type=int, default=5, help="corosyncd nodes (5)")
    parser.add_argument("--upstream", type=int, default=0, help="upstream nodes (0)")
    parser.add_argument("--transport", choices=TOTEM, default="knet", help="udpu or udp, in clear, or encrypted knet (knet)")
    options = parser.parse_args()
    if min(options.corosyncd, options.upstream) < 0 or not 2 <= options.corosyncd + options.upstream <= NODES_LIMIT:
        parser.error(f"there must be 2 to {NODES_LIMIT} nodes")
    plan = Plan(options.seed, options.minutes, options.corosyncd, options.upstream, options.transport)
    arguments = runner.repeat(options, "seed", "minutes", "corosyncd", "upstream", "transport")
    return runner.main(options, [runner.Case(f"seed-{plan.seed}", arguments, partial(play, Trial, plan))])


if __name__ == "__main__":
    sys.exit(main())
