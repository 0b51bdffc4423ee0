"""The lab's workers clean up when they are interrupted, or their parent dies."""

import os
import signal
import subprocess
import sys

import pytest

from corosynclab import wait_until
from devtools.lab.workers import in_parallel

pytestmark = pytest.mark.extensive

PROGRAM = """
import signal, sys
from devtools.lab.workers import interrupt_once

class Interrupted:
    def __del__(self):
        signal.raise_signal(signal.SIGINT)

interrupt_once()
Interrupted()
try:
    signal.raise_signal(signal.SIGINT)
except KeyboardInterrupt:
    signal.raise_signal(signal.SIGINT)  # This one must not abort the cleanup.
    sys.exit(130)
"""


def test_the_user_can_interrupt_again_after_a_finalizer_has_discarded_the_first():
    assert subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, timeout=60, check=False).returncode == 130


def test_worker_does_not_pass_a_blocked_sigint_to_its_daemons():
    calls = {"blocked": lambda: signal.SIGINT in signal.pthread_sigmask(signal.SIG_BLOCK, ())}
    assert dict(in_parallel(calls, 1, str)) == {"blocked": False}


def test_worker_cleans_up_after_a_killed_parent(tmp_path):
    def orphan():
        try:
            os.kill(os.getppid(), signal.SIGKILL)
            signal.sigtimedwait([], 60)
        except KeyboardInterrupt:
            (tmp_path / "cleaned").touch()

    calls = {"parent": lambda: list(in_parallel({1: orphan}, 1, str))}
    assert dict(in_parallel(calls, 1, str)) == {"parent": f"its process exited with status {-signal.SIGKILL}"}
    wait_until((tmp_path / "cleaned").exists, "the cleanup")
