"""The commands of docs/operating.md and docs/monitoring.md, each run on a cluster as the page has it."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from corosynclab import DEADLINE, Lab
from libcmap import Cmap, Map
from tests.support.series import series

ROOT: Final = Path(__file__).parents[2]
PAGES: Final = ("docs/operating.md", "docs/monitoring.md")
ELSEWHERE: Final = {
    "corosyncctl config new": "tests/unit/corosyncctl/test_config.py",
    "corosync-notifyd": "tests/interop/test_notifyd.py",
    "ha_cluster_exporter": "tests/interop/test_exporter.py",
    "curl": "tests/interop/test_exporter.py",
}
"""Commands that another test runs."""
FILE: Final = {
    "corosyncctl doctor": "--config",
    "corosyncctl reload --dry-run": "--config",
    "corosyncctl config check": "",
    "corosyncd -t": "-c",
}
"""Commands that read the configuration, and how they are told where the lab has it."""
STATUS: Final = {"corosyncctl doctor": 1}
"""Where it is not 0: the lab's ring is not encrypted."""


def commands() -> Iterator[str]:
    """Every command line of the pages that begins with a program of Corosync's or of the exporter's, once."""
    lines = (line for page in PAGES for line in (ROOT / page).read_text().splitlines())
    found = (re.fullmatch(r" {4}((?:corosync|ha_cluster_exporter|curl).*?)(?: +#.*)?", line) for line in lines)
    yield from dict.fromkeys(match[1] for match in found if match)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Lab]:
    with Lab(3) as formed:
        formed.start()
        yield formed


@pytest.mark.parametrize("command", series(commands(), 12))
def test_a_command_of_the_documentation(cluster: Lab, command: str) -> None:
    if tests := [path for start, path in ELSEWHERE.items() if command.startswith(start)]:
        assert command.split()[0] in (ROOT / tests[0]).read_text()
        return
    node = cluster[1]
    line = f"{command} {FILE[command]} {node.file}" if command in FILE else command
    programs = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        line,
        shell=True,
        env=node.environment() | {"PATH": programs},
        capture_output=True,
        text=True,
        timeout=DEADLINE,
        check=False,
    )
    assert done.returncode == STATUS.get(command, 0), done.stderr
    assert "Traceback" not in done.stderr


def test_the_keys_that_the_page_on_monitoring_names_are_counted(cluster: Lab) -> None:
    named = set(re.findall(r"`(stats\.\w+\.\w+)`", (ROOT / "docs/monitoring.md").read_text()))
    with cluster[1].connect(Cmap, Map.STATS) as statistics:
        assert named
        assert named <= {key for key, _ in statistics.items()}
