"""Settings for all tests."""

from __future__ import annotations

import gc
import os
from collections.abc import Generator

import pytest
from hypothesis import settings

pytest_plugins = ["tests.support.campaigns"]

# pytest shows the values in a failed assertion only for test files and these helpers.
pytest.register_assert_rewrite("tests.interop", "tests.unit", "tests.release.restarts", "devtools.replication.steps")
pytest.register_assert_rewrite("tests.support.package_tests", "tests.support.packaged", "devtools.stack")

# A test must not fail merely because the machine is busy.
settings.register_profile("corosyncd", deadline=None)
settings.load_profile("corosyncd")
# A fifth of the examples, for make test: --hypothesis-profile quick.
settings.register_profile("quick", settings.get_profile("corosyncd"), max_examples=20)


def pytest_configure(config: pytest.Config) -> None:
    """Let tests fork in an xdist worker, which always has a second thread for its connection to the controller.

    Python still warns in a run without workers, and tests/cluster/test_forks.py checks the daemon itself.
    """
    if hasattr(config, "workerinput"):
        config.addinivalue_line("filterwarnings", "ignore:This process .* is multi-threaded:DeprecationWarning")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector from repeatedly scanning the modules and tests, which live until the run ends."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Turn a skip into a failure if COROSYNCD_FORBID_SKIPS=1, because in CI it would look like success."""
    report = yield
    if report.skipped and isinstance(report.longrepr, tuple) and os.environ.get("COROSYNCD_FORBID_SKIPS") == "1":
        _path, _line, reason = report.longrepr
        report.outcome = "failed"
        report.longrepr = f"COROSYNCD_FORBID_SKIPS=1 forbids skipping. {reason}"
    return report


pytest_make_collect_report = pytest_runtest_makereport  # A whole module can be skipped too.
