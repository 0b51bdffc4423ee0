"""A replica keeps up and keeps its locks in an application that is busy, short of descriptors or out of disk."""

import asyncio
import json
import math
import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import pytest

from corosynclab import DEADLINE, wait_until
from libcpg.replication import AsyncReplicatedDictionary, ReplicatedDictionary

pytestmark = pytest.mark.extensive
SERVER = Path(__file__).with_name("busy_server.py")
IN_CI = {"slow_turns": 1, "computing_threads": 3, "no_free_descriptor": 1, "full_volume": 3, "read_only_volume": 1}
"""The node on which CI runs each fault. The server leads on node 1, and follows on node 3."""


def open_replicas(stack, lab, nodes, group, **options):
    return [
        stack.enter_context(lab[node].connect(ReplicatedDictionary, group, [1, 2, 3], create=True, **options)) for node in nodes
    ]


def start_server(stack, node, directory):
    """Start the server on a volume of its own, and return a function that requests a path."""
    unshare = ("unshare", "--mount", *(["--map-root-user"] if os.geteuid() else []))
    private = (*unshare, "sh", "-c", 'mount -t tmpfs -o size=32m tmpfs "$0" && exec "$@"', directory)
    directory.mkdir()
    if subprocess.call([*private, "true"]):
        pytest.skip("cannot mount a private volume")
    port = int(node.popen(*private, sys.executable, SERVER, directory).stdout.readline())
    connection = stack.enter_context(closing(HTTPConnection("127.0.0.1", port, timeout=DEADLINE)))

    def get(path):
        connection.request("GET", path)
        return json.load(connection.getresponse())

    return get


def start_group(stack, lab, node, folder):
    """Start the server in its role and two other replicas. Return one of those, and the server's function for requests.

    Any replica can win a new group's elections, if its disk is the fastest. So the server replaces a replica of a running group,
    which makes it a follower. On node 1, it then takes over from the leader, while it alone has the newest log.
    Rarely, a second election follows in which the logs are level. If another replica wins that, the server takes over again.
    """

    def open_replica(number):
        return open_replicas(stack, lab, [number], "busy", state_directory=folder / "others")[0]

    others = {number: open_replica(number) for number in (1, 2, 3)}
    for replica in others.values():
        replica.set("created", b"", DEADLINE)
    others.pop(node).close()
    for replica in others.values():
        replica.set("continued", b"", DEADLINE)
    get = start_server(stack, lab[node], folder / "volume")
    assert not get("/write/joined")["leads"]
    for _ in range(5 if node == 1 else 0):
        follower, leader = sorted(others, key=lambda number: others[number].status.is_leader)
        others[follower].close()
        get("/write/ahead")
        others[leader].close()
        for number in (follower, leader):
            others[number] = open_replica(number)
            others[number].set("returned", b"", DEADLINE)
        if get("/write/settled")["leads"]:
            break
    return others[2], get


@contextmanager
def writing(shared):
    """Add one key at a time, and yield the list of those that are confirmed."""

    def write():
        while not stop.is_set():
            shared.set(key := f"key/{len(confirmed)}", bytes(500), DEADLINE)
            confirmed.append(key)

    confirmed, stop = [], threading.Event()
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield confirmed
        finally:
            stop.set()
        writer.result()


@pytest.mark.parametrize(
    ("fault", "node"),
    [
        pytest.param(fault, node, id=f"{fault}-{role}", marks=() if node == IN_CI[fault] else pytest.mark.exhaustive)
        for fault in IN_CI
        for node, role in [(1, "leader"), (3, "follower")]
    ],
)
def test_server_keeps_its_lock_and_every_confirmed_write(cluster, tmp_path, fault, node):
    with ExitStack() as stack:
        other, get = start_group(stack, cluster, node, tmp_path)
        assert get("/write/before")["leads"] == (node == 1)
        get(f"/begin/{fault}")
        with writing(other) as confirmed:
            if fault.endswith("volume"):
                wait_until(lambda: get("/status")["state"] == "DISK_FAILED", "the disk to fail")
                count = len(confirmed)
                wait_until(lambda: len(confirmed) > count + 1, "the others to continue")
            else:
                for _ in range(3):
                    earlier = set(confirmed)
                    assert earlier <= set(get("/write/during")["keys"])
                assert "DISK_FAILED" not in get("/status")["states"]
            assert get("/end")["held"]
        ended_at, answer = time.monotonic(), get("/write/after")
        assert time.monotonic() - ended_at < 10
        assert answer["held"]
        assert {*confirmed, "before"} <= set(answer["keys"])
        assert {*confirmed, "before", "after"} <= set(other.items(timeout=DEADLINE))


@pytest.mark.parametrize(("writes", "size"), [(300, 1), (30, 200_000)], ids=["many messages", "more than the event ring holds"])
def test_replica_handles_a_backlog_within_a_few_turns(cluster, monkeypatch, writes, size):
    async def count_turns():
        async with AsyncReplicatedDictionary("backlog", [1, 2, 3], instance=cluster[3].instance, **options) as shared:
            await shared.wait_ready(DEADLINE)
            for number in range(writes):  # This blocks the loop.
                writer.set(str(number), bytes(size), DEADLINE)
            for turns in range(100):
                if await shared.get(str(writes - 1), local=True):
                    return turns
                time.sleep(0.3)
                await asyncio.sleep(0)
            return math.inf

    monkeypatch.setattr("libcpg.replication.async_replica._REFILL_SECONDS", 1)  # A loaded machine delays the daemon.
    options = {"state_directory": None, "failure_timeout": 30}
    with ExitStack() as stack:
        _, writer = open_replicas(stack, cluster, [1, 2], "backlog", **options)
        assert asyncio.run(count_turns()) <= 5
