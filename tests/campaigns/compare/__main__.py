"""Run scenarios on corosyncd, upstream and mixed rings, and fail where corosyncd does worse. Needs root."""

from __future__ import annotations

import os
import sys
from fnmatch import fnmatchcase
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory

from devtools.lab import runner
from tests.campaigns.compare import single_faults
from tests.campaigns.compare.build import Build
from tests.campaigns.compare.campaign import decide, play_rings
from tests.campaigns.compare.generator import draw
from tests.campaigns.compare.scenario import Scenario


def summarise(records: runner.Records) -> str | None:
    for name, record in records.items():
        for excess in record.get("excused", ()):
            print(f"{name} excused: {excess}")
    is_inconclusive = os.environ.get("COROSYNCD_FORBID_SKIPS") and any(record["doubtful"] for record in records.values())
    return "a pass on an overloaded host does not count for a release" if is_inconclusive else None


def main() -> int:
    parser = runner.parser("tests.campaigns.compare", __doc__, "build/compare", jobs=3)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--single", nargs="+", metavar="PATTERN", help="run the single faults whose names match, such as '*'")
    which.add_argument("--seed", type=int, nargs="+", default=[1], help="the first seed, or several (1)")
    parser.add_argument("--scenarios", type=runner.positive, default=1, help="consecutive seeds to run from each (1)")
    runner.add_build_option(parser)
    options = parser.parse_args()
    if options.single:
        singles = list(single_faults.scenarios())
        for pattern in options.single:
            if not any(fnmatchcase(each.name, pattern) for each in singles):
                parser.error(f"no single fault matches {pattern}; see --single '*' --list")
        matching = (each for pattern in options.single for each in singles if fnmatchcase(each.name, pattern))
        scenarios = {f"--single {each.name}": each for each in matching}
    else:
        scenarios = {f"--seed {seed}": draw(seed) for seed in runner.seeds(options.seed, options.scenarios)}
    with TemporaryDirectory(prefix="corosyncd-compare-") as programs:
        build = cache(partial(Build.prepare, options.packages, Path(programs)))

        def play(scenario: Scenario, folder: Path) -> runner.Result:
            rings = partial(play_rings, build())
            return decide(scenario, rings, folder).for_runner()

        cases = [
            runner.Case(each.label, arguments, partial(play, each), str(each), alone=each.needs_host)
            for arguments, each in scenarios.items()
        ]
        return runner.main(options, cases, summarise, prepare=build)


if __name__ == "__main__":
    sys.exit(main())
