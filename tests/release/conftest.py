"""A directory for tests that drop root, and the table of test_fencing.py."""

import tempfile
from pathlib import Path

import pytest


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
