"""The fork server's last act is the exit notice, which tells the other nodes that no engine can answer any more."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.pure

DRIVER = """
import os, select, socket, sys
from corosyncd.daemon.children import fork_server

pids, report = socket.socketpair()

def engine(_descriptors):
    report.send(b"%d" % os.getpid())
    select.select([], [], [], 60)

def engines_gone():
    print("engine exists:", os.path.exists(f"/proc/{int(pids.recv(16))}"), flush=True)

fork_server._run_engines = engine
server = fork_server.ForkServer.start(engines_gone)
server.spawn([])
pids.recv(1, socket.MSG_PEEK)
"""


def test_engines_are_reaped_before_the_exit_is_announced():
    done = subprocess.run([sys.executable, "-c", DRIVER], capture_output=True, text=True, timeout=90, check=True)
    assert done.stdout == "engine exists: False\n", done.stderr
