"""Simulate the replicated dictionary under faults: python -m tests.replication --seeds 2000"""

import argparse
import logging
import sys
from collections import Counter

from libcpg.replication import Core
from tests.replication.defects import DEFECTS
from tests.replication.simulation import Simulation


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.replication", description=__doc__)
    parser.add_argument("--seeds", type=int, default=2000, help="how many (2000)")
    parser.add_argument("--first", type=int, default=1, help="the first seed (1)")
    parser.add_argument("--defect", choices=DEFECTS, help="run with a deliberate defect")
    options = parser.parse_args()
    logging.disable(logging.WARNING)
    counts = Counter()
    for seed in range(options.first, options.first + options.seeds):
        simulation = Simulation(seed, DEFECTS.get(options.defect, Core))
        try:
            problems = simulation.run()
        except Exception as error:
            if options.seeds == 1:
                raise
            problems = [repr(error)]
        if problems:
            print(f"seed {seed}: {problems[0]}", flush=True)
        counts += simulation.counts + Counter(seeds=1, epochs=len(simulation.world.leaders), failed=bool(problems))
    print(f"{counts['failed']} failed;", ", ".join(f"{name}: {number}" for name, number in sorted(counts.items())))
    return bool(counts["failed"])


if __name__ == "__main__":
    sys.exit(main())
