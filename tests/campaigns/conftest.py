"""The builds and programs that several campaigns need."""

import subprocess

import pytest

from corosynclab.node import PACKAGES
from devtools.campaigns.compare.build import Build
from tests.support.checkout import ROOT


@pytest.fixture(scope="session")
def make():
    """A function that runs make with these arguments, in one worker at a time."""
    return lambda *arguments: subprocess.run(["flock", ROOT / "Makefile", "make", *arguments], cwd=ROOT, check=True)


@pytest.fixture(scope="session")
def compiled(make):
    """The directory of the compiled build, which is brought up to date."""
    make("build/compiled")
    return ROOT / "build/compiled"


@pytest.fixture(scope="session")
def build(tmp_path_factory):
    """The build under test, with the C programs that observe it."""
    return Build.prepare(PACKAGES, tmp_path_factory.mktemp("programs"))
