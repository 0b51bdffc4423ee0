"""Every test runs in CI, the release gate or a campaign, according to the commands that they execute."""

import json
import os
import re
import shlex
import subprocess
import sys
from collections import defaultdict
from itertools import pairwise
from pathlib import Path

import pytest

from tests.release.steps import CAMPAIGNS, GATE, NOT_IN_DEBIAN, VARIABLES, all_steps, pieces

pytestmark = pytest.mark.extensive

ROOT = Path(__file__).parents[3]
NOT_TESTS = {"tests.release", "tests.release.samples", "tests.release.guests"}
"""The gate itself, a tool whose output needs judgement, the generator of the manual's samples, and the lab of guest kernels."""
PINNING = {"tests.unit.project.test_public_api", "tests.unit.project.test_released_options", "tests.cluster.test_stability"}
"""``make pin`` runs these as scripts."""
COLLECT = """
import json, sys, pytest

class Listing:
    def pytest_collection_finish(self, session):
        with open(sys.argv[1], "w") as file:
            json.dump({item.nodeid: [mark.name for mark in item.iter_markers()] for item in session.items}, file)

sys.exit(pytest.main(["--collect-only", "-qq", "--assert=plain", "tests"], plugins=[Listing()]))
"""


def python_commands(script):
    """The words after each ``python -m`` that a shell script runs, directly or through make and the scripts in .ci."""
    commands = []
    for line in script.replace("\\\n", " ").splitlines():
        line = line.partition(" #")[0].strip()
        if line.startswith("make "):
            environment = {"PATH": os.environ["PATH"]}  # The variables of an outer make would change the recipes.
            command = [*shlex.split(line.removesuffix("&")), "--dry-run", "--no-builtin-rules"]
            commands += python_commands(subprocess.check_output(command, cwd=ROOT, env=environment, text=True))
        elif line.startswith(".ci/"):
            commands += python_commands((ROOT / line.split()[0]).read_text())
        elif (found := re.search(r'python"? -m (.*)', line)) and not line.startswith("#"):
            commands.append(shlex.split(found[1]))
    return commands


def selects(arguments, test, marks):
    """Whether pytest with these arguments runs a test. Paths with shell expansions select nothing."""
    options = dict(pairwise(arguments))
    keyword = options.get("-k", "")
    paths = [word for word in arguments if word.startswith("tests/")]
    marked = defaultdict(bool, dict.fromkeys(marks, True))
    return (
        any(test.startswith((f"{path}/", f"{path}::")) for path in paths)
        and f"--ignore={test.partition('::')[0]}" not in arguments
        and (keyword.removeprefix("not ") in test) != keyword.startswith("not ")
        and eval(options.get("-m", "True"), {}, marked)  # A marker expression is valid Python.
    )


@pytest.fixture(scope="module")
def gates():
    return python_commands("\n".join(piece.command for piece in pieces(all_steps())))


def test_every_test_is_in_a_gate_and_at_most_once_in_ci(gates, tmp_path):
    subprocess.run([sys.executable, "-c", COLLECT, tmp_path / "tests"], cwd=ROOT, check=True)
    tests = json.loads((tmp_path / "tests").read_text())
    assert {test.split("/")[1] for test in tests} >= {"unit", "simulation", "cluster", "fuzz", "interop", "release"}
    runs = [arguments for module, *arguments in gates if module == "pytest"]
    assert [test for test, marks in tests.items() if not any(selects(arguments, test, marks) for arguments in runs)] == []
    on_one_python = (ROOT / ".ci/run").read_text().replace("make test-debian", "")
    runs = [arguments for module, *arguments in python_commands(on_one_python) if module == "pytest"]
    assert [test for test, marks in tests.items() if sum(selects(arguments, test, marks) for arguments in runs) > 1] == []


def test_every_long_run_is_in_a_gate(gates):
    runs = set(re.findall(r"python -m (tests\.[\w.]+)", (ROOT / "Makefile").read_text()))
    runs |= {".".join(path.parent.relative_to(ROOT).parts) for path in ROOT.glob("tests/**/__main__.py")}
    assert runs - NOT_TESTS - PINNING - {module for module, *_ in gates} == set()


def test_no_long_run_is_defined_in_both_the_makefile_and_a_step():
    run = re.compile(r"(?<=-m )tests\.[\w.]+|(?<= )tests/\w+/test_\w+\.py")
    in_steps = run.findall("\n".join(piece.command for piece in pieces(all_steps())))
    assert set(in_steps) & set(run.findall((ROOT / "Makefile").read_text())) == set()


def test_the_gate_needs_only_packages():
    assert {need for step in GATE.values() for need in step.needs} & {*NOT_IN_DEBIAN, *VARIABLES} == {"micromamba"}


def test_a_name_selects_one_thing():
    assert len(all_steps()) == len(GATE) + sum(map(len, CAMPAIGNS.values()))
    assert all(list(steps) == [name] for name, steps in CAMPAIGNS.items() if name in all_steps())


def test_the_manual_says_when_to_run_each_campaign():
    section = (ROOT / "CONTRIBUTING.md").read_text().split("### Campaigns\n")[1].split("\n#")[0]
    assert re.findall(r"^\| `(.*?)` \|", section, re.MULTILINE) == list(CAMPAIGNS)
