"""Builds of Python other than the distribution's, and virtual environments."""

from tests.release.cache import CHECKOUT, cached, shell
from tests.support.checkout import SUPPORTED

OLDEST, NEWEST = SUPPORTED[0], SUPPORTED[-1]


def conda_forge(version):
    """Return conda-forge's build of this version."""
    script = 'micromamba create --quiet --yes --prefix "$PWD/env" --override-channels --channel conda-forge "python=$VERSION" pip'
    return cached(f"conda-{version}", script, VERSION=version) / "env/bin/python"


def environment(python, folder):
    """Create a virtual environment in ``folder``/venv, and return its Python."""
    shell('"$PYTHON" -m venv venv', cwd=folder, PYTHON=python)
    return folder / "venv/bin/python"


def encrypted_ring(python):
    """Run a cluster with the corosyncd of a virtual environment, and return its build: "pure" or "compiled"."""
    program = CHECKOUT / "tests/release/programs/encrypted_ring.py"
    build, origin = shell('"$PYTHON" "$PROGRAM"', cwd="/", PYTHON=python, PROGRAM=program, PYTHONPATH="").split()[-2:]
    assert origin.startswith(str(python.parents[1]))
    return build
