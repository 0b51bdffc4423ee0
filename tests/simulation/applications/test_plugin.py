"""The marker, the replay command and the manual's example, each in a pytest run outside the checkout."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.extensive

HERE = Path(__file__).parent
EXAMPLE = (HERE / "invoices.py").read_text()
WARNINGS = ("-Werror", "-Wignore:The configuration option")  # pytest-asyncio asks for a setting of its own.
FIX = """
await billing.set("last", b"%d" % number, lock=lock)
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
    repeated = run_pytest(tmp_path, EXAMPLE, *shlex.split(replay[1]))
    assert "\n1 failed in" in repeated
    assert notes(repeated) == notes(output)


def test_the_test_in_the_readme_finds_the_mistake(tmp_path):
    test = re.search(r"```python\n(@pytest.*?)```", (HERE.parents[2] / "README.md").read_text(), re.DOTALL)[1]
    output = run_pytest(tmp_path, EXAMPLE.partition("@pytest.mark")[0] + test, "-x", "-pno:asyncio")
    assert re.search(r"^> +assert issued and len\(set\(issued\)\) == len\(issued\)", output, re.MULTILINE)
    assert re.search(r"^E +assert \(\[.+\] and \d+ == \d+\)", output, re.MULTILINE), "a duplicate must fail it, not an empty list"
    assert "replay it with" in output


def test_fix_passes(tmp_path):
    assert "\n10 passed" in run_pytest(tmp_path, EXAMPLE.replace(FIX.strip().replace(", lock=lock", ""), FIX.strip()))


@pytest.mark.parametrize("mode", ["strict", "auto"])
def test_pytest_asyncio_keeps_its_tests_and_leaves_ours(tmp_path, mode):
    options = (f"--asyncio-mode={mode}", "--corosyncsim-seeds=3")
    assert "\n4 passed" in run_pytest(tmp_path, BESIDE_PYTEST_ASYNCIO, *options)


@pytest.mark.parametrize(
    ("arguments", "function", "message"),
    [
        ("seeds=0", "async def test(simulated_cluster)", "expected a count of at least 1"),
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
