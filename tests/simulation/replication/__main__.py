"""Simulate the replicated dictionary under faults: python -m tests.simulation.replication --seeds 2000"""

import argparse
import logging
import re
import sys
from collections import Counter

from devtools.lab.runner import positive
from devtools.replication.budgets import Budgets
from devtools.replication.defects import DEFECTS
from devtools.replication.deployments import Deployments
from devtools.replication.healthy import Healthy
from devtools.replication.simulation import DurableSimulation, Simulation
from devtools.replication.updates import Updates
from libcpg.replication import Core

SCENARIOS = {
    "faults": Simulation,
    "durable": DurableSimulation,
    "updates": Updates,
    "budgets": Budgets,
    "deployments": Deployments,
    "healthy": Healthy,
}
EXPECTED_ERRORS = re.compile("stops voting|is not deterministic|applied other commands|recorded results")


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.replication", description=__doc__)
    parser.add_argument("--seeds", type=positive, default=2000, help="how many (2000)")
    parser.add_argument("--first", type=int, default=1, help="the first seed (1)")
    parser.add_argument("--defect", choices=DEFECTS, help="run with a deliberate defect")
    parser.add_argument("--only", choices=SCENARIOS, help="run one kind of scenario (all)")
    options = parser.parse_args()
    logging.disable(logging.WARNING)
    logging.getLogger("libcpg.replication").addFilter(lambda record: not EXPECTED_ERRORS.search(record.msg))
    counts, worst = Counter(), Counter()
    for seed in range(options.first, options.first + options.seeds):
        for name in [options.only] if options.only else SCENARIOS:
            scenario = SCENARIOS[name](seed, DEFECTS.get(options.defect, Core))
            try:
                problems = scenario.run()
            except Exception as error:
                if options.seeds == 1:
                    raise
                problems = [repr(error)]
            if problems:
                print(f"seed {seed}, {name}: {problems[0]}", flush=True)
            counts += scenario.counts + Counter(runs=1, epochs=len(scenario.world.leaders), failed=bool(problems))
            worst |= Counter(scenario.worst)
    print(f"{counts['failed']} failed;", ", ".join(f"{name}: {number}" for name, number in sorted(counts.items())))
    print("at most:", ", ".join(f"{name}: {figure:.3g}" for name, figure in sorted(worst.items())))
    return bool(counts["failed"])


if __name__ == "__main__":
    sys.exit(main())
