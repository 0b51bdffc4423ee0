"""The source distribution, the wheel built from it, and its commands without optional dependencies."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
import tomllib
import zipfile
from pathlib import Path

import pytest

from corosyncctl.commands.arguments import COMMANDS
from tests.support.checkout import ROOT, tracked_files

pytestmark = pytest.mark.extensive

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
SCRIPTS = PROJECT["project"]["scripts"]
BUILD = "import sys; from setuptools import build_meta; print(getattr(build_meta, sys.argv[1])(sys.argv[2]))"
"""As pip and build call it, but with the setuptools that is installed: no package index is asked."""
RUN = """
import sys
from importlib import import_module
from unittest.mock import MagicMock
sys.path.insert(0, sys.argv[1])
sys.modules["pytest"] = MagicMock()
for line in sys.stdin.read().splitlines():
    target, *arguments = line.split()
    module, _, function = target.partition(":")
    try:
        loaded = import_module(module)
        if function:
            getattr(loaded, function)(arguments)
    except SystemExit as end:
        print(end.code)
"""
"""Load modules of a folder and call their functions, a line each with its arguments; a traceback ends it."""


def build(kind: str, source: Path, output: Path) -> Path:
    """Build one distribution of ``source``."""
    command = [sys.executable, "-c", BUILD, f"build_{kind}", str(output)]
    done = subprocess.run(command, cwd=source, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return output / done.stdout.splitlines()[-1]


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The source distribution of what git has, unpacked."""
    folder = tmp_path_factory.mktemp("source")
    for path in tracked():
        (folder / "checkout" / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / path, folder / "checkout" / path)
    shutil.unpack_archive(build("sdist", folder / "checkout", folder), folder / "unpacked")
    (source,) = (folder / "unpacked").iterdir()
    return source


@pytest.fixture(scope="module")
def wheel(source: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel that is built from the source distribution, unpacked."""
    folder = tmp_path_factory.mktemp("wheel")
    with zipfile.ZipFile(build("wheel", source, folder)) as archive:
        archive.extractall(folder / "unpacked")
    return folder / "unpacked"


def tracked() -> set[Path]:
    """The files of the checkout that git knows and that still exist, but for git's own."""
    return {path for path in tracked_files() if not path.parts[0].startswith(".git")}


def files(folder: Path) -> set[Path]:
    """The files below ``folder``, seen from there."""
    return {path.relative_to(folder) for path in folder.rglob("*") if path.is_file() and "__pycache__" not in path.parts}


def test_the_source_distribution_has_the_whole_checkout(source: Path) -> None:
    made = {Path("PKG-INFO"), Path("setup.cfg")}
    assert {path for path in files(source) - made if path.parts[0] != "corosyncd.egg-info"} == tracked()


def test_the_wheel_has_every_file_of_the_packages_and_nothing_else(wheel: Path) -> None:
    packages = {pattern.rstrip("*") for pattern in PROJECT["tool"]["setuptools"]["packages"]["find"]["include"]}
    wanted = {path for path in tracked() if path.parts[0] in packages}
    assert {path for path in files(wheel) if ".dist-info" not in path.parts[0]} == wanted


def run(wheel: Path, *calls: str) -> str:
    """Call functions of the wheel where only Python's standard library is installed and no daemon runs; what they print."""
    command = [sys.executable, "-I", "-S", "-c", RUN, str(wheel)]
    environment = os.environ | {"COROSYNC_INSTANCE": "none"}
    done = subprocess.run(command, env=environment, input="\n".join(calls), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_every_command_works_or_says_what_to_install(wheel: Path) -> None:
    arguments = {"map": "list", "config": "check", "expel": "2", "wait": "--timeout 0", "install": f"--root {wheel}"}
    ctl = [f"{SCRIPTS['corosyncctl']} {name} {arguments.get(name, '')}" for name in COMMANDS]
    output = run(wheel, *(f"{script} -h" for script in SCRIPTS.values()), *ctl)
    assert "pip install '.[daemon]'" in output
    assert "pip install pyyaml rich shtab" in output


@pytest.mark.parametrize(("name", "extra"), [("corosyncsim import simulate", "simulator"), ("corosynclab import Lab", "daemon")])
def test_an_import_says_what_to_install(wheel: Path, name: str, extra: str) -> None:
    done = subprocess.run([sys.executable, "-S", "-c", f"from {name}"], cwd=wheel, capture_output=True, text=True, check=False)
    assert "ModuleNotFoundError" in done.stderr
    assert f"pip install '.[{extra}]'" in done.stderr


def test_pytest_starts_with_the_plugins(wheel: Path) -> None:
    assert run(wheel, *PROJECT["project"]["entry-points"]["pytest11"].values()) == ""


def test_an_application_is_simulated_with_the_wheel(wheel: Path, tmp_path: Path) -> None:
    shutil.copy(ROOT / "tests/simulation/applications/invoices.py", tmp_path / "test_invoices.py")
    # -S skips the editable installation, so that only the wheel has the packages.
    environment = os.environ | {"PYTHONPATH": f"{wheel}:{sysconfig.get_path('purelib')}"}
    command = [sys.executable, "-S", "-m", "pytest", "-x"]
    output = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False).stdout
    assert "failed; replay it with: pytest" in output
    assert "assert len(set(issued)) == len(issued)" in output
