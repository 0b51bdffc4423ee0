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

WITH_A_CLIENT = """
import os, select, socket
from corosyncd.daemon.children import fork_server, socket_copies

answers, report = socket.socketpair()

def engine(_descriptors):
    report.send(" ".join(str(os.fstat(int(name)).st_ino) for name in os.listdir("/proc/self/fd") if is_open(name)).encode())
    return 0

def is_open(name):
    return os.path.exists(f"/proc/self/fd/{name}")

fork_server._run_engines = engine
server = fork_server.ForkServer.start()
client, served = socket.socketpair()
socket_copies.register(server.socket_channel, "cpg", served)
inode = str(os.fstat(served.fileno()).st_ino)
for _ in range(2):  # The server has taken the copy by the second fork.
    server.spawn([])
    print("inherited:", inode in answers.recv(4096).decode().split())
print("ended:", bool(select.select([client], [], [], 0)[0]))
server.close()
print("ended:", bool(select.select([client], [], [], 0)[0]))
"""


@pytest.mark.extensive
def test_client_sockets_are_kept_from_new_engines_and_shut_down_at_the_end():
    done = subprocess.run([sys.executable, "-c", WITH_A_CLIENT], capture_output=True, text=True, timeout=90, check=True)
    assert done.stdout.splitlines() == ["inherited: False", "inherited: False", "ended: False", "ended: True"], done.stderr


def test_engines_are_reaped_before_the_exit_is_announced():
    done = subprocess.run([sys.executable, "-c", DRIVER], capture_output=True, text=True, timeout=90, check=True)
    assert done.stdout == "engine exists: False\n", done.stderr
