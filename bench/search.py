"""The speed of the simulator's search: ``PYTHONPATH=build/compiled:. python -P -m bench.search``.

It screens each world with one run of the defaults and one of the baseline. Confirming a harm takes at least four more pairs.
"""

from __future__ import annotations

import argparse
import time

from corosyncd.totem import ring
from corosyncsim.search.trial import BASELINE, DEFAULTS, run_trial
from corosyncsim.search.worlds import draw_world


def main() -> None:
    """Print the worlds per CPU hour."""
    parser = argparse.ArgumentParser(prog="bench.search", description=__doc__)
    parser.add_argument("--worlds", type=int, default=100, help="(100)")
    worlds = parser.parse_args().worlds
    if worlds < 1:
        parser.error("expected at least one world")
    began = time.process_time()
    simulated = sum(
        run_trial(draw_world(seed), each, seed).simulated for seed in range(1, worlds + 1) for each in (DEFAULTS, BASELINE)
    )
    seconds, build = time.process_time() - began, "pure" if ring.__file__.endswith(".py") else "compiled"
    print(f"{3600 * worlds / seconds:,.0f} worlds per CPU hour, {simulated / seconds:.0f} times real time, on the {build} build")


if __name__ == "__main__":
    main()
