"""The recipes of docs/examples/web.py, under uvicorn with two workers on each node.

The test supervises the workers itself, so that each has its own socket. With ``--workers``, uvicorn would replace one that is
killed during a health check only after that check's timeout, and a short timeout kills workers that start slowly.
"""

import http.client
import itertools
import os
import re
import signal
import socket
import sys
from contextlib import closing

import pytest

from corosynclab import DEADLINE, wait_until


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
    sockets, serial = {}, itertools.count()

    def start_worker(node):
        path = tmp_path / f"{next(serial)}.socket"
        process = node.popen(sys.executable, "-m", "uvicorn", "docs.examples.web:app", "--uds", path, "--no-access-log")
        sockets[process.pid] = path
        wait_until(lambda: said(f"running on unix socket {re.escape(str(path))}"), "a worker", lab.logs)

    def said(pattern):
        return [(node, *map(int, each.groups())) for node in lab for each in re.finditer(pattern, str(node.program_logs(999)))]

    def schedulers(count):
        found = sorted(said(r"worker (\d+) schedules with token (\d+)"), key=lambda each: each[2])
        return len(found) == count and found

    def answers():
        return [request(path) for path in sockets.values()]

    def all_workers_cache():
        before = answers()
        database.write_text(f"unannounced {next(serial)}")
        return answers() == before

    def write(value):
        """Write through the oldest worker, which is on node 1."""
        return request(next(iter(sockets.values())), "PUT", value) == value

    def check_caches(value):
        wait_until(all_workers_cache, "every worker to cache", lab.logs)
        wait_until(lambda: write(value), "a write", lab.logs)
        wait_until(lambda: set(answers()) == {value}, "the invalidation", lab.logs)

    for node in lab:
        start_worker(node)
        start_worker(node)
    ((node, worker, _),) = wait_until(lambda: schedulers(1), "a scheduler", lab.logs)
    check_caches(b"second")

    os.kill(worker, signal.SIGKILL)
    del sockets[worker]
    start_worker(node)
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

    stale = set(answers())
    lab.cut(3)
    lab[1].wait_members([1, 2])
    assert write(b"fifth")
    wait_until(lambda: set(answers()) == {b"fifth"}, "the node that is cut off to drop its cache", lab.logs)
    assert write(b"sixth")
    wait_until(lambda: set(answers()) == {b"sixth"}, "a write during the partition", lab.logs)

    lab.heal()
    wait_until(all_workers_cache, "every worker to cache again", lab.logs)
    assert stale.isdisjoint(answers())
