"""A few steps of tests/campaigns/test_changes.py, with real daemons, sshd and Pacemaker."""

import pytest

from corosynclab.node import PACKAGES
from devtools.campaigns.changes import sequences
from devtools.campaigns.changes.run import run

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]

SEED = 8569
"""It removes a node that is cut off, syncs an edit, and runs two commands at once. Each step interrupts a command."""


@pytest.mark.extensive
def test_interrupted_and_concurrent_changes_are_safe_and_reruns_finish_them():
    removal, sync, both = map(dict, run(SEED, 3, print))
    # Timing decides whether a signal arrives before the command ends, and whether the loser of the lock gives up.
    assert removal["node remove"] != "refused"
    assert sync["config sync"] != "refused"
    assert {both["link add"], both["key rotate"]} != {"refused"}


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
