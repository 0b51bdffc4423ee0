"""Connects clients to a test server, stops the server, and runs steps in a forked child."""

import os
import signal
from contextlib import contextmanager

from coroipc.library import BlockingLibrary, Call
from coroipc.messages import request
from tests.support.coroipc_process import PATIENCE, SERVICE
from tests.support.coroipc_server import ECHO


@contextmanager
def stopped(server):
    os.kill(server.pid, signal.SIGSTOP)
    os.waitid(os.P_PID, server.pid, os.WSTOPPED)
    try:
        yield
    finally:
        os.kill(server.pid, signal.SIGCONT)


def steps(*them):
    for step in them:  # noqa: UP028 - a tuple iterator has no send()
        yield step


def library(server, **options):
    return BlockingLibrary(
        SERVICE, bytes, closing=lambda: steps(Call(request(ECHO))), socket_directory=server.directory, **options
    )


def succeeds_in_child(work):
    if (pid := os.fork()) == 0:
        status = 1
        try:
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.alarm(int(PATIENCE))
            work()
            status = 0
        finally:
            os._exit(status)
    return os.waitpid(pid, 0)[1] == 0
