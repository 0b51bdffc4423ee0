"""Mutation testing of the protocol core and the IPC server: ``make mutate``, or ``python -m tests.mutation --help``.

A mutant is the code with one small change: a comparison that is off by one, a condition that never holds, a statement left out.
A mutant that no test notices ("survives") shows a rule that no test checks. ``docs/internals/verification.md`` explains how to
read the result.

pytest collects the unit tests once, and a first run records which test calls which function. Every mutant is then a fork of this
process that replaces the code of one function and runs the tests that call it, fastest first, until one fails. No file changes.
A test that takes ten times longer than usual counts as a timeout, so use an idle machine. Module constants, defaults, strings,
counters and log calls are not mutated. mutmut is not used, because it skips properties and cannot run a seeded sample in a given
time.
"""

from __future__ import annotations

import argparse
import ast
import cProfile
import gc
import importlib
import mmap
import os
import pickle
import random
import resource
import select
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any, NamedTuple

import pytest

from coroipc.syscalls import pidfd_open

PACKAGES = {
    "corosyncd/totem": "totem/**/test_*.py",
    "corosyncd/executive": "executive/test_*.py",
    "coroipc/server": "coroipc/test_*.py",
}
"""The packages to mutate, and their unit tests."""
DIFFERENCES: dict[str, tuple[str, ...]] = {
    **{str(path): () for part in ("guards", "traffic") for path in sorted(Path("corosyncd/totem", part).rglob("*.py"))},
    "corosyncd/totem/srp/pause.py": (),
    "corosyncd/totem/srp/operational.py": ("request_gather", "_expect_token", "token_late"),
    "corosyncd/totem/ring.py": ("Ring.exit_notice",),
    "corosyncd/knet/host.py": ("KnetHost.reconnects", "KnetHost.select_active_links"),
    "corosyncd/knet/knet.py": ("Knet.packet_loss", "Knet.exit_packets"),
    "corosyncd/knet/monitor.py": ("LinkMonitor.packet_loss", "LinkMonitor._compare_links"),
    "corosyncd/knet/quality.py": (),
    "corosyncd/knet/survey.py": (),
}
"""The mechanisms in docs/reference/differences.md: each module, with the functions to mutate (empty for all)."""
DIFFERENCES_TESTS = (
    *("-m", "not exhaustive", "tests/unit/totem", "tests/unit/knet", "tests/unit/daemon/test_live_extensions.py"),
    *(f"tests/simulation/test_{name}.py" for name in ("failover", "node_lists", "outages", "packet_loss", "slow_links")),
)
REPORTING = {"statistics", "log", "notice", "drop"}
"""Statements that use these names only log or count, and are not mutated."""
PROCESSOR_FACTOR, PROCESSOR_MARGIN = 10, 3
"""A test's CPU time limit with a mutant: its normal CPU time multiplied by the factor, plus the margin in seconds."""
WALL_FACTOR, WALL_MARGIN = 10, 10
"""Likewise for elapsed time, since a mutant may block forever. Time spent waiting for a CPU is not counted."""

KILLED, SURVIVED, TIMED_OUT, NOT_REACHED, INVALID = "killed", "survived", "timed out", "not reached", "invalid"
EXIT_KILLED, EXIT_INVALID = 1, 3
OUTCOMES = (KILLED, SURVIVED, TIMED_OUT, NOT_REACHED)

LOADER = """
import runpy, sys
from importlib.machinery import SourceFileLoader
file, changed = sys.argv[1:3]
del sys.argv[:3]
usual = SourceFileLoader.get_code
def get_code(self, name):
    return compile(open(changed).read(), file, "exec") if self.path == file else usual(self, name)
SourceFileLoader.get_code = get_code
runpy.run_path(sys.argv[0], run_name="__main__")
"""
"""Runs a script in a separate interpreter, with one module replaced by its mutated source."""

OPPOSITES: dict[type[ast.AST], type[ast.AST]] = {
    ast.Lt: ast.LtE,
    ast.LtE: ast.Lt,
    ast.Gt: ast.GtE,
    ast.GtE: ast.Gt,
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
    ast.Is: ast.IsNot,
    ast.IsNot: ast.Is,
    ast.In: ast.NotIn,
    ast.NotIn: ast.In,
    ast.And: ast.Or,
    ast.Or: ast.And,
    ast.Add: ast.Sub,
    ast.Sub: ast.Add,
    ast.Mult: ast.FloorDiv,
    ast.FloorDiv: ast.Mult,
    ast.BitAnd: ast.BitOr,
    ast.BitOr: ast.BitAnd,
}


class Function(NamedTuple):
    """A function or method of a module, as its code object names it."""

    file: str
    name: str
    line: int


class Mutant(NamedTuple):
    """One change of a syntax tree: ``holder[key]``, or the attribute ``key`` of ``holder``, becomes ``new``."""

    path: str
    line: int
    function: Function
    tree: ast.Module
    holder: Any
    key: Any
    new: Any
    change: str

    def code(self) -> CodeType:
        """Return the mutated function's code. This modifies the tree, so a process can call it for one mutant only."""
        if isinstance(self.holder, list):
            self.holder[self.key] = self.new
        else:
            setattr(self.holder, self.key, self.new)
        module = compile(ast.fix_missing_locations(self.tree), self.function.file, "exec")
        return next(code for code in _functions(module) if _identity(code) == self.function)


class TestRun(NamedTuple):
    """A test's elapsed and CPU time in seconds, and the functions that it called."""

    elapsed: float
    processor: float
    functions: frozenset[Function]
    scripts: frozenset[str]
    """The scripts run in separate interpreters by this test or an earlier one in its module."""

    def concerns(self, mutant: Mutant) -> bool:
        """Return whether the test calls the mutated function, or runs a script named after its package."""
        return mutant.function in self.functions or any(name.startswith(mutant.path.partition("/")[0]) for name in self.scripts)


def _identity(code: CodeType) -> Function:
    return Function(code.co_filename, code.co_qualname, code.co_firstlineno)


def _functions(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _functions(constant)


def mutants(path: str) -> Iterator[Mutant]:
    """Yield all mutants of a module's functions. Defaults, annotations, strings and logging are not mutated."""
    file = importlib.import_module(path.removesuffix(".py").replace("/", ".")).__file__
    assert file is not None
    tree = ast.parse(Path(file).read_text(encoding="utf-8"))
    scopes: list[tuple[str, list[ast.stmt]]] = [("", tree.body)]
    for prefix, body in scopes:
        for node in body:
            if isinstance(node, ast.ClassDef):
                scopes.append((f"{prefix}{node.name}.", node.body))
            elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                first = min([node.lineno, *(decorator.lineno for decorator in node.decorator_list)])
                function = Function(file, prefix + node.name, first)
                for holder, key, old in _places(node.body):
                    for new in _variants(old):
                        change = f"{_short(old)}  →  {_short(new)}"
                        yield Mutant(path, old.lineno, function, tree, holder, key, new, change)


def _places(holder: Any) -> Iterator[tuple[Any, Any, Any]]:
    """Yield (holder, key, node) for every expression and statement below ``holder``."""
    children = enumerate(holder) if isinstance(holder, list) else ast.iter_fields(holder)
    for key, child in children:
        if isinstance(child, list):
            yield from _places(child)
        elif isinstance(child, ast.expr | ast.stmt) and key not in ("annotation", "returns") and not _reports(child):
            yield holder, key, child
            yield from _places(child)
        elif isinstance(child, ast.comprehension | ast.keyword | ast.ExceptHandler | ast.withitem | ast.match_case):
            yield from _places(child)


def _reports(node: ast.AST) -> bool:
    if isinstance(node, ast.JoinedStr):
        return True
    target = node.target if isinstance(node, ast.AugAssign) else node.value if isinstance(node, ast.Expr) else None
    target = target.func if isinstance(target, ast.Call) else target
    while isinstance(target, ast.Attribute):
        if target.attr in REPORTING:
            return True
        target = target.value
    return isinstance(target, ast.Constant) or (isinstance(target, ast.Name) and target.id in REPORTING)


def _variants(node: ast.AST) -> Iterator[ast.AST]:
    match node:
        case ast.Compare(left, operators, others):
            for place, operator in enumerate(operators):
                changed = [*operators[:place], OPPOSITES[type(operator)](), *operators[place + 1 :]]
                yield ast.Compare(left, changed, others)  # type: ignore[arg-type]
        case ast.BoolOp(operator, values):
            yield ast.BoolOp(OPPOSITES[type(operator)](), values)  # type: ignore[arg-type]
        case ast.BinOp(left, operator, right) if type(operator) in OPPOSITES:
            yield ast.BinOp(left, OPPOSITES[type(operator)](), right)  # type: ignore[arg-type]
        case ast.UnaryOp(ast.Not(), operand):
            yield operand
        case ast.Constant(bool(value)):
            yield ast.Constant(not value)
        case ast.Constant(int(value)):
            yield ast.Constant(value + 1)
        case ast.If(_, body, otherwise):
            yield ast.If(ast.Constant(False), body, otherwise)
        case ast.IfExp(_, body, otherwise):
            yield body
            yield otherwise
        case ast.Expr() | ast.AugAssign() | ast.Delete() | ast.Raise() | ast.Break() | ast.Continue():
            yield ast.Pass()
        case ast.Assign(targets) if not any(isinstance(target, ast.Name | ast.Tuple) for target in targets):
            yield ast.Pass()


def _short(node: ast.AST) -> str:
    return ast.unparse(ast.fix_missing_locations(node)).partition("\n")[0][:100]


class Mutation:
    """A pytest plugin that replaces the usual test loop."""

    def __init__(self, chosen: list[Mutant], seconds: float, source: Path) -> None:
        """``source`` is a scratch file for the mutated module."""
        self._chosen = chosen
        self._source = source
        self._seconds = seconds
        self._runs: dict[str, TestRun] = {}
        self._functions: dict[Function, list[FunctionType]] = {}

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        """Record the tests' calls, then try mutants until the time budget is used up."""
        if session.testsfailed:
            raise session.Interrupted("errors during collection")
        began = time.monotonic()
        self._runs = _record(session)
        print(f"{len(self._runs)} tests pass, recorded in {time.monotonic() - began:.0f} s", flush=True)
        gc.unfreeze()  # conftest.py has frozen the collected modules, which hides them from get_objects.
        for each in gc.get_objects():
            if isinstance(each, FunctionType):
                self._functions.setdefault(_identity(each.__code__), []).append(each)
        gc.freeze()  # Otherwise the first collection in every fork would copy the whole heap.
        recorded = _processor_time()
        scores: dict[str, Counter[str]] = defaultdict(Counter)
        for mutant in self._chosen:
            if _processor_time() - recorded > self._seconds:
                break
            outcome = self._try(session, mutant)
            scores[os.path.dirname(mutant.path)][outcome] += 1
            if outcome != INVALID:
                print(f"{outcome:11} {mutant.path}:{mutant.line} {mutant.function.name}: {mutant.change}", flush=True)
        print(f"\n{'package':20} {'mutants':>8} " + " ".join(f"{outcome:>11}" for outcome in OUTCOMES))
        for package, score in scores.items():
            made = sum(score[outcome] for outcome in OUTCOMES)
            print(f"{package:20} {made:8} " + " ".join(f"{score[outcome]:11}" for outcome in OUTCOMES))
        return True

    def _try(self, session: pytest.Session, mutant: Mutant) -> str:
        runs = self._runs
        items = [item for item in session.items if item.nodeid in runs and runs[item.nodeid].concerns(mutant)]
        if not items:
            return NOT_REACHED
        items.sort(key=lambda item: runs[item.nodeid].elapsed)
        started = memoryview(mmap.mmap(-1, 4)).cast("I")  # Shared with the fork: the index of the running test.
        child = os.fork()
        if child == 0:
            os.setpgid(0, 0)
            _silence()
            _become(mutant, self._functions[mutant.function], self._source)
            _run(session, items, [runs[item.nodeid].processor for item in items], started)
        status = _wait(child, [WALL_MARGIN + WALL_FACTOR * runs[item.nodeid].elapsed for item in items], started)
        if os.WIFSIGNALED(status):
            return TIMED_OUT if os.WTERMSIG(status) in (signal.SIGXCPU, signal.SIGKILL) else KILLED
        return {0: SURVIVED, EXIT_INVALID: INVALID}.get(os.WEXITSTATUS(status), KILLED)


def _processor_time() -> float:
    """Return the CPU seconds used by this process's reaped children."""
    times = os.times()
    return times.children_user + times.children_system


def _record(session: pytest.Session) -> dict[str, TestRun]:
    """Profile all tests in a fork. Those that fail without any mutation are reported and excluded."""
    with tempfile.TemporaryFile() as answer:
        child = os.fork()
        if child == 0:
            _silence()
            runs = {}
            scripts: list[str] = []
            _intercept(lambda command: scripts.append(Path(command[1]).name) or command)  # type: ignore[func-returns-value]
            for item, following in zip(session.items, [*session.items[1:], None], strict=True):
                failed, elapsed, processor = session.testsfailed, time.perf_counter(), time.process_time()
                profile = cProfile.Profile(builtins=False)
                profile.enable()
                item.config.hook.pytest_runtest_protocol(item=item, nextitem=following)
                profile.disable()
                called = frozenset(_identity(entry.code) for entry in profile.getstats() if isinstance(entry.code, CodeType))
                if session.testsfailed == failed:
                    runs[item.nodeid] = TestRun(
                        time.perf_counter() - elapsed, time.process_time() - processor, called, frozenset(scripts)
                    )
                if following is None or following.path != item.path:
                    scripts.clear()  # Until the module ends, its fixtures may keep them running.
            pickle.dump(runs, answer)
            answer.flush()
            os._exit(0)
        _wait(child, [float("inf")], [0])
        answer.seek(0)
        recorded: dict[str, TestRun] = pickle.load(answer)
    for item in session.items:
        if item.nodeid not in recorded:
            print(f"left out, it fails without any change: {item.nodeid}")
    return recorded


def _become(mutant: Mutant, functions: list[FunctionType], source: Path) -> None:
    """Apply the mutant in the fork, and write the mutated module to ``source`` for scripts that the tests run."""
    changed = mutant.code()
    source.write_text(ast.unparse(mutant.tree), encoding="utf-8")
    _intercept(lambda command: [command[0], "-c", LOADER, mutant.function.file, str(source), *command[1:]])
    try:
        for function in functions:
            function.__code__ = changed
    except ValueError:  # The mutation removed the only use of a closure variable.
        os._exit(EXIT_INVALID)


def _intercept(change: Callable[[list[str]], list[str]]) -> None:
    """Patch Popen, in a fork, to pass the commands that run Python scripts through ``change``."""
    usual = subprocess.Popen.__init__

    def start(process: subprocess.Popen[bytes], command: Any, *arguments: Any, **options: Any) -> None:
        if isinstance(command, list) and command[0] == sys.executable and command[1].endswith(".py"):
            command = change(command)
        usual(process, command, *arguments, **options)

    subprocess.Popen.__init__ = start  # type: ignore[method-assign, assignment]


def _run(session: pytest.Session, items: list[pytest.Item], processor: list[float], started: memoryview) -> None:
    """Run the tests in the fork, and exit at the first failure. A test that exceeds its CPU limit kills the process."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    for index, (item, following, usual) in enumerate(zip(items, [*items[1:], None], processor, strict=True)):
        started[0] = index
        limit = int(time.process_time() + PROCESSOR_FACTOR * usual + PROCESSOR_MARGIN)
        resource.setrlimit(resource.RLIMIT_CPU, (limit, resource.RLIM_INFINITY))
        item.config.hook.pytest_runtest_protocol(item=item, nextitem=following)
        if session.testsfailed:
            os._exit(EXIT_KILLED)
    os._exit(0)


def _silence() -> None:
    nothing = os.open(os.devnull, os.O_RDWR)
    for stream in (0, 1, 2):
        os.dup2(nothing, stream)


def _wait(child: int, seconds: Sequence[float], started: Sequence[int] | memoryview) -> int:
    """Wait for a fork and return its wait status. Kill its process group if a test exceeds its time limit.

    ``seconds`` holds each test's limit, and ``started[0]`` the index of the running test. Time spent waiting for a CPU is not
    counted.
    """
    handle, last, starved, used, test = pidfd_open(child), time.monotonic(), 0.0, 0.0, 0
    while not select.select([handle], [], [], 1.0)[0] and used <= seconds[test]:
        now, delay = time.monotonic(), _starved(child)
        used += max(0.0, now - last - max(0.0, delay - starved))
        last, starved = now, delay
        if started[0] != test:
            test, used = started[0], 0.0
    os.close(handle)
    try:
        os.killpg(child, signal.SIGKILL)
    except ProcessLookupError:
        pass
    return os.waitpid(child, 0)[1]


def _starved(group: int) -> float:
    """Return the total seconds that a process group's threads have spent waiting for a CPU."""
    total = 0
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if os.getpgid(int(process.name)) == group:
                total += sum(int(thread.read_text(encoding="ascii").split()[1]) for thread in process.glob("task/*/schedstat"))
        except OSError:
            continue  # The process has exited.
    return total / 1e9


def main() -> int:
    """Shuffle the mutants by seed, and try them until the time budget is used up."""
    parser = argparse.ArgumentParser(prog="mutation", description="Find rules that no unit test checks.")
    parser.add_argument("--module", default="", help="path prefix, with :LINE for one line: corosyncd/totem/ring.py:80")
    parser.add_argument("--seconds", type=float, default=1800, help="of processor time for the mutants' tests (1800)")
    parser.add_argument("--seed", type=int, default=1, help="equal seeds draw equal mutants in equal order (1)")
    parser.add_argument("--tests", nargs="*", help="what pytest collects (the unit tests of the packages that are changed)")
    parser.add_argument("--differences", action="store_true", help="change only the mechanisms that Corosync lacks")
    parser.add_argument("--count", type=int, help="stop after this many mutants (no limit)")
    options = parser.parse_args()
    prefix, _, line = options.module.partition(":")
    everything = {str(path): () for package in PACKAGES for path in Path(package).rglob("*.py")}
    scope = DIFFERENCES if options.differences else everything
    paths = sorted(path for path in scope if path.startswith(prefix))
    chosen = [mutant for path in paths for mutant in mutants(path) if not scope[path] or mutant.function.name in scope[path]]
    chosen = [mutant for mutant in chosen if not line or mutant.line == int(line)]
    if not chosen:
        parser.error(f"--module {options.module}: there is nothing to change; it begins with one of {', '.join(PACKAGES)}")
    changed = {package for package in PACKAGES for path in paths if path.startswith(package)}
    unit_tests = [str(path) for package in sorted(changed) for path in Path("tests/unit").glob(PACKAGES[package])]
    tests = options.tests or (DIFFERENCES_TESTS if options.differences else unit_tests)
    random.Random(options.seed).shuffle(chosen)
    print(f"{len(chosen)} mutants of {len(paths)} modules, seed {options.seed}", flush=True)
    chosen = chosen[: options.count]
    with tempfile.TemporaryDirectory(prefix="corosyncd-mutation-") as scratch:
        arguments = ["-s", "-p", "no:cacheprovider", "-p", "no:xdist", "--timeout=0", f"--basetemp={scratch}/tests"]
        return int(pytest.main([*arguments, *tests], plugins=[Mutation(chosen, options.seconds, Path(scratch, "changed.py"))]))


if __name__ == "__main__":
    sys.exit(main())
