"""After an internal error a process exits, whichever step of its crash handler fails too."""

import os
import signal
from pathlib import Path

import pytest

from corosynclab import Lab, wait_until
from corosynclab.faults import pause
from tests.cluster.steps import replace_process
from tests.support.series import series

INJECT = """
import asyncio, os, pkgutil, signal
def fail(*arguments, **named):
    raise {error}
def inject(number, frame):
    if {broken!r}:
        owner, _, name = {broken!r}.rpartition(".")
        setattr(pkgutil.resolve_name(owner), name, fail)
    {action}
signal.signal(signal.SIGRTMIN, inject)
"""
IN_CALLBACK = "soon = asyncio.get_running_loop().call_soon_threadsafe; soon(fail); soon(os.write, 2, b'carried on')"
FORMAT = "traceback.TracebackException.format"
LOG_STEPS = ["corosyncd.log.api.Logger.crit", "corosyncd.log.records.packb", "socket.socket.send"]
CLOSE_LOG = "corosyncd.daemon.children.log_process.LogProcess.close"


@pytest.fixture
def start(customize):
    """Start a node whose processes, on SIGRTMIN, break a function and then run an action."""
    lab = Lab(1)

    def start(broken, action=IN_CALLBACK, error="MemoryError"):
        customize(INJECT.format(broken=broken, action=action, error=error))
        lab.start()
        return lab[1]

    yield start
    assert [each for each in lab.close() if not each.startswith("an exception in the log")] == []


@pytest.mark.parametrize("broken", series([FORMAT, "", CLOSE_LOG, *LOG_STEPS], in_ci=4))
def test_error_in_executive_exits(start, broken):
    node = start(broken)
    node.signal(signal.SIGRTMIN)
    assert node.wait_end() == 15
    assert not node.logged("carried on")
    if broken not in LOG_STEPS:
        assert node.logged("has failed and exits with status 15")
        assert node.logged("MemoryError")


@pytest.mark.extensive
def test_error_outside_event_loop_exits(start):
    node = start("", error="SystemExit")
    node.signal(signal.SIGRTMIN)
    assert node.wait_end() == 15


@pytest.mark.extensive
def test_stuck_log_does_not_block_exit(start):
    node = start("")
    with pause(node.pid_of("log")):
        node.signal(signal.SIGRTMIN)
        wait_until(lambda: node.process.poll() and "votequorum" not in node.processes().values(), "the exit", node.log)
    assert node.wait_end() == 15


@pytest.mark.extensive
def test_error_in_teardown_exits(start):
    node = start("corosyncd.daemon.children.helper_process.HelperProcess.close", "os.kill(os.getpid(), signal.SIGTERM)")
    node.signal(signal.SIGRTMIN)
    assert node.wait_end() == 15


@pytest.mark.parametrize("broken", series([FORMAT, *LOG_STEPS], 0, in_ci=2))
def test_error_in_engine_restarts_it(start, broken):
    node = start(broken)
    replace_process(node, "cfg", signal.SIGRTMIN)
    node.wait_logged("status 70")
    assert not node.logged("carried on")


def inject_when_idle(node, role):
    """Python would discard an error that is raised in a fork hook or a finalizer."""
    pid = node.pid_of(role)
    wait_until(lambda: "State:\tS" in Path(f"/proc/{pid}/status").read_text(), f"the {role} process to block", node.log)
    os.kill(pid, signal.SIGRTMIN)


@pytest.mark.extensive
def test_error_in_helper(start):
    node = start(FORMAT, "fail()")
    inject_when_idle(node, "ring id")
    node.wait_logged("The helper process 'ring id' was killed and has been restarted")


@pytest.mark.extensive
def test_error_in_fork_server(start):
    node = start(FORMAT, "fail()")
    inject_when_idle(node, "fork server")
    assert node.wait_end() == 15
