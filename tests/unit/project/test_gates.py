"""Every test belongs to a level. Within a directory, the levels' marker expressions leave no gap."""

import re
import subprocess
import sys

import pytest

from tests.support.checkout import ROOT
from tests.support.gate import GATE


def test_every_test_file_is_in_a_directory_that_a_level_runs():
    commands = (ROOT / "Makefile").read_text() + (ROOT / ".ci/gate").read_text()
    named = set(re.findall(r"\btests/(\w+)(?![\w/])", commands))
    assert {path.relative_to(ROOT).parts[1] for path in ROOT.glob("tests/**/test_*.py")} <= named


@pytest.mark.extensive
def test_the_gate_has_its_listed_tests_and_every_campaign():
    """Only this test imports the long tests in CI."""
    command = [sys.executable, "-m", "pytest", "--collect-only", "-m", "gate", "tests/release", "tests/campaigns"]
    tests = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    wanted = [f"tests/release/{prefix}" for prefix in GATE]
    for path in ROOT.glob("tests/campaigns/**/test_*.py"):
        wanted += [f"{path.relative_to(ROOT)}::{name}" for name in re.findall(r"^def (test_\w+)", path.read_text(), re.MULTILINE)]
    assert [prefix for prefix in wanted if not any(test.startswith(prefix) for test in tests)] == []
