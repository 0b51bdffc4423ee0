"""An interrupt that arrives during a finalizer still stops the simulator and the lab."""

import subprocess
import sys

import pytest

PRELUDE = """
import signal, sys
signal.signal(signal.SIGINT, signal.default_int_handler)  # A shell's background job starts with it ignored.

class Interrupted:
    def __init__(self, *arguments):
        pass

    def __del__(self):
        signal.raise_signal(signal.SIGINT)
"""
SIMULATOR = """
from multiprocessing.connection import Connection
from corosyncsim.__main__ import main

def once(connection):
    del Connection.__del__
    signal.raise_signal(signal.SIGINT)

Connection.__del__ = once
sys.exit(main("run --seeds 1-3 --nodes 2 --minutes 0.01 --jobs 2".split()))
"""
LAB = """
from corosynclab import Lab, __main__ as command

Lab.start = Interrupted
command.introduce = command.interact = lambda lab: None
sys.exit(command.main())
"""
CAMPAIGN = """
from corosynclab.workers import interrupt_once

interrupt_once()
try:
    Interrupted(), Interrupted()
    sys.exit(0)
except KeyboardInterrupt:
    sys.exit(130)
"""
OTHER_ERROR = """
from corosyncd.interrupts import reraise_lost_interrupts

reraise_lost_interrupts()
Interrupted.__del__ = lambda self: 1 / 0
Interrupted()
sys.exit(0)
"""

pytestmark = pytest.mark.extensive


def run(program):
    return subprocess.run([sys.executable, "-c", PRELUDE + program], capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize("program", [SIMULATOR, LAB, CAMPAIGN], ids=["simulator", "lab", "campaign"])
def test_an_interrupt_in_a_finalizer_is_not_lost(program):
    done = run(program)
    assert (done.returncode, done.stderr) == (130, "")


def test_other_errors_in_a_finalizer_are_only_reported():
    done = run(OTHER_ERROR)
    assert done.returncode == 0
    assert "ZeroDivisionError" in done.stderr
