"""Times the calls that applications make on a replicated dictionary, beside etcd, at two sizes.

``python -m bench.application_calls`` needs root, Debian's etcd-server and nghttp2-client, and takes about five minutes.
Both systems keep their data on the same disk, and are called at the leader. etcd's client is h2load, except for locks and
watches, which go through its slower JSON gateway.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import logging
import os
import time
from base64 import b64encode
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import count, cycle, pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

from bench import command_line, etcd
from bench.programs import require_programs
from bench.replication import KEYS, VALUE, median_interval_ms, other_replicas
from bench.site import Meter, Result, Site, add_options, median_of, running_sites
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, ReplicatedDictionary

_FIRST, _SECOND = (key.encode() for key in KEYS[:2])
_PUTS: Final = [etcd.message(key, VALUE) for key in (_FIRST, _SECOND)]
_TRANSFER: Final = b"".join(
    [
        *(etcd.field(1, etcd.field(2, 3) + etcd.field(3, key) + etcd.field(7, VALUE)) for key in (_FIRST, _SECOND)),
        *(etcd.field(2, etcd.field(2, put)) for put in _PUTS),
    ]
)
"""A transaction that compares the values of two keys, and writes both."""


class Run(NamedTuple):
    site: Site
    size: int
    seconds: float
    folder: Path


@contextmanager
def _service(run: Run) -> Iterator[dict[str, Any]]:
    """Run the followers, and yield the arguments with which to open the leader."""
    group = os.urandom(8).hex()
    with other_replicas(run.site, group, 1, run.folder), run.site.on(1):
        instance = run.site.lab[1].instance
        yield {"group": group, "replicas": run.site.nodes, "create": True, "state_directory": run.folder, "instance": instance}


def _with_asyncio(measure: Callable[[AsyncReplicatedDictionary, Run], Awaitable[Result]], run: Run) -> Result:
    async def main() -> Result:
        async with AsyncReplicatedDictionary(**options) as shared:
            await shared.update(dict.fromkeys(KEYS, VALUE), 60, lock=False)
            return await measure(shared, run)

    with _service(run) as options:
        return asyncio.run(main())


async def _from_tasks(call: Callable[[], Awaitable[object]], run: Run) -> Result:
    """Return the calls per second."""

    async def repeat() -> None:
        while time.perf_counter() < began + run.seconds:
            await call()
            next(calls)

    meter, calls, began = Meter(run.site), count(), time.perf_counter()
    await asyncio.gather(*(repeat() for _ in range(run.size)))
    done = next(calls)
    return meter.result(done / (time.perf_counter() - began), done)


def _from_threads(call: Callable[[], object], run: Run) -> Result:
    def repeat(_: int) -> None:
        while time.perf_counter() < began + run.seconds:
            call()
            next(calls)

    meter, calls, began = Meter(run.site), count(), time.perf_counter()
    with ThreadPoolExecutor(run.size) as pool:
        list(pool.map(repeat, range(run.size)))
    done = next(calls)
    return meter.result(done / (time.perf_counter() - began), done)


async def _set(shared: AsyncReplicatedDictionary, run: Run) -> Result:
    keys = cycle(KEYS)
    return await _from_tasks(lambda: shared.set(next(keys), VALUE), run)


async def _get(shared: AsyncReplicatedDictionary, run: Run) -> Result:
    keys = cycle(KEYS)
    return await _from_tasks(lambda: shared.get(next(keys)), run)


async def _transfer(shared: AsyncReplicatedDictionary, run: Run) -> Result:
    pairs = cycle([dict.fromkeys(keys, VALUE) for keys in pairwise(KEYS)])
    return await _from_tasks(lambda: shared.update(pair := next(pairs), expected=pair), run)


async def _hand_over(shared: AsyncReplicatedDictionary, run: Run) -> Result:
    async def take() -> None:
        async with AsyncLock(shared, "contended"):
            pass

    return await _from_tasks(take, run)


async def _watch(shared: AsyncReplicatedDictionary, run: Run) -> Result:
    """Return the median time in ms from the start of a write until the last watch has it."""
    watches = [await shared.watch(KEYS[0]) for _ in range(run.size)]
    meter, times = Meter(run.site), [time.perf_counter()]
    while times[-1] < times[0] + run.seconds:
        await asyncio.gather(shared.set(KEYS[0], VALUE), *(each.next_change() for each in watches))
        times.append(time.perf_counter())
    return meter.result(median_interval_ms(times), len(times) - 1)


def _set_from_threads(run: Run) -> Result:
    keys = cycle(KEYS)
    with _service(run) as options, ReplicatedDictionary(**options) as shared:
        shared.wait_ready(60)
        return _from_threads(lambda: shared.set(next(keys), VALUE), run)


def _with_etcd(measure: Callable[[str, Run], Result], run: Run) -> Result:
    with etcd.cluster(run.site, run.folder) as (url, _pid):
        for key in (_FIRST, _SECOND):
            etcd.post(url, "kv/put", {"key": _text(key), "value": _text(VALUE)})
        return measure(url, run)


def _text(data: bytes) -> str:
    return b64encode(data).decode()


def _etcd_rate(method: str, message: bytes, url: str, run: Run) -> Result:
    meter = Meter(run.site)
    calls = len(etcd.load(url, method, message, run.folder, run.size, run.seconds))
    return meter.result(calls / run.seconds, calls)


def _etcd_hand_over(url: str, run: Run) -> Result:
    def take() -> None:
        lease = leases.pop()
        etcd.post(url, "lock/unlock", {"key": etcd.post(url, "lock/lock", {"name": _text(b"contended"), "lease": lease})["key"]})
        leases.append(lease)

    leases = [etcd.post(url, "lease/grant", {"TTL": 600})["ID"] for _ in range(run.size)]
    return _from_threads(take, run)


def _etcd_watch(url: str, run: Run) -> Result:
    with ExitStack() as stack:
        request = {"create_request": {"key": _text(_FIRST)}}
        watches = [stack.enter_context(etcd.stream(url, "watch", request)) for _ in range(run.size)]
        assert all(json.loads(each.readline())["result"]["created"] for each in watches)
        meter, times = Meter(run.site), [time.perf_counter()]
        while times[-1] < times[0] + run.seconds:
            etcd.post(url, "kv/put", {"key": _text(_FIRST), "value": _text(VALUE)})
            assert all(b'"events"' in each.readline() for each in watches)
            times.append(time.perf_counter())
        return meter.result(median_interval_ms(times), len(times) - 1)


class Row(NamedTuple):
    size: int
    """The usual number of tasks, threads, waiters or watches."""
    ours: Callable[[Run], Result]
    etcd: Callable[[str, Run], Result]


_ETCD_PUT: Final = partial(_etcd_rate, "KV/Put", _PUTS[0])
_ETCD_GET: Final = partial(_etcd_rate, "KV/Range", etcd.message(_FIRST))
ROWS: Final = {
    "`await set`, per second": Row(64, partial(_with_asyncio, _set), _ETCD_PUT),
    "`set` from threads, per second": Row(8, _set_from_threads, _ETCD_PUT),
    "linearizable `get`, per second": Row(64, partial(_with_asyncio, _get), _ETCD_GET),
    "`update` of two keys with two conditions, per second": Row(
        64, partial(_with_asyncio, _transfer), partial(_etcd_rate, "KV/Txn", _TRANSFER)
    ),
    "handovers of a lock, per second": Row(3, partial(_with_asyncio, _hand_over), _etcd_hand_over),
    "from a write to its last watch, ms": Row(10, partial(_with_asyncio, _watch), _etcd_watch),
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.application_calls", description=(__doc__ or "").splitlines()[0])
    add_options(parser)
    parser.add_argument("--disk", default="/var/tmp", metavar="FOLDER", help="where both systems keep their data (/var/tmp)")
    parser.add_argument("--only", default="", metavar="TEXT", help="only the rows that contain this")
    options = parser.parse_args()
    require_programs(etcd="etcd-server", h2load="nghttp2-client")
    logging.disable(logging.WARNING)

    def measure(system: Callable[[Run], Result], site: Site, size: int) -> Result:
        with TemporaryDirectory(dir=options.disk) as folder:
            return system(Run(site, size, options.seconds, Path(folder)))

    with running_sites(options) as (ours, upstream):
        print("| Call, and its CPU time in ms | At once | On corosyncd | On Corosync | etcd |\n|---|--:|--:|--:|--:|")
        for name, row in ROWS.items():
            systems = (row.ours, ours), (row.ours, upstream), (partial(_with_etcd, row.etcd), ours)
            for size in (row.size, 10 * row.size) if options.only in name else ():
                rounds = [[measure(system, site, size) for system, site in systems] for _ in range(options.repeats)]
                print(f"| {name} | {size} |", *(_cell(median_of(runs)) for runs in zip(*rounds, strict=True)), flush=True)


def _cell(result: Result) -> str:
    return f"{result.figure:,.{1 if result.figure < 100 else 0}f} ({result.cpu_microseconds / 1000:.2f}) |"


if __name__ == "__main__":
    command_line.run_main("bench.application_calls", main)
