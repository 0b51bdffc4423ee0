"""Pre-forking servers and shutdown by signal, on both daemons."""

import http.client
import socket
import sys

import pytest

from corosynclab import DEADLINE
from libcpg import ConfigurationChange, Deliver
from tests.interop.clients import event_of, joined

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

APPLICATION = """
import libcpg, multiprocessing
master = libcpg.Cpg(timeout=60)
master.join("preload")
master.next_event(60)
with multiprocessing.get_context("fork").Pool(1) as pool:
    pool.apply(int)

def application(environment, start):
    try:
        master.mcast(b"from a worker")
    except libcpg.InheritedConnection:
        master.close()
        with libcpg.Cpg(timeout=60) as own:
            members = own.membership("preload")
    start("200 OK", [])
    return [repr([member.pid for member in members if member.nodeid == 1]).encode()]
"""

INTERRUPTED_SENDER = """
import libcpg, signal
from coroipc.channel import Channel
cpg = libcpg.Cpg(timeout=60)
cpg.join("signal")
cpg.next_event(60)
signal.signal(signal.SIGTERM, lambda *_: cpg.close())
for number in range(50):
    cpg.mcast(b"%d" % number)
put = Channel.put
Channel.put = lambda *arguments: (signal.raise_signal(signal.SIGTERM), put(*arguments))
try:
    cpg.mcast(b"interrupted")
except libcpg.BadHandle:
    print("closed")
"""


def test_gunicorn_workers_leave_the_preloaded_connection_alone(clients, tmp_path):
    (tmp_path / "preloaded.py").write_text(APPLICATION)
    observer = joined(clients, "preload", node=2)
    path = str(tmp_path / "socket")
    command = ["--preload", "--chdir", tmp_path, "--bind", f"unix:{path}", "--max-requests", "1", "preloaded"]
    server = clients.lab[1].popen(sys.executable, "-m", "gunicorn", *command)
    try:
        assert any("Listening at" in line for line in server.stdout)
        for _ in range(2):  # The second worker replaces one that has exited.
            web = http.client.HTTPConnection("localhost")
            with socket.socket(socket.AF_UNIX) as web.sock:
                web.sock.settimeout(DEADLINE)
                web.sock.connect(path)
                web.request("GET", "/")
                assert web.getresponse().read() == b"[%d]" % server.pid
    finally:
        server.terminate()
        server.wait(DEADLINE)
    assert [member.pid for member in event_of(observer, ConfigurationChange, lambda change: change.left).left] == [server.pid]


def test_close_in_a_signal_handler_delivers_earlier_multicasts(clients):
    observer = joined(clients, "signal", node=2)
    assert clients.lab[1].run(sys.executable, "-c", INTERRUPTED_SENDER).stdout == "closed\n"
    assert [event_of(observer, Deliver).data for _ in range(50)] == [b"%d" % number for number in range(50)]
