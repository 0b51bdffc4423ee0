"""``make mutate`` applies its mutants, also in a package's subpackages."""

import subprocess
import sys

import pytest

from tests.support.checkout import ROOT


@pytest.mark.extensive
@pytest.mark.pure
def test_a_mutant_is_killed():
    options = ["--module=corosyncd/totem/messages/packing.py", "--count=5", "--tests=tests/unit/totem/messages/test_packing.py"]
    done = subprocess.run(
        [sys.executable, "-m", "tests.mutation", *options], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert "\nkilled      corosyncd/totem/messages/packing.py:" in done.stdout
