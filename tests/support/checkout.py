"""The files of the repository, for the tests that check the repository itself."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
SUPPORTED = re.findall(r"Python :: (3\.\d+)", (ROOT / "pyproject.toml").read_text())
"""The supported versions of Python, oldest first."""


def tracked_files() -> set[Path]:
    """Return the existing files that git tracks, relative to ``ROOT``. Skips the test in a source archive."""
    if not (ROOT / ".git").exists() or not shutil.which("git"):
        pytest.skip("needs git and a git checkout")
    names = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")
    return {Path(name) for name in names if (ROOT / name).is_file()}
