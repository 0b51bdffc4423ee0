"""Runs the commands of the operator guides on a cluster, as written."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path
from typing import Final

import pytest

from corosynclab import Lab
from libcmap import Cmap, Map
from tests.support.documented_commands import ROOT, commands
from tests.support.series import series

INTEROP: Final = ("corosync-notifyd", "ha_cluster_exporter", "curl")
"""These need the distribution's packages: tests/interop runs them, also as the page has them."""
FILE: Final = {
    "corosyncctl doctor": "--config",
    "corosyncctl reload --dry-run": "--config",
    "corosyncctl config check": "",
    "corosyncd -t": "-c",
}
"""Commands that read the configuration, and how they are told where the lab has it."""
STATUS: Final = {"corosyncctl doctor": (0, 1)}
"""The doctor may warn about the host, for example about its clock."""


@pytest.mark.parametrize("command", series([line for line in commands() if not line.startswith(INTEROP)]))
def test_documented_command(cluster: Lab, command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster[1]
    line = f"{command} {FILE[command]} {node.file}" if command in FILE else command
    if command.startswith("corosyncctl config new"):
        line += f" --output {tmp_path}/corosync.yaml --key-file {tmp_path}/authkey"
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    monkeypatch.chdir(tmp_path)
    done = node.run("sh", "-c", line, check=False)
    assert done.returncode in STATUS.get(command, (0,)), done.stderr
    assert "Traceback" not in done.stderr


def test_documented_monitoring_keys_exist(cluster: Lab) -> None:
    named = set(re.findall(r"`(stats\.\w+\.\w+)`", (ROOT / "docs/howto/monitoring.md").read_text()))
    with cluster[1].connect(Cmap, Map.STATS) as statistics:
        assert named
        assert named <= {key for key, _ in statistics.items()}
