"""Chosen sequences of tests/campaigns/test_changes.py, with real daemons, sshd and Pacemaker."""

import pytest

from corosynclab.node import PACKAGES
from devtools.campaigns.changes import sequences

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("seed", "steps", "commands"),
    [
        (275, 3, ["setup", "node remove", "setup"]),
        (323, 3, ["setup", "setup", "node add"]),
        (16, 2, ["setup", "install --remove"]),
    ],
    ids=["a removed host is set up again", "a host brings its CIB", "a node is uninstalled"],
)
def test_a_host_that_joins_or_leaves_does_not_harm_the_cluster(tmp_path, seed, steps, commands):
    outcomes = sequences.run(seed, steps, print, PACKAGES, tmp_path)
    assert [command for command, outcome in outcomes if command not in ("start", "stop") and outcome != "refused"] == commands
