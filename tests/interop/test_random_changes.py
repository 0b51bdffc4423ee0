"""One step of ``python -m tests.changes``, with a stand-in for ssh."""

import pytest

from tests.changes.run import run

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]


def test_a_killed_removal_is_safe_and_its_rerun_finishes_it():
    assert list(run(51, 1, print, sshd=False)) == [[("node remove", "rerun")]]
