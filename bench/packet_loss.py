"""Latency and throughput of three encrypted nodes while single packets are lost: ``python -m bench.packet_loss``."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Final

from bench import bad_paths, conditions
from bench.figures import COMPILED, ENCRYPTED, PURE, UPSTREAM
from bench.programs import BenchError, MissingRequirement, Programs, compiled
from bench.trial import SENDER, SMALL, Cluster, cluster, run_load
from corosynclab import LabError
from corosynclab.namespaces import missing_requirements
from corosynclab.node import PACKAGES

PAUSES: Final = {"back to back": 0, "10 messages/s": 100}
"""Milliseconds between two round trips."""
LARGE: Final = 100_000
MOST_ROUND_TRIPS: Final = 1_000_000


def measure(ring: Cluster, programs: Programs, seconds: float) -> dict[str, str]:
    """One column of the table. Raises BenchError, LabError."""
    ring.wait_formed()
    membership = ring.lab[SENDER].membership()
    figures = {}
    _lose(ring, 10)
    for name, pause in PAUSES.items():
        times = run_load(ring, programs, "latency", SMALL, MOST_ROUND_TRIPS, str(pause), str(seconds))
        figures[f"1 % loss, {name}: median / p99, ms"] = f"{times['p50_us'] / 1000:.1f} / {times['p99_us'] / 1000:.1f}"
    _lose(ring, 50)
    try:
        rate = f"{run_load(ring, programs, 'throughput', LARGE, seconds / 4)['megabytes_per_second']:.1f}"
    except (BenchError, LabError) as error:
        print(f"{ring.side}: {str(error).splitlines()[0]}", file=sys.stderr)
        rate = "did not finish"
    figures["5 % loss, 100 KB messages, MB/s"] = rate
    figures["ring re-formed"] = "no" if ring.lab[SENDER].membership() == membership else "yes"
    return figures


def _lose(ring: Cluster, permille: int) -> None:
    for node in ring.lab:
        node.run("ip", "link", "set", "eth0", "gso_max_segs", "1")  # Otherwise veth loses whole trains or nothing.
        node.faults.clear()
        node.faults.drop(permille)


def main() -> int:
    """Measure both daemons and print a table; exits with 1 for a failure and 2 for a missing requirement."""
    parser = argparse.ArgumentParser(prog="bench.packet_loss", description=__doc__)
    parser.add_argument("--compiled", type=Path, metavar="FOLDER", help="the compiled build (default: this checkout, pure)")
    parser.add_argument("--seconds", type=float, default=20.0, help="duration of each latency measurement (20)")
    options = parser.parse_args()
    ours = (COMPILED, options.compiled.absolute()) if options.compiled else (PURE, PACKAGES)
    columns = {}
    try:
        if missing := missing_requirements():
            raise MissingRequirement(f"this needs {'; '.join(missing)}.")
        facts = conditions.of_machine()
        with compiled() as programs:
            for side, packages in (ours, (UPSTREAM, PACKAGES)):
                with cluster(side, ENCRYPTED, "no", packages) as ring:
                    columns[side] = measure(ring, programs, options.seconds)
                upstream = side == UPSTREAM
                columns[side] |= {
                    "20 % loss on one of two links: back to clean latency, s": bad_paths.lossy_link(packages, upstream=upstream),
                    "path MTU shrinks: stall, s": bad_paths.shrunken_mtu(packages, upstream=upstream),
                }
    except (MissingRequirement, BenchError, LabError) as error:
        print(f"{parser.prog}: {error}", file=sys.stderr)
        return 2 if isinstance(error, MissingRequirement) else 1
    print(f"| | {' | '.join(columns)} |\n|---|--:|--:|")
    for label in columns[UPSTREAM]:
        print(f"| {label} | {' | '.join(column[label] for column in columns.values())} |")
    print("", *(f"{name}: {fact}" for name, fact in facts.items()), sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
