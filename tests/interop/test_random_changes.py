"""Three steps of ``python -m tests.campaigns.changes``, with real daemons and sshd."""

import pytest

from tests.campaigns.changes.run import run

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
