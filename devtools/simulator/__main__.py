"""The simulator's command line: ``run`` checks many seeds, ``replay`` shows one seed or scenario, and ``search`` looks for
worlds in which the extensions do harm.

Exit status: 0 if every property held in every run; 1 if a property was violated, a run could not be checked or a harm was
confirmed; 2 for a usage error; 130 if interrupted.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable, Generator, Sequence
from contextlib import closing, suppress
from math import inf
from pathlib import Path
from time import perf_counter

from corosyncd.escaping import printable
from corosyncsim.injection.link_faults import draw_with_links
from corosyncsim.model.knet import LINKS_LIMIT
from corosyncsim.plan.faults import DISTANCES, Plan, draw
from corosyncsim.record.history import History
from corosyncsim.run import Report, execute
from corosyncsim.services.service_faults import with_services
from devtools.simulator import timeline
from devtools.simulator.defects.mutations import NAMES, Mutant, changes, needs_links, needs_services
from devtools.simulator.parallel import TaskResult, parallel_map
from devtools.simulator.plans.directed_plans import GRAPHS, broken_pairs, sick_nodes
from devtools.simulator.plans.node_lists import with_mistakes
from devtools.simulator.plans.quorum_plans import with_quorum
from devtools.simulator.plans.sick_plans import with_sickness
from devtools.simulator.plans.traffic import with_traffic
from devtools.simulator.sampled_run import execute_sampled
from devtools.simulator.scenarios.comparison import COMPARE
from devtools.simulator.scenarios.scenario import BadScenario, blocks
from devtools.simulator.scenarios.scenario_runner import format_violations, perform
from devtools.simulator.scenarios.shrink import shrink
from devtools.simulator.search_command import search
from devtools.simulator.summary import Spent, summary

PROGRAM = "python -m devtools.simulator"
SEEDS_LIMIT = 1_000_000
NODES_LIMIT = 16
JOBS_LIMIT = 256
SCENARIO_LIMIT = 1_000_000
"""Maximum number of characters in a scenario file."""
SHRUNK_LIMIT = 3
"""Maximum number of failing seeds that one command shrinks."""
CAMPAIGN = ("--level", "cluster", "--links", "1-2", "--encrypted", "--nodes", "2-5", "--minutes", "0.5", "--sick")
"""The options with which ``run`` and ``replay`` reproduce the clusters of tests/campaigns/test_simulator.py."""
DIRECTED = {"broken-pairs": broken_pairs, "quarantine": sick_nodes}
"""The series of plans that ``--plans`` selects."""
EXIT_WRONG = 2
EXIT_INTERRUPTED = 128 + 2
EXIT_READER_GONE = 128 + 13
"""The status that a shell reports for SIGPIPE. Used when the reader closes standard output."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit status."""
    parser = _parser()
    options = parser.parse_args(arguments)
    if options.command != "search":
        _check_plan_options(parser, options)
    try:
        if options.command == "search":
            return search(range(options.seeds[0], options.seeds[1] + 1), options.jobs, shrinks=not options.no_shrink)
        return _replay(options) if options.command == "replay" else _run(options)
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Otherwise the flush at exit fails too.
        return EXIT_READER_GONE


def _check_plan_options(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    if not options.links and (options.encrypted or (options.defect and needs_links(options.defect))):
        parser.error("--encrypted and knet defects require --links")
    if options.node_lists and (options.links or options.sick):
        parser.error("--node-lists cannot be combined with --links or --sick")
    if options.plans and (options.links or options.node_lists or options.sick or options.defect or options.level != "ring"):
        parser.error("--plans fixes the cluster and its faults, so it cannot be combined with options that choose them")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=PROGRAM, description="The real protocol core under simulated faults.")
    commands = parser.add_subparsers(dest="command", required=True)
    run = commands.add_parser("run", help="run seeds and check their properties")
    searching = commands.add_parser("search", help="find worlds in which the extensions do worse than Corosync, or miss a goal")
    for command in (run, searching):
        command.add_argument("--seeds", type=_range(1, SEEDS_LIMIT), default=(1, 100), metavar="FIRST-LAST")
        command.add_argument("--jobs", type=_jobs, default=1, metavar="N", help="number of worker processes")
        command.add_argument("--no-shrink", action="store_true", help="do not shrink a failing seed to a short scenario")
    run.add_argument("--digest", action="store_true", help="trace every run and print a digest, to compare builds (slower)")
    replay = commands.add_parser("replay", help="print the trace of one seed, or play a scenario")
    replay.add_argument("seed", metavar="SEED|FILE", help="a seed, or a file with a scenario")
    replay.add_argument("--frames", action="store_true", help="also show every frame on the wire")
    replay.add_argument("--html", type=_page, metavar="FILE", help="draw the history as one HTML file instead of printing it")
    for command in (run, replay):
        command.add_argument("--defect", choices=NAMES, metavar="NAME", help="inject a defect into one node: " + "; ".join(NAMES))
        command.add_argument("--nodes", type=_range(2, NODES_LIMIT), default=(3, 7), metavar="FEWEST-MOST")
        command.add_argument("--minutes", type=_minutes, default=1.0, help="simulated time with faults, per seed")
        command.add_argument(
            "--distance", choices=DISTANCES, default="site", help="mean one-way delays: 0.6 to 6 ms, or 10 to 32 ms"
        )
        command.add_argument("--links", type=_range(1, LINKS_LIMIT), metavar="FEWEST-MOST", help="use knet with this many links")
        command.add_argument("--encrypted", action="store_true", help="encrypt the links")
        command.add_argument(
            "--node-lists",
            action="store_true",
            help="instead of other faults, give a minority of the nodes a wrong node list at startup or on reload",
        )
        command.add_argument("--sick", action="store_true", help="add a sick node, path or site to half of the seeds")
        command.add_argument(
            "--plans",
            choices=DIRECTED,
            help=f"instead of random plans: the {len(GRAPHS)} graphs of broken pairs, or sick nodes for the quarantine",
        )
        command.add_argument(
            "--level",
            choices=("ring", "cluster"),
            default="ring",
            help="simulate the ring only (fast), or full nodes with executive, engines and clients",
        )
    return parser


def _plan(options: argparse.Namespace, seed: int) -> Plan:
    if options.plans:
        return DIRECTED[options.plans](seed)
    if options.links:
        plan = draw_with_links(
            seed, options.nodes, options.minutes * 60, options.distance, options.links, encrypted=options.encrypted
        )
    else:
        plan = draw(seed, options.nodes, options.minutes * 60, options.distance)
    if options.node_lists:
        return with_mistakes(plan)
    full_nodes = options.level == "cluster" or (options.defect and needs_services(options.defect))
    plan = with_traffic(with_quorum(with_services(plan, options.distance)) if full_nodes else plan)
    return with_sickness(plan) if options.sick else plan


def _execute(
    options: argparse.Namespace, plan: Plan, sink: Callable[[str], object] | None = None, *, frames: bool = True
) -> tuple[Report, History]:
    if options.plans == "quarantine":
        return execute_sampled(plan, sink, frames=frames)
    adapt, prepare = changes(_mutant(plan, options.defect))
    return execute(plan, sink=sink, adapt=adapt, frames=frames, prepare=prepare)


def _range(least: int, most: int) -> Callable[[str], tuple[int, int]]:
    """Return an argparse type that accepts a number or a range, such as ``5`` or ``3-7``, within the given limits."""

    def parse(text: str) -> tuple[int, int]:
        first, _, last = text.partition("-")
        try:
            numbers = int(first), int(last or first)
        except ValueError as error:
            raise argparse.ArgumentTypeError(f"{text!r} is not a number or a range such as 1-20") from error
        if not least <= numbers[0] <= numbers[1] <= most:
            raise argparse.ArgumentTypeError(f"{text!r} is not a range within {least}-{most}")
        return numbers

    return parse


def _jobs(text: str) -> int:
    if not (text.isdecimal() and 1 <= int(text) <= JOBS_LIMIT):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to {JOBS_LIMIT}")
    return int(text)


def _minutes(text: str) -> float:
    with suppress(ValueError):
        if 0 <= (minutes := float(text)) < inf:
            return minutes
    raise argparse.ArgumentTypeError(f"{text!r} is not a number of minutes, such as 0.5")


def _page(text: str) -> Path:
    """Check the path of ``--html`` before the run, which may be long."""
    path = Path(text)
    if path.is_dir() or not os.access(path if path.exists() else path.parent, os.W_OK):
        raise argparse.ArgumentTypeError(f"cannot write {text!r}: expected a file in an existing, writable directory")
    return path


def _run(options: argparse.Namespace) -> int:
    first, last = options.seeds
    began = perf_counter()
    runs: list[TaskResult[int, Report]] = []
    interrupted = False
    try:
        with closing(_run_seeds(options, range(first, last + 1))) as outcomes:
            for run in outcomes:
                runs.append(run)
                for line in _complaints(run):
                    print(line, flush=True)
    except KeyboardInterrupt:
        interrupted = True
        print(f"interrupted after {len(runs)} of {last + 1 - first} seeds; resume with --seeds {first + len(runs)}-{last}")
    elapsed = perf_counter() - began
    reports = [run.result for run in runs if run.result is not None]
    if not (options.no_shrink or options.node_lists or options.plans == "quarantine" or interrupted):
        try:
            _print_shrunk(options, reports)
        except KeyboardInterrupt:
            interrupted = True
    for line in summary(reports, Spent(sum(run.cpu_time for run in runs), elapsed, options.jobs), digest=options.digest):
        print(line)
    failed = [str(run.item) for run in runs if run.result is None]
    if failed:
        print(f"NOT CHECKED: seed {', '.join(failed)}")
    if interrupted:
        return EXIT_INTERRUPTED
    return 1 if failed or any(report.violations for report in reports) else 0


def _run_seeds(options: argparse.Namespace, seeds: range) -> Generator[TaskResult[int, Report], None, None]:
    """Run the seeds on ``--jobs`` processes, and yield the results in seed order."""

    def run_seed(seed: int) -> Report:
        sink = (lambda _line: None) if options.digest else None  # A digest needs a trace, and tracing is off without a sink.
        return _execute(options, _plan(options, seed), sink)[0]

    return parallel_map(run_seed, seeds, options.jobs)


def _complaints(run: TaskResult[int, Report]) -> list[str]:
    """Return one line for each problem found in a run."""
    lines = [run.failure] if run.result is None else format_violations(run.result.violations)
    return [f"seed {run.item}: {line}" for line in lines]


def _print_shrunk(options: argparse.Namespace, reports: Sequence[Report]) -> None:
    """Shrink the first few failing seeds, and print each as a short scenario."""

    def shrunk(report: Report) -> str:
        plan, first = _plan(options, report.seed), report.violations[0].number
        text = shrink(plan, first, _mutant(plan, options.defect))
        return text or f"seed {plan.seed}: the scripted run does not violate property {first}; replay the seed instead"

    bad = [report for report in reports if report.violations]
    for done in parallel_map(shrunk, bad[:SHRUNK_LIMIT], options.jobs):
        print(done.result or f"seed {done.item.seed} could not be shrunk: {done.failure}", flush=True)


def _mutant(plan: Plan, name: str | None) -> Mutant | None:
    """Assign the named defect, if any, to the plan's second node."""
    return (name, plan.node_ids[1]) if name else None


def _replay(options: argparse.Namespace) -> int:
    if not options.seed.isdecimal():
        return _play(options)
    plan = _plan(options, int(options.seed))
    facts = f"seed {plan.seed}: nodes {list(plan.node_ids)}, timeouts {plan.timeouts}, barrier {plan.barrier}"
    if options.html:
        report, history = _execute(options, plan)
        _draw(options.html, f"seed {plan.seed}", plan, history, report)
    else:
        print(f"{facts}\n{plan.conditions}\n{plan.services or plan.load}")
        if plan.knet:
            print(plan.knet)
        report, _ = _execute(options, plan, print, frames=options.frames)
        print(f"reached: {', '.join(sorted(mechanism.value for mechanism in report.mechanisms)) or 'nothing'}")
        print(f"trace digest {report.trace_digest}")
    for violation in report.violations:
        print(f"seed {plan.seed}: {violation}")
    return 1 if report.violations else 0


def _play(options: argparse.Namespace) -> int:
    """Run a scenario file, and print it with the actual output of each block."""
    path = Path(options.seed)
    try:
        text = _read_scenario(path)
        if options.html and any(each.verb == COMPARE for block in blocks(text) for each in block.commands()):
            raise BadScenario(f"--html cannot draw the many runs of {COMPARE}; --frames prints the trace of the first")
        played, runner = perform(text, print if options.frames else None, frames=options.frames)
    except (BadScenario, OSError, UnicodeDecodeError) as error:
        print(printable(f"{path}: {error}", keep="\t"), file=sys.stderr)
        return EXIT_WRONG
    print(*(printable(line, keep="\t") for line in played.splitlines()), sep="\n")
    if options.html and runner.cluster and runner.report:
        _draw(options.html, path.name, runner.cluster.plan, runner.cluster.recorder.history, runner.report)
    return 1 if runner.harmed or (runner.report and runner.report.violations) else 0


def _read_scenario(path: Path) -> str:
    """Read a scenario, with or without a byte order mark. Raises BadScenario if it is too long."""
    with path.open(encoding="utf-8-sig") as file:
        text = file.read(SCENARIO_LIMIT + 1)
    if len(text) > SCENARIO_LIMIT:
        raise BadScenario(f"expected a scenario of at most {SCENARIO_LIMIT:,} characters")
    return text


def _draw(path: Path, title: str, plan: Plan, history: History, report: Report) -> None:
    facts = f"token timeout {plan.timeouts['token']} ms, {plan.conditions}"
    page = timeline.draw(title, facts, history, report.violations, report.simulated)
    path.write_text(page, "utf-8")
    print(f"{path}: {len(page):,} bytes")


if __name__ == "__main__":
    sys.exit(main())
