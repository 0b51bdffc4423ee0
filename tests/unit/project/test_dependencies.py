"""Dependencies between modules, and on other packages."""

import re
import subprocess
import sys
import tomllib
from graphlib import TopologicalSorter
from pathlib import Path

import grimp
import pytest

PROJECT = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())


@pytest.fixture(scope="module")
def graph():
    return grimp.build_graph(*PROJECT["tool"]["importlinter"]["root_packages"], include_external_packages=True, cache_dir=None)


@pytest.mark.extensive
def test_there_is_no_import_cycle(graph):
    """Imports inside functions and under TYPE_CHECKING count too. CycleError lists the modules."""
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules}
    order = list(TopologicalSorter(imports).static_order())
    assert order.index("corosyncsim.model.load") < order.index("corosyncsim.cluster")


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("package", "user"),
    [
        ("posix_ipc", "corosyncd.daemon.main"),
        ("sysv_ipc", "corosyncd.daemon.main"),
        ("msgpack", "corosyncd.daemon.main"),
        ("structlog", "corosyncd.daemon.main"),
        ("structlog", "corosyncd.engines.host"),
        ("pyyaml", "corosyncd.config.load"),
        ("pytest", "corosynclab.pytest_plugin"),
    ],
)
def test_required_package_is_declared_and_used(graph, package, user):
    extras = PROJECT["project"]["optional-dependencies"]
    declared = extras["test"] if package == "pytest" else extras["daemon"] + extras["ctl"]
    assert package in [re.match(r"\w+", requirement)[0] for requirement in declared]
    assert graph.chain_exists(user, "yaml" if package == "pyyaml" else package)


def loaded_by(code):
    program = f"import sys\ntry:\n    {code}\nfinally:\n    print(*sys.modules)"
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()


@pytest.mark.extensive
def test_daemon_loads_structlog_without_rich():
    modules = loaded_by("from corosyncd.daemon.main import main; main(['-fv'])")
    assert "structlog" in modules
    assert "rich" not in modules


@pytest.mark.extensive
def test_corosyncctl_does_not_need_structlog():
    assert "structlog" not in loaded_by("from corosyncctl.commands.arguments import parser; parser(None)")
