"""A command with several steps finishes without its terminal or its pipe."""

import os
import subprocess
import sys

import pytest

PROGRAM = """
import os, signal, sys
from corosyncctl import __main__, terminal
from corosyncctl.commands import stack

def restart(_options):
    sys.stdin.read()
    os.kill(os.getpid(), signal.SIGHUP)
    with terminal.progress("stop", ["n1"]) as finished:
        finished("n1", "stopped", True)
    print("done")
    print("a warning", file=sys.stderr)
    return 7

stack._restart = restart
sys.exit(__main__.main())
"""


@pytest.mark.parametrize("channel", [os.openpty, os.pipe])
@pytest.mark.extensive
def test_a_command_outlives_its_output(channel):
    ours, theirs = channel()
    command = [sys.executable, "-c", PROGRAM, "restart", "--all"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        os.close(ours)
        process.communicate(timeout=60)
    assert process.returncode == 7
