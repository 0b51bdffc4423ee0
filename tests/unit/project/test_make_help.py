"""``make help`` fits one screen and names every target, and former variable names still work."""

import os
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[3]


def test_help_fits_one_screen_and_names_every_target():
    text = subprocess.check_output(["make", "help"], cwd=ROOT, env={"PATH": os.environ["PATH"]}, text=True)
    assert len(text.splitlines()) <= 24
    assert max(map(len, text.splitlines())) <= 100
    targets = re.search(r"^\.PHONY: help (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)[1]
    assert set(targets.split()) <= set(text.split())


def test_chaos_accepts_the_former_variable_names():
    command = ["make", "--dry-run", "chaos", "OURS=3", "STOCK=2"]
    assert "--corosyncd 3 --upstream 2 " in subprocess.check_output(
        command, cwd=ROOT, env={"PATH": os.environ["PATH"]}, text=True
    )
