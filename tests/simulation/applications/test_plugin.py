"""The marker, the replay command and the manual's example, each in a pytest run outside the checkout."""

import os
import re
import shlex
import subprocess
import sys
from functools import partial
from pathlib import Path
from textwrap import indent

import pytest

pytestmark = pytest.mark.extensive

HERE = Path(__file__).parent
EXAMPLE = (HERE / "invoices.py").read_text()
WARNINGS = ("-Werror", "-Wignore:The configuration option")  # pytest-asyncio asks for a setting of its own.
FIX = """
async with lock as token:
    tokens.add(token)
    number = len(issued) + 1
    await asyncio.sleep(1)  # Render the invoice.
    if token == max(tokens):
        issued.append(number)
"""
FAILS_TWICE = """
import asyncio, itertools, logging, pytest

runs = itertools.count()

@pytest.fixture
def events():
    return []

class TestSame:
    @pytest.mark.simulation
    async def test_with_new_fixtures(self, simulated_cluster, events, tmp_path):
        simulated_cluster(1)
        events.append(vars(self).setdefault("calls", []))
        self.calls.append(1)
        logging.info("%s in %s", events, tmp_path)
        assert [object() for _ in range(9)] == []

@pytest.mark.simulation
async def test_differs(simulated_cluster):
    pytest.fail(f"run {next(runs)}")
"""
REAL_TIME = """
import asyncio, pytest

@pytest.mark.timeout(60)
@pytest.mark.simulation(time_limit=1e6)
async def test_long_in_virtual_time(simulated_cluster):
    await asyncio.sleep(99999)

@pytest.mark.timeout(1, func_only=True)
@pytest.mark.simulation
async def test_long_in_real_time(simulated_cluster):
    for _ in range(10**10):
        pass
"""
BESIDE_PYTEST_ASYNCIO = """
import asyncio, pytest

@pytest.mark.asyncio
async def test_real(simulated_cluster):
    simulated_cluster(1).run(1)
    assert await asyncio.to_thread(int, "1")

class TestVirtual:
    @pytest.mark.asyncio
    @pytest.mark.simulation(seeds=2, time_limit=5000)
    async def test_virtual(self, simulated_cluster):
        await asyncio.sleep(3600)
"""
COVERED = """
import pytest

def test_plain():
    assert __name__

@pytest.mark.simulation
async def test_simulated(simulated_cluster):
    assert simulated_cluster(1)
"""
TRAVELS = """
import asyncio, datetime, os, time, zoneinfo, pytest, time_machine as tm

NOON = datetime.datetime(2031, 1, 1, 12, tzinfo=zoneinfo.ZoneInfo("America/Lima"))

@pytest.fixture
def noon():
    with tm.travel(NOON):
        yield time.time()

@pytest.mark.simulation
async def test_in_fixture(simulated_cluster, noon):
    await asyncio.sleep(60)
    assert (time.time() - noon, datetime.datetime.now().hour) == (60, 12)

@pytest.mark.simulation
async def test_in_test(simulated_cluster, time_machine):
    time_machine.move_to(NOON)
    began = time.time()
    await asyncio.sleep(60)
    assert (time.time() - began, datetime.datetime.now().hour) == (60, 12)

@pytest.mark.simulation
@tm.travel(NOON)
async def test_decorated(simulated_cluster):
    assert datetime.datetime.now().hour == 12

def test_afterwards():
    assert (os.environ["TZ"], time.timezone, tm.escape_hatch.is_travelling()) == ("JST-9", -9 * 3600, False)
"""
FORKS = """
import os, time, pytest

UPTIME = time.monotonic()

@pytest.fixture
def status():
    if (child := os.fork()) == 0:
        os._exit(time.monotonic() < UPTIME)
    return os.waitpid(child, 0)[1]

@pytest.mark.simulation
async def test(simulated_cluster, status):
    assert status == 0
"""
OWN_MARKER = """
import pytest

pytestmark = pytest.mark.simulation

def test_plain(simulated_cluster):
    simulated_cluster(1).run(1)

@pytest.mark.simulation("fluid", steps=3)
def test_unrelated():
    pass
"""


def run_pytest(folder, source, *arguments):
    (folder / "test_invoices.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "-q", "--strict-markers", *WARNINGS, *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False).stdout


def notes(output):
    return output[output.index("log in virtual time") : output.index("--corosyncsim-replay")]


def test_seed_finds_the_mistake_and_the_printed_command_repeats_it(tmp_path):
    output = run_pytest(tmp_path, EXAMPLE, "-x", "-pno:asyncio")
    assert "assert len(set(issued)) == len(issued)" in output
    replay = re.search(r"seed \d+ failed; replay it with: pytest (.*)", output)
    assert replay[0] in (HERE.parents[2] / "docs/howto/testing.md").read_text()
    assert "does not replay" not in output
    repeated = run_pytest(tmp_path, EXAMPLE, *shlex.split(replay[1]))
    assert "\n1 failed in" in repeated
    assert notes(repeated) == notes(output)


def test_printed_command_works_in_a_subdirectory_of_the_project(tmp_path):
    (tmp_path / "pytest.ini").touch()
    (folder := tmp_path / "tests").mkdir()
    output = run_pytest(folder, FAILS_TWICE, "-kTestSame")
    assert "replay it with: pytest 'test_invoices.py::TestSame::test_with_new_fixtures[seed1]' --corosyncsim-replay=1" in output


def test_the_test_in_the_readme_finds_the_mistake(tmp_path):
    test = re.search(r"```python\n(@pytest.*?)```", (HERE.parents[2] / "README.md").read_text(), re.DOTALL)[1]
    output = run_pytest(tmp_path, EXAMPLE.partition("@pytest.mark")[0] + test, "-x", "-pno:asyncio")
    assert re.search(r"^> +assert issued and len\(set\(issued\)\) == len\(issued\)", output, re.MULTILINE)
    assert re.search(r"^E +assert \(\[.+\] and \d+ == \d+\)", output, re.MULTILINE), "a duplicate must fail it, not an empty list"
    assert "replay it with" in output


def test_mistake_shows_in_many_seeds_and_its_fix_in_none(tmp_path):
    assert run_pytest(tmp_path, EXAMPLE, "--tb=no").count("FAILED") >= 3
    fixed = re.sub(r"(?s)\n +async with lock:.*?append\(number\)\n", indent(FIX, " " * 16), EXAMPLE)
    for old, new in (
        ("s(issued)", "s(issued, tokens)"),
        ("s, issued)", "s, issued, tokens)"),
        ("d = []", "d, tokens = [], set()"),
    ):
        fixed = fixed.replace(old, new)
    assert "\n10 passed" in run_pytest(tmp_path, fixed)


@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_failing_seed_runs_again_with_new_fixtures(tmp_path, workers):
    output = run_pytest(tmp_path, FAILS_TWICE, workers)
    assert "\n2 failed in" in output
    assert output.count("does not replay") == 1
    assert "second: the test failed with run 1" in output


def test_pytest_keeps_real_time(tmp_path):
    output = run_pytest(tmp_path, REAL_TIME, "--durations=0")
    assert "\n1 failed, 1 passed in" in output
    assert 0.9 < float(re.search(r"^(\S+)s call .*test_long_in_real_time", output, re.MULTILINE)[1]) < 60
    assert "does not replay" not in output


def test_coverage_keeps_its_data(tmp_path):
    (tmp_path / ".coveragerc").write_text("[run]\ndynamic_context = test_function\nsource = .\ncore = ctrace")
    (tmp_path / "test_covered.py").write_text(COVERED)
    coverage = partial(subprocess.run, cwd=tmp_path, capture_output=True, text=True, check=True)
    coverage([sys.executable, "-m", "coverage", "run", "-m", "pytest"])
    assert coverage([sys.executable, "-m", "coverage", "report", "--format=total"]).stdout == "100\n"


def test_travel_through_a_fixture_leaves_no_trace(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "JST-9")
    assert "\n4 passed" in run_pytest(tmp_path, TRAVELS)


def test_server_that_a_fixture_forks_has_the_real_clocks(tmp_path):
    assert "\n1 passed" in run_pytest(tmp_path, FORKS)


def test_static_method_is_simulated(tmp_path):
    source = "import pytest\nclass Test:\n @staticmethod\n @pytest.mark.simulation\n async def test(simulated_cluster): pass"
    assert "\n1 passed" in run_pytest(tmp_path, source)


def test_only_a_simulation_needs_time_machine(tmp_path):
    (tmp_path / "conftest.py").write_text("import sys\nsys.modules['time_machine'] = None")
    output = run_pytest(tmp_path, OWN_MARKER + "async def test_async(simulated_cluster): pass", "-pno:time_machine")
    assert "\n2 passed, 1 error" in output
    assert "the Python package time_machine is not installed" in output


@pytest.mark.parametrize("mode", ["strict", "auto"])
def test_pytest_asyncio_keeps_its_tests_and_leaves_ours(tmp_path, mode):
    options = (f"--asyncio-mode={mode}", "--corosyncsim-seeds=3")
    assert "\n4 passed" in run_pytest(tmp_path, BESIDE_PYTEST_ASYNCIO, *options)


@pytest.mark.parametrize(
    ("arguments", "function", "message"),
    [
        ("seeds=0", "async def test(simulated_cluster)", "expected a count of at least 1"),
        ("seeds=10**8", "async def test(simulated_cluster)", "at most 100000, got 100000000"),
        ("seed=3", "async def test(simulated_cluster)", "got the arguments ['seed']"),
        ("seeds=2", "def test(simulated_cluster)", "needs an async def test"),
        ("seeds=2", "async def test()", "uses the fixture simulated_cluster"),
    ],
)
def test_wrong_use_of_the_marker_is_explained(tmp_path, arguments, function, message):
    assert message in run_pytest(tmp_path, f"import pytest\n@pytest.mark.simulation({arguments})\n{function}: pass")


def test_project_may_have_its_own_marker_of_that_name(tmp_path):
    assert "\n2 passed" in run_pytest(tmp_path, OWN_MARKER)


def test_seed_gives_one_history_in_every_process():
    def history(seed, **variables):
        command = [sys.executable, HERE / "history.py", seed]
        return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=True).stdout

    first = history("3", PYTHONHASHSEED="1")
    assert first.count("Change(") > 20
    assert first == history("3", PYTHONHASHSEED="2", PYTHONASYNCIODEBUG="1") != history("4", PYTHONHASHSEED="1")
