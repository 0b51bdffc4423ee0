"""The rate of 64-byte messages in bursts of several lengths, on two nodes with a core each: ``python -m bench.bursts``."""

from __future__ import annotations

import argparse
import time
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from typing import Final

from bench import command_line
from bench.figures import COMPILED, OWN_CORES, PURE, UPSTREAM
from bench.programs import Programs, compiled
from bench.report import ratio_row
from bench.trial import SMALL, Cluster, cluster, run_load
from corosynclab.node import PACKAGES

IDLING: Final = "a second of idling"
REQUESTS: Final = "1,000 round trips"
IN_FLIGHT: Final = (4, 16)


def burst(ring: Cluster, programs: Programs, seconds: float, after: str, *limit: str) -> float:
    """Return the thousands of messages per second in one burst. ``limit`` is the number of messages in flight."""
    if after == IDLING:
        time.sleep(1)
    else:
        run_load(ring, programs, "latency", SMALL, 1000)
    return float(run_load(ring, programs, "throughput", SMALL, seconds, "1", *limit)["per_second"]) / 1000


def main() -> None:
    """Print a table."""
    parser = argparse.ArgumentParser(prog="bench.bursts", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    parser.add_argument("--seconds", type=command_line.seconds, nargs="+", default=(0.1, 1, 10), help="of the bursts (0.1 1 10)")
    options = parser.parse_args()
    command_line.require_lab()
    sides: dict[str, Path] = {COMPILED if options.compiled else PURE: options.compiled or PACKAGES, UPSTREAM: PACKAGES}
    with ExitStack() as stack:
        programs = stack.enter_context(compiled())
        rings = [stack.enter_context(cluster(side, OWN_CORES, None, path)) for side, path in sides.items()]
        for ring in rings:
            ring.wait_formed()
        print("| Thousands of messages/s | corosyncd | Corosync | Ratio |\n|---|--:|--:|--:|")
        for seconds, after in product(options.seconds, (IDLING, REQUESTS)):
            runs = [[burst(ring, programs, seconds, after) for ring in rings] for _ in range(options.repeats)]
            print(ratio_row(f"{seconds:g} s, after {after}", runs), flush=True)
        for limit in IN_FLIGHT:
            runs = [[burst(ring, programs, 1, REQUESTS, str(limit)) for ring in rings] for _ in range(options.repeats)]
            print(ratio_row(f"1 s, with only {limit} in flight", runs), flush=True)


if __name__ == "__main__":
    command_line.run_main("bench.bursts", main)
