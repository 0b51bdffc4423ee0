"""A campaign whose interrupt Python has discarded in a finalizer still reacts to the next one."""

import subprocess
import sys

import pytest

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


@pytest.mark.extensive
def test_the_user_can_interrupt_again():
    assert subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, timeout=60, check=False).returncode == 130
