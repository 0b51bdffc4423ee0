"""The replicated dictionary, beside etcd. Each has three members.

Figures are those of the leader's process. Ours includes the caller, but not the daemon, and keeps its state in memory. etcd's
includes its writes to the disk, but not its client.
"""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from itertools import pairwise
from pathlib import Path
from queue import SimpleQueue
from typing import Final

from bench import etcd
from bench.lab import BenchLab
from bench.programs import BenchError
from bench.replication import WINDOW, dictionary, read_line, replica_command
from bench.site import Site
from bench.sizes.table import medians, print_head, print_row
from bench.usage import exact_processor_time, peak_mebibytes
from corosynclab import wait_until
from libcpg.replication import ReplicatedDictionary
from libcpg.replication.state.commands import Operation, extended_command, write_command

KEYS, MANY_KEYS, WATCHES = (10_000, 100_000), (100_000, 1_000_000), (0, 10_000)
CALLS: Final = 300
EPHEMERAL_KEYS: Final = 5000
BURST: Final = 5000
"""The number of keys that are added together."""
VALUE: Final = b"v" * 20
TIMEOUT: Final = 120


def _keys(numbers: Iterable[int], kind: str = "tenant") -> list[str]:
    return [f"{kind}/{number // 10:07}/field{number % 10}" for number in numbers]


def _prefixes(count: int, kind: str = "tenant") -> list[str]:
    return [f"{kind}/{number:07}/" for number in range(count)]


def _microseconds(clock: Callable[[], float], count: int, work: Callable[[], object]) -> float:
    before = clock()
    work()
    return 1e6 * (clock() - before) / count


class Ours:
    def __init__(self, replica: ReplicatedDictionary) -> None:
        self._replica = replica

    def add(self, keys: list[str]) -> None:
        self._submit([write_command(key, VALUE) for key in keys])

    @contextmanager
    def watching(self, prefixes: list[str]) -> Iterator[None]:
        with ExitStack() as stack:
            for prefix in prefixes:
                stack.enter_context(self._replica.watch(prefix, local=True))
            yield

    def read(self, local: bool = False) -> float:
        items = partial(self._replica.items, "tenant/0000123/", local=local)
        return _microseconds(time.process_time, CALLS, lambda: [items() for _ in range(CALLS)])

    def watch(self) -> float:
        with ExitStack() as stack:
            return _microseconds(time.process_time, CALLS, lambda: stack.enter_context(self.watching(_prefixes(CALLS))))

    def write(self) -> float:
        writes = [write_command("other", VALUE)] * WINDOW
        return _microseconds(time.process_time, CALLS * WINDOW, lambda: list(map(self._submit, [writes] * CALLS)))

    def expire(self) -> float:
        owner = 2, self._replica._replica._open_core()._peers.reports[2].incarnation
        writes = (write_command(key, VALUE) for key in _keys(range(EPHEMERAL_KEYS), "session"))
        self._submit([extended_command(Operation.WRITE, owner, 0, 0, write) for write in writes])
        expiry = extended_command(Operation.EXPIRE, owner, 0, 0, b"")
        return _microseconds(time.process_time, EPHEMERAL_KEYS, lambda: self._submit([expiry]))

    def longest_pause(self, work: Callable[[], object]) -> float:
        """Return the most CPU time, in ms, that the replica uses without letting a local read in."""
        times = [time.process_time()]
        with ThreadPoolExecutor(1) as pool:
            task = pool.submit(work)
            while not task.done():
                time.sleep(0.005)
                times.append(self._replica.read(lambda _: time.process_time(), local=True, timeout=TIMEOUT))
            task.result()
        return 1000 * max(later - earlier for earlier, later in pairwise(times))

    def _submit(self, commands: list[bytes]) -> None:
        outcomes: SimpleQueue[object] = SimpleQueue()
        for command in commands:
            self._replica.submit_with_callback(command, outcomes.put, TIMEOUT)
        for _ in commands:
            if not isinstance(outcome := outcomes.get(), bytes):
                raise BenchError(f"a write has failed: {outcome}")


class Etcd:
    def __init__(self, url: str, pid: int, folder: Path) -> None:
        self._url, self.pid, self._folder = url, pid, folder

    def add(self, keys: list[str], lease: int = 0) -> None:
        puts = (etcd.field(2, etcd.field(2, etcd.message(key.encode(), VALUE, lease))) for key in keys)  # Txn.success.request_put
        self._call("KV/Txn", b"".join(puts), 1, 1)

    @contextmanager
    def watching(self, prefixes: list[str]) -> Iterator[None]:
        with self._watch_stream(prefixes):
            self._await_watches(len(prefixes))
            yield

    def read(self, local: bool = False) -> float:
        return self._call("KV/Range", _range("tenant/0000123/") + etcd.field(7, local), CALLS, 1)  # Range.serializable

    def watch(self) -> float:
        self._await_watches(0)
        before = self._seconds()
        with self._watch_stream(_prefixes(CALLS)):
            time.sleep(0.5)  # Asking for the number of watches costs more than a hundred of them.
            used = self._seconds() - before
            self._await_watches(CALLS)
        return 1e6 * used / CALLS

    def write(self) -> float:
        return self._call("KV/Put", etcd.message(b"other", VALUE), 10 * CALLS, WINDOW)

    def expire(self) -> float:
        lease = etcd.post(self._url, "lease/grant", {"TTL": 3600})["ID"]
        self.add(_keys(range(EPHEMERAL_KEYS), "session"), int(lease))
        return _microseconds(self._seconds, EPHEMERAL_KEYS, lambda: etcd.post(self._url, "lease/revoke", {"ID": lease}))

    def _seconds(self) -> float:
        return exact_processor_time([self.pid])

    def _call(self, method: str, request: bytes, count: int, window: int) -> float:
        service, name = method.split("/")
        labels = f'grpc_code="OK",grpc_method="{name}",grpc_service="etcdserverpb.{service}",grpc_type="unary"'
        succeeded = f"grpc_server_handled_total{{{labels}}}"
        command = etcd.h2load(
            self._url, method, [request], self._folder, f"--requests={count}", f"--max-concurrent-streams={window}"
        )
        before = etcd.metric(self._url, succeeded)
        used = _microseconds(self._seconds, count, lambda: subprocess.run(command, check=True, capture_output=True))
        if etcd.metric(self._url, succeeded) - before != count:
            raise BenchError(f"etcd has not served every {name}")
        return used

    def _watch_stream(self, prefixes: list[str]) -> AbstractContextManager[object]:
        requests = (etcd.message(_range(prefix)) for prefix in prefixes)
        stack, command = ExitStack(), etcd.h2load(self._url, "Watch/Watch", requests, self._folder)
        if prefixes:
            stack.callback(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)).kill)
        return stack

    def _await_watches(self, count: int) -> None:
        wait_until(lambda: etcd.metric(self._url, "etcd_debugging_mvcc_watcher_total") == count, f"{count} watches in etcd")


def _range(prefix: str) -> bytes:
    """Encode a request for the keys with a prefix that ends in a slash."""
    return etcd.message(prefix.encode(), prefix[:-1].encode() + b"0")


def measure(packages: Path, folder: Path, repeats: int) -> None:
    stored, group = 0, os.urandom(8).hex()

    def fill(count: int) -> None:
        nonlocal stored
        for first in range(stored, count, BURST):
            for system in systems:
                system.add(_keys(range(first, first + BURST)))
        stored = count

    def rejoin() -> None:
        others[3].kill()
        others[3].wait()
        others[3] = lab[3].popen(*replica_command(site, group))
        if int((line := read_line(others[3])).split()[-1]) < stored:
            raise BenchError(f"a restarted replica lacks keys: {line}")

    def print_rows(labels: tuple[str, ...], sizes: tuple[int, int], unit: str, figures: list[list[float]]) -> None:
        """``figures`` has, for each size, ours for every label and then any of etcd's."""
        for row, label in enumerate(labels):
            print_row(label, sizes, unit, [each[i] for i in range(row, len(figures[0]), len(labels)) for each in figures])

    with ExitStack() as stack:
        lab = stack.enter_context(BenchLab(3, packages=packages, totem={"transport": "udpu"}))
        lab.start()
        site = Site(lab, pinned=False)
        replica, others = stack.enter_context(dictionary(site, group, 1))
        if not replica.status.is_leader:
            raise BenchError("node 1 did not become the leader")
        url, pid = stack.enter_context(etcd.cluster(site, folder, f"--max-txn-ops={BURST}"))
        ours, peer = systems = Ours(replica), Etcd(url, pid, folder)
        print_head("etcd")
        reads, writes, large = [], [], []
        for count in KEYS:
            fill(count)
            calls = [call for each in systems for call in (each.read, partial(each.read, local=True), each.watch)]
            reads.append(medians(repeats, calls))
        print_rows(("ten keys by prefix, µs", "the same from the local state, µs", "a new local watch, µs"), KEYS, "keys", reads)
        for count in MANY_KEYS:
            fill(count)
            pause = ours.longest_pause(rejoin)
            large.append([peak_mebibytes(os.getpid()), pause, peak_mebibytes(peer.pid)])
        print_rows(("peak memory, MiB", "longest pause while a replica rejoins, ms"), MANY_KEYS, "keys", large)
        for count in WATCHES:
            with ours.watching(_prefixes(count, "job")), peer.watching(_prefixes(count, "job")):
                writes.append(medians(repeats, [ours.write, ours.expire, peer.write, peer.expire]))
        print_rows((f"a write, of {WINDOW} in flight, µs", "an expiry, µs per key"), WATCHES, "unrelated watches", writes)
