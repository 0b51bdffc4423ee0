"""The recipes of docs/examples/web.py, under uvicorn with two workers on each node."""

import http.client
import os
import re
import signal
import socket
import sys
from contextlib import closing

import pytest

from corosynclab import DEADLINE, wait_until
from libcpg import Cpg


def request(path, method="GET", body=None):
    with closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(DEADLINE)
        connection.sock.connect(str(path))
        connection.request(method, "/", body)
        return connection.getresponse().read()


@pytest.mark.extensive
def test_one_worker_schedules_and_caches_follow_writes(expendable, tmp_path, monkeypatch):
    lab, database = expendable, tmp_path / "greeting"
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    database.write_text("first")
    sockets = {node.number: tmp_path / f"{node.number}.socket" for node in lab}
    for number, path in sockets.items():
        options = "--workers", "2", "--uds", path, "--no-access-log", "--timeout-worker-healthcheck", int(DEADLINE)
        lab[number].popen(sys.executable, "-m", "uvicorn", "docs.examples.web:app", *options)

    def said(pattern):
        return [(node, *map(int, each.groups())) for node in lab for each in re.finditer(pattern, str(node.program_logs(999)))]

    def schedulers(count):
        found = sorted(said(r"worker (\d+) schedules with token (\d+)"), key=lambda each: each[2])
        return len(found) == count and found

    def workers_have_joined():
        with lab[1].connect(Cpg, timeout=DEADLINE) as cpg:
            return len(cpg.membership("web cache")) == 6

    def answers():
        return {request(path) for path in sockets.values() for _ in range(10)}

    def check_caches(value):
        wait_until(workers_have_joined, "the workers", lab.logs)
        wait_until(lambda: request(sockets[1], "PUT", value) == value, "a write", lab.logs)
        wait_until(lambda: answers() == {value}, "the invalidation", lab.logs)

    ((_, worker, _),) = wait_until(lambda: schedulers(1), "a scheduler", lab.logs)
    check_caches(b"second")
    database.write_text("unannounced")
    assert b"second" in answers()

    os.kill(worker, signal.SIGKILL)
    node, worker, _ = wait_until(lambda: schedulers(2), "a successor", lab.logs)[-1]
    check_caches(b"third")

    node.stop()
    wait_until(lambda: schedulers(3) and said(rf"worker ({worker}) stops"), "the job to move", lab.logs)
    lab.start(node.number)
    check_caches(b"fourth")
    assert schedulers(3)

    for other in lab:  # The rest of a rolling restart.
        if other is not node:
            other.stop()
            lab.start(other.number)
            check_caches(b"after %d" % other.number)
    wait_until(
        lambda: len(said("schedules with")) - len(said("stops scheduling")) == 2, "one job besides the killed one", lab.logs
    )
    assert len(said("schedules with")) > 3
    assert not said("restarting the scheduler")

    lab.cut(3)
    lab[1].wait_members([1, 2])
    assert request(sockets[1], "PUT", b"fifth") == b"fifth"
    wait_until(lambda: answers() == {b"fifth"}, "the node that is cut off to drop its cache", lab.logs)
    assert request(sockets[1], "PUT", b"sixth") == b"sixth"
    wait_until(lambda: answers() == {b"sixth"}, "a write during the partition", lab.logs)
