"""The later Pythons as conda-forge builds them, and the oldest libraries that pyproject.toml allows."""

import re
import sys
import tomllib

import pytest

from tests.release.cache import CHECKOUT, copy_source, shell
from tests.release.interpreters import NEWEST, OLDEST, SUPPORTED, conda_forge, encrypted_ring, environment

EXTRAS = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
RUNTIME_EXTRAS = ("ctl", "daemon", "simulator", "compression", "metrics", "serve")


def install(python, folder, *requirements):
    copy_source(folder / "source")
    shell('set -f; "$PYTHON" -m pip install --quiet $WHAT', cwd=folder, PYTHON=python, WHAT=" ".join(requirements))


def run_tests(python, *paths, markers="not exhaustive"):
    brief = "--tb short --disable-warnings --show-capture no"  # Only the end of the output is reported.
    command = f'"$PYTHON" -m pytest {brief} --numprocesses 3 --dist loadfile -m "$MARKERS" $PATHS'
    shell(command, PYTHON=python, MARKERS=markers, PATHS=" ".join(paths))


# Signals, forks and imports differ most between versions, so the newest also runs real daemons.
@pytest.mark.parametrize(("version", "suite"), [*((each, "tests/unit") for each in SUPPORTED[1:]), (NEWEST, "tests/cluster")])
def test_conda_forge_python(readable, version, suite):
    python = environment(conda_forge(version), readable)
    install(python, readable, "./source[test]")
    assert encrypted_ring(python) == "pure"
    run_tests(python, suite, markers="" if version == NEWEST else "not exhaustive")


def test_conda_forge_python_replays_a_seed_alike(tmp_path):
    def history(python):
        return shell('"$PYTHON" tests/simulation/applications/history.py 3', PYTHON=python)

    python = environment(conda_forge(OLDEST), tmp_path)
    install(python, tmp_path, "./source[simulator]")
    assert history(python) == history(sys.executable)


def test_oldest_dependencies(tmp_path):
    bounds = [re.match(r"([\w-]+)>=([\d.]+)", each) for extra in RUNTIME_EXTRAS for each in EXTRAS[extra] if "[" not in each]
    python = environment(conda_forge(OLDEST), tmp_path)
    install(python, tmp_path, "./source[test]", *(f"{bound[1]}=={bound[2]}" for bound in bounds))
    assert encrypted_ring(python) == "pure"
    run_tests(python, *(f"tests/unit/{name}" for name in ("config", "coroipc", "corosyncctl", "knet", "link", "log")))
