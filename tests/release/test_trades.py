"""The search for harm confirms only the known problems, with the figures in tests/data/trades.txt."""

import os
import subprocess
import sys

from tests.release.cache import CHECKOUT, shell

WORLDS = 1000


def harms(text):
    return {line for line in text.splitlines() if line.startswith("world ")}


def test_the_search_confirms_only_the_listed_harms():
    shell("make build/compiled")  # It takes half as long as the pure build.
    search = [sys.executable, "-P", "-m", "devtools.simulator", "search", f"--seeds=1-{WORLDS}", "--jobs=2", "--no-shrink"]
    environment = os.environ | {"PYTHONPATH": f"{CHECKOUT}/build/compiled:{CHECKOUT}"}
    report = subprocess.run(search, env=environment, stdout=subprocess.PIPE, text=True, check=False).stdout
    assert f"\n{WORLDS} worlds, " in report
    assert harms(report) == harms((CHECKOUT / "tests/data/trades.txt").read_text())
