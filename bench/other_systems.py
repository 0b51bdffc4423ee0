"""corosyncd beside etcd and PySyncObj: how long a write takes on three nodes of this machine, and how many there are a second.

``python -m bench.other_systems`` needs etcd (package etcd-server) and ``pip install grpcio pysyncobj``.
Each system keeps its usual settings, but for PySyncObj's batches, which would delay every write by 100 ms.
docs/reference/performance.md says what a write is worth in each.
"""

from __future__ import annotations

import argparse
import json
import logging
import statistics
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from tempfile import TemporaryDirectory
from typing import Any, Final, Protocol
from urllib.request import Request, urlopen

import grpc
import pysyncobj

from coroipc.errors import TryAgain
from corosynclab import Lab, wait_until
from corosynclab.loopback import free_port
from corosynclab.node import PACKAGES
from libcpg import Cpg, Deliver

PAYLOAD: Final = bytes(64)
NODES: Final = (1, 2, 3)
WINDOW: Final = 64
"""Writes that wait for their end at a time, where throughput is measured."""
GROUP: Final = "writes"


class Store(Protocol):
    """One program's way to a system of three nodes."""

    def write(self) -> None:
        """Begin to write PAYLOAD."""

    def wait(self) -> int:
        """Wait until at least one more write is done; returns how many are."""


class Group:
    """A closed process group with a member on each node.

    A write is done when it was delivered here, in the order of all members; with ``confirmed`` only when a majority has it.
    """

    def __init__(self, cpg: Cpg, *, confirmed: bool) -> None:
        self._cpg = cpg
        self._waits = confirmed
        self._delivered = self._confirmed = self._done = 0

    def write(self) -> None:
        send(self._cpg, PAYLOAD)

    def wait(self) -> int:
        before = self._done
        while self._done == before:
            event = self._cpg.next_event()
            if not isinstance(event, Deliver):
                continue
            if len(event.data) == len(PAYLOAD):
                self._delivered += 1
            else:
                self._confirmed = max(self._confirmed, int.from_bytes(event.data, "big"))
            self._done = min(self._delivered, self._confirmed) if self._waits else self._delivered
        return self._done - before


def take_part(*, confirm: bool) -> None:
    """Be a member on another node, until it is killed; with ``confirm`` it tells the group after each batch how many it has."""
    with Cpg() as cpg:
        cpg.join(GROUP)
        print("ready", flush=True)
        have = 0
        while first := cpg.next_event():
            writes = sum(isinstance(event, Deliver) and len(event.data) == len(PAYLOAD) for event in (first, *cpg.events(0.0)))
            if writes and confirm:
                have += writes
                send(cpg, have.to_bytes(8, "big"))


def send(cpg: Cpg, data: bytes) -> None:
    """Multicast, as soon as the daemon takes it."""
    while True:
        try:
            return cpg.mcast(data)
        except TryAgain:
            time.sleep(0.0001)


@contextmanager
def corosyncd(packages: Path, *, confirmed: bool) -> Iterator[Group]:
    """Three nodes of the corosyncd in this folder."""
    with Lab(len(NODES), packages=packages, totem={"transport": "udpu"}, system={"sched_rr": "no"}) as lab:
        lab.start()
        for number in NODES[1:]:
            wait_ready(
                lab[number].popen(sys.executable, "-m", "bench.other_systems", "--member", "confirm" if confirmed else "listen")
            )
        with lab[1].connect(Cpg) as cpg:
            cpg.join(GROUP)
            yield Group(cpg, confirmed=confirmed)


class Etcd:
    """The leader's gRPC interface; a message of two byte fields needs no generated code."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._put = channel.unary_unary("/etcdserverpb.KV/Put")
        self._pending: deque[Any] = deque()
        self._unsent = False
        key = b"writes"
        self._request = b"\x0a%c%b\x12%c%b" % (len(key), key, len(PAYLOAD), PAYLOAD)

    def write(self) -> None:
        if self._unsent:
            self._pending.append(self._put.future(self._request))
        self._unsent = True

    def wait(self) -> int:
        """A lone write is a plain blocking call, which is much faster than a future."""
        unsent, self._unsent = self._unsent, False
        if not self._pending:
            self._put(self._request)
            return 1
        if unsent:
            self._pending.append(self._put.future(self._request))
        self._pending.popleft().result()
        return 1


@contextmanager
def etcd() -> Iterator[Etcd]:
    """Three members that write to this machine's folder for temporary files."""
    with TemporaryDirectory(prefix="bench-etcd-") as folder, ExitStack() as stack:
        port = free_port(["127.0.0.1"])[0]
        peers = {number: f"http://127.0.0.{number}:{port}" for number in NODES}
        clients = {number: f"127.0.0.{number}:{port + 1}" for number in NODES}
        for number in NODES:
            options = {
                "name": f"node{number}",
                "data-dir": f"{folder}/{number}",
                "listen-peer-urls": peers[number],
                "initial-advertise-peer-urls": peers[number],
                "listen-client-urls": f"http://{clients[number]}",
                "advertise-client-urls": f"http://{clients[number]}",
                "initial-cluster": ",".join(f"node{other}={url}" for other, url in peers.items()),
            }
            command = ["etcd", *(f"--{name}={value}" for name, value in options.items())]
            stack.enter_context(
                killed(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, text=True))
            )
        leader = wait_until(lambda: next(filter(is_leader, clients.values()), None), "a leader of etcd")
        assert leader is not None
        yield Etcd(stack.enter_context(grpc.insecure_channel(leader)))


def is_leader(address: str) -> bool:
    """Whether this member of etcd says that it leads."""
    with suppress(OSError), urlopen(Request(f"http://{address}/v3/maintenance/status", b"{}"), timeout=1) as answer:
        status = json.load(answer)
        return bool(status.get("leader") == status["header"]["member_id"])
    return False


class Register(pysyncobj.SyncObj):  # type: ignore[misc]
    """A value that Raft replicates, in memory."""

    @pysyncobj.replicated  # type: ignore[untyped-decorator]
    def put(self, value: bytes) -> None:
        self.value = value


class PySyncObj:
    """The leader, in this process."""

    def __init__(self, register: Register) -> None:
        self._register = register
        self._done: SimpleQueue[tuple[object, int]] = SimpleQueue()

    def write(self) -> None:
        self._register.put(PAYLOAD, callback=lambda result, error: self._done.put((result, error)))

    def wait(self) -> int:
        error = self._done.get()[1]
        assert error == pysyncobj.FAIL_REASON.SUCCESS, error
        return 1


@contextmanager
def raft_in_python() -> Iterator[PySyncObj]:
    """Two followers in processes of their own. They wait so long for a leader that this process becomes it."""
    port = free_port(["127.0.0.1"])[0]  # Each node takes its port on all addresses.
    addresses = [f"127.0.0.1:{port + number}" for number in NODES]
    with ExitStack() as stack:
        for address in addresses[1:]:
            command = [sys.executable, "-m", "bench.other_systems", "--follower", address, *addresses]
            wait_ready(stack.enter_context(killed(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))))
        register = Register(addresses[0], addresses[1:], pysyncobj.SyncObjConf(appendEntriesUseBatch=False))
        stack.callback(register.destroy)
        wait_until(lambda: register.isReady() and register._isLeader(), "a leader of PySyncObj")
        yield PySyncObj(register)


def follow(address: str, *addresses: str) -> None:
    """A node of PySyncObj, until it is killed."""
    settings = pysyncobj.SyncObjConf(raftMinTimeout=3.0, raftMaxTimeout=3.4)
    register = Register(address, [other for other in addresses if other != address], settings)
    print("ready", flush=True)
    while register is not None:
        time.sleep(60)


def wait_ready(process: subprocess.Popen[str]) -> None:
    """Until this module, as that process, has said that it is ready."""
    assert process.stdout is not None
    assert process.stdout.readline() == "ready\n"


@contextmanager
def killed(process: subprocess.Popen[str]) -> Iterator[subprocess.Popen[str]]:
    """Kill it in the end."""
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def measure(store: Store, seconds: float) -> tuple[float, float, float]:
    """Median and 99th percentile of one write at a time, in ms; then writes a second with WINDOW of them under way."""
    times = []
    end = time.perf_counter() + seconds
    while (begun := time.perf_counter()) < end:
        store.write()
        store.wait()
        times.append(1000 * (time.perf_counter() - begun))
    sent = done = 0
    start = time.perf_counter()
    while time.perf_counter() < start + seconds:
        while sent - done < WINDOW:
            store.write()
            sent += 1
        done += store.wait()
    while done < sent:
        done += store.wait()
    return statistics.median(times), statistics.quantiles(times, n=100)[-1], done / (time.perf_counter() - start)


def main() -> None:
    """Compare, or be one of the processes that are compared."""
    parser = argparse.ArgumentParser(prog="bench.other_systems", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--compiled", type=Path, metavar="FOLDER", help="measure this build of corosyncd, too (build/compiled)")
    parser.add_argument("--seconds", type=float, default=5.0, help="of each load (5)")
    parser.add_argument("--repeats", type=int, default=3, help="the table has the medians of so many (3)")
    parser.add_argument("--member", choices=("confirm", "listen"), help=argparse.SUPPRESS)
    parser.add_argument("--follower", nargs=1 + len(NODES), help=argparse.SUPPRESS)
    options = parser.parse_args()
    logging.basicConfig(level=logging.CRITICAL)  # PySyncObj warns of every truncation: docs/reference/performance.md.
    if options.member:
        take_part(confirm=options.member == "confirm")
    elif options.follower:
        follow(*options.follower)
    else:
        compare(options)


def compare(options: argparse.Namespace) -> None:
    """Measure the systems in turn, as often as asked, and print the medians."""
    builds = {"corosyncd": PACKAGES} | ({"corosyncd, compiled": options.compiled.absolute()} if options.compiled else {})
    systems: dict[str, Callable[[], AbstractContextManager[Store]]] = {
        f"{name}: {meaning}": partial(corosyncd, packages, confirmed=confirmed)
        for name, packages in builds.items()
        for meaning, confirmed in (("delivered here, in order", False), ("confirmed by a majority", True))
    }
    systems |= {"etcd: on the disks of a majority": etcd, "PySyncObj: in the memory of a majority": raft_in_python}
    figures: dict[str, list[tuple[float, float, float]]] = {name: [] for name in systems}
    for _ in range(options.repeats):
        for name, system in systems.items():
            with system() as store:
                figures[name].append(measure(store, options.seconds))
    print(f"| | one write, median | 99 % within | writes/s, {WINDOW} at a time |\n|---|--:|--:|--:|")
    for name, samples in figures.items():
        median, slowest, rate = map(statistics.median, zip(*samples, strict=True))
        print(f"| {name} | {median:.2f} ms | {slowest:.2f} ms | {rate:,.0f} |")


if __name__ == "__main__":
    main()
