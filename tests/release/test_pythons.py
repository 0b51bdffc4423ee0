"""The newest Python as conda-forge builds it, and the oldest libraries that pyproject.toml allows."""

import re
import tempfile
import tomllib
from pathlib import Path

import pytest

from tests.release.cache import CHECKOUT, copy_source, shell
from tests.release.interpreters import conda_forge, encrypted_ring, environment

EXTRAS = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
RUNTIME_EXTRAS = ("ctl", "daemon", "knet", "compression", "fast", "metrics", "serve")


def install(python, folder, *requirements):
    copy_source(folder / "source")
    shell('set -f; "$PYTHON" -m pip install --quiet $WHAT', cwd=folder, PYTHON=python, WHAT=" ".join(requirements))


def run_tests(python, *paths, markers="not exhaustive"):
    command = '"$PYTHON" -m pytest --numprocesses 3 --dist loadfile -m "$MARKERS" $PATHS'
    shell(command, PYTHON=python, MARKERS=markers, PATHS=" ".join(paths))


@pytest.fixture
def readable():
    """A directory that the tests which drop root can read, unlike ``tmp_path``."""
    with tempfile.TemporaryDirectory(prefix="corosyncd-python-") as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.mark.parametrize("suite", ["tests/unit", "tests/cluster"])  # Signals, forks and imports differ most between versions.
def test_conda_forge_python_3_14(readable, suite):
    python = environment(conda_forge("3.14"), readable)
    install(python, readable, "./source[test]")
    assert encrypted_ring(python) == "pure"
    run_tests(python, suite, markers="")


def test_oldest_dependencies(tmp_path):
    bounds = [re.match(r"([\w-]+)>=([\d.]+)", each) for extra in RUNTIME_EXTRAS for each in EXTRAS[extra] if "[" not in each]
    python = environment(conda_forge("3.11"), tmp_path)
    install(python, tmp_path, "./source[test]", *(f"{bound[1]}=={bound[2]}" for bound in bounds))
    assert encrypted_ring(python) == "pure"
    run_tests(python, *(f"tests/unit/{name}" for name in ("config", "coroipc", "corosyncctl", "knet", "link", "log")))
