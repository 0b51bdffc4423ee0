"""Run random cluster changes with real sshd and daemons, under faults. Has the same requirements as ``make changes``."""

import secrets
import sys
import time
from collections import Counter
from functools import partial

from corosynclab.node import PACKAGES
from devtools.lab import runner
from tests.campaigns.changes import sequences
from tests.campaigns.changes.run import run

STEPS_PER_LAB = 10


def play(seed, steps, folder):
    with (folder / "log").open("w", buffering=1) as log:
        done = run(seed, steps, lambda text: print(time.strftime("%T"), text, file=log))
        return runner.Result(details={"commands": [command for step in done for command in step]})


def play_sequence(packages, seed, steps, folder):
    with (folder / "log").open("w", buffering=1) as log:
        done = sequences.run(seed, steps, lambda text: print(time.strftime("%T"), text, file=log), packages, folder)
        return runner.Result(details={"commands": done})


def summarise(records):
    counts = Counter(tuple(command) for record in records.values() for command in record.get("commands", ()))
    for (command, outcome), count in sorted(counts.items()):
        print(f"{command:17}{outcome:9}{count:4}")
    return None if any(outcome != "refused" for _, outcome in counts) else "no command succeeded"


def main():
    parser = runner.parser("tests.campaigns.changes", __doc__, "build/changes", jobs=3)
    parser.add_argument("--steps", type=runner.positive, default=200, help=f"in total; each cluster gets {STEPS_PER_LAB} (200)")
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6), help="of the first cluster (random)")
    parser.add_argument("--sequences", action="store_true", help="have hosts with Pacemaker join and leave clusters instead")
    runner.add_build_option(parser)
    options = parser.parse_args()
    if options.packages != PACKAGES and not options.sequences:
        parser.error("--packages requires --sequences")
    name, option, player = "seed", "", play
    if options.sequences:
        name, option, player = "sequence", " --sequences", partial(play_sequence, options.packages)
    sizes = [min(STEPS_PER_LAB, options.steps - done) for done in range(0, options.steps, STEPS_PER_LAB)]
    cases = [
        runner.Case(f"{name}-{seed}", f"--seed {seed} --steps {steps}{option}", partial(player, seed, steps))
        for seed, steps in enumerate(sizes, options.seed)
    ]
    return runner.main(options, cases, summarise)


if __name__ == "__main__":
    sys.exit(main())
