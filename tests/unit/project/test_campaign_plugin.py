"""The plugin that runs the campaigns, on one that needs no lab."""

import subprocess
import sys

import pytest

from tests.support.campaigns import first_seed
from tests.support.checkout import ROOT

CAMPAIGN = """
import pytest

@pytest.mark.campaign
@pytest.mark.alone
def test_whole(tally):
    assert sorted(facts["case"] for facts in tally.read()) == list("abcdefgh")

@pytest.mark.campaign(seeds=1, cases="abcdefgh")
def test_seed(case, tally):
    tally.add(case=case)
    assert case != "b"
"""


def test_the_seeds_move_on_with_each_release():
    assert first_seed("4.0.0rc1") == first_seed("4.0.0") != first_seed("4.0.1")


@pytest.mark.extensive
def test_a_failed_seed_prints_its_command_and_the_tally_has_the_seeds_of_all_workers(tmp_path, monkeypatch):
    (tmp_path / "test_it.py").write_text(CAMPAIGN)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    command = [sys.executable, "-m", "pytest", "-pxdist.plugin", "-ptests.support.campaigns", "-n2", "--seeds=9-99"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    assert "1 failed, 8 passed" in output
    assert "test_it.py::test_seed[10-b]' SEEDS=10\n" in output
