"""Run random cluster changes with real sshd and daemons, under faults. Has the same requirements as ``make changes``."""

import argparse
import secrets
import sys
import tempfile
import time
import traceback
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from tests.changes.run import run

STEPS_PER_LAB = 10


def run_lab(seed, steps, folder):
    """Return the commands' outcomes, the number of steps that passed, and whether all did."""
    outcomes, passed, log = Counter(), 0, Path(folder, f"seed-{seed}.log")
    with log.open("w", buffering=1) as file:
        try:
            for step in run(seed, steps, lambda text: print(time.strftime("%T"), text, file=file)):
                outcomes.update(step)
                passed += 1
        except Exception as error:
            traceback.print_exc(file=file)
            replay = f"python -m tests.changes --seed {seed} --steps {min(passed + 1, steps)}"
            print(f"seed {seed}, step {passed + 1}: FAILED: {error}\n  log: {log}\n  replay: {replay}", flush=True)
            return outcomes, passed, False
    print(f"seed {seed}: {passed} steps passed", flush=True)
    return outcomes, passed, True


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.changes", description=__doc__)
    parser.add_argument(
        "--steps", type=int, default=200, help=f"in total; each {STEPS_PER_LAB} get a new cluster and the next seed"
    )
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6), help="of the first cluster (default: random)")
    parser.add_argument("--jobs", type=int, default=3, help="clusters at once (default: %(default)s)")
    options = parser.parse_args()
    folder = tempfile.mkdtemp(prefix="changes-")
    print(f"seed {options.seed}; the logs are in {folder}", flush=True)
    sizes = [min(STEPS_PER_LAB, options.steps - done) for done in range(0, options.steps, STEPS_PER_LAB)]
    with ProcessPoolExecutor(options.jobs) as pool:
        labs = [pool.submit(run_lab, seed, size, folder) for seed, size in enumerate(sizes, options.seed)]
        outcomes, passed, verdicts = zip(*(lab.result() for lab in labs), strict=True)
    for (command, outcome), count in sorted(sum(outcomes, Counter()).items()):
        print(f"{command:15}{outcome:9}{count:4}")
    print(f"{sum(passed)} of {options.steps} steps passed")
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())
