"""No input makes a decoder violate the claims in ``tests.support.fuzz.target``."""

import subprocess

import pytest

from tests.support.checkout import ROOT
from tests.support.fuzz.run import Broken, run
from tests.support.fuzz.targets import SHARES, TARGETS

INPUTS_PER_MINUTE = 100_000
"""For all targets together. The count depends only on the options, so that a seed can be repeated."""
LARGEST_GUIDED_SEED = (1 << 31) - 1

pytestmark = pytest.mark.parametrize("target", TARGETS, ids=lambda name: name.replace(" ", "-"))


@pytest.fixture
def inputs(target, minutes):
    return max(1, int(minutes * INPUTS_PER_MINUTE) * SHARES[target] // sum(SHARES.values()))


@pytest.fixture(scope="session")
def debian_python(make):
    """An interpreter with atheris, which has no wheel for Python 3.15."""
    make("build/debian-python")
    return ROOT / "build/debian-python/bin/python"


@pytest.mark.campaign(seeds=1, minutes=1)
def test_mutated_inputs(seed, target, inputs, logs):
    try:
        print(run(TARGETS[target](), inputs, seed))
    except Broken as broken:
        (logs / "input").write_bytes(broken.data)
        raise


@pytest.mark.pure  # atheris cannot instrument compiled modules.
@pytest.mark.campaign(seeds=1, minutes=1)
def test_guided_inputs(seed, target, inputs, debian_python, tmp_path, logs):
    arguments = (target, inputs, 1 + seed % LARGEST_GUIDED_SEED, tmp_path, logs)
    subprocess.run([debian_python, "-m", "tests.support.fuzz.guided", *map(str, arguments)], cwd=ROOT, check=True)
