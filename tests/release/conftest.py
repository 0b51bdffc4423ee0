"""The levels of these tests, a directory for tests that drop root, and the table of test_fencing.py."""

import tempfile
from pathlib import Path

import pytest

from tests.support.gate import GATE

TIMEOUT_SECONDS = 7200
"""It allows for the downloads and builds that fill an empty cache."""


@pytest.hookimpl(tryfirst=True)  # pytest selects by marker, and xdist reads the groups, in the same hook.
def pytest_collection_modifyitems(items):
    rank = {Path(__file__).with_name(prefix.partition("::")[0]): index for index, prefix in enumerate(GATE)}
    items.sort(key=lambda item: rank.get(item.path, len(GATE)))
    for item in items:
        if item.path.parent == Path(__file__).parent:
            item.add_marker(pytest.mark.exhaustive)
            item.add_marker(pytest.mark.xdist_group(item.path.name))  # A file's tests share their machines.
            if not item.get_closest_marker("timeout"):
                item.add_marker(pytest.mark.timeout(TIMEOUT_SECONDS))
            if item.nodeid.removeprefix("tests/release/").startswith(GATE):
                item.add_marker(pytest.mark.gate)


@pytest.fixture
def readable():
    """A directory that other users can read, unlike ``tmp_path``."""
    with tempfile.TemporaryDirectory(prefix="corosyncd-python-") as name:
        Path(name).chmod(0o755)
        yield Path(name)


def pytest_terminal_summary(terminalreporter):
    reports = [*terminalreporter.getreports("passed"), *terminalreporter.getreports("failed")]
    rows = [dict(report.user_properties) for report in sorted(reports, key=lambda report: report.start)]
    if rows := [row for row in rows if "fault" in row]:
        terminalreporter.section("seconds from the fault until the resource runs again")
        columns = ("cluster", "fault", "corosyncd", "upstream", "fenced")
        for cells in (columns, *([row.get(column, "-") for column in columns] for row in rows)):
            terminalreporter.line("{:9}{:12}{:>10}{:>10}{:>8}".format(*cells))
