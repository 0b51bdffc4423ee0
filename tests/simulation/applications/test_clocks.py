"""The clocks, random numbers and pid that simulated code sees, and that nothing else does."""

import asyncio
import importlib
import logging
import os
import pickle
import random
import secrets
import sys
import tempfile
import threading
import time
import uuid
from datetime import UTC, date, datetime
from functools import partial
from queue import SimpleQueue

import pytest
import time_machine

from corosyncsim import SimulationError, simulate
from corosyncsim.applications import loop
from tests.simulation.applications.running import run_process

DAYS = 3 * 86400


def record():
    return logging.makeLogRecord({})


# Each holds a reference from before the simulation, as `from time import monotonic` and a default argument do.
CLOCKS = {
    **{name: getattr(time, name) for name in ("time", "monotonic", "perf_counter")},
    **{name: lambda f=getattr(time, name): f() / 1e9 for name in ("time_ns", "monotonic_ns", "perf_counter_ns")},  # noqa: B008
    **{
        name: partial(time.clock_gettime, getattr(time, name)) for name in ("CLOCK_REALTIME", "CLOCK_MONOTONIC", "CLOCK_BOOTTIME")
    },
    "clock_gettime_ns": lambda: time.clock_gettime_ns(time.CLOCK_MONOTONIC) / 1e9,
    "datetime.now": lambda now=datetime.now: now().timestamp(),
    "datetime.now(UTC)": lambda: datetime.now(UTC).timestamp(),
    "date.today": lambda: date.today().toordinal() * 86400,
    "gmtime": lambda: time.gmtime().tm_yday * 86400,
    "localtime": lambda: time.mktime(time.localtime()),
    "strftime": lambda: int(time.strftime("%j")) * 86400,
    "ctime": lambda: time.mktime(time.strptime(time.ctime())),
    "asctime": lambda: time.mktime(time.strptime(time.asctime())),
    "created": lambda: record().created,
    "relativeCreated": lambda: record().relativeCreated / 1000,
}


@pytest.mark.parametrize("name", CLOCKS)
def test_clock_follows_virtual_time(name):
    async def test(make):
        before = CLOCKS[name]()
        await asyncio.sleep(DAYS)
        return before, CLOCKS[name]() - before

    first = simulate(test, time_limit=2 * DAYS)
    assert first[1] == pytest.approx(DAYS, abs=1e-3)
    assert simulate(test, time_limit=2 * DAYS) == first


def test_clocks_agree_with_the_loop_in_a_process_and_its_workers():
    def read():
        return time.monotonic(), time.time() - 1.8e9, time.process_time()

    async def main():
        await asyncio.sleep(5)
        return asyncio.get_running_loop().time(), read(), await asyncio.to_thread(read)

    now, here, there = run_process(main)
    assert here == pytest.approx((now, now, 0), abs=1e-6)
    assert there == pytest.approx(here, abs=0.011)


def snapshot():
    return time.time(), datetime.now().timestamp(), time.monotonic(), os.getpid()


def test_other_threads_keep_the_real_clocks_and_pid():
    asked, answers, before = threading.Lock(), SimpleQueue(), snapshot()
    asked.acquire()
    thread = threading.Thread(target=lambda: asked.acquire(timeout=60) and answers.put(snapshot()))
    thread.start()

    async def main():
        asked.release()
        return answers.get(timeout=60)

    during = run_process(main)
    thread.join()
    assert all(first <= second + 1e-3 <= third + 2e-3 for first, second, third in zip(before, during, snapshot(), strict=True))


@pytest.mark.parametrize("error", [KeyError, KeyboardInterrupt])
def test_everything_is_restored_after_a_failure(error):
    def state():
        return hash(time.monotonic), time.sleep.__self__, random.getstate(), random.seed, dict(vars(threading.Condition))

    async def main():
        raise error

    before, clocks = state(), snapshot()
    with pytest.raises(error):
        run_process(main)
    time.sleep(1e-6)
    assert state() == before
    assert snapshot() == pytest.approx(clocks, abs=100)
    assert not time_machine.escape_hatch.is_travelling()


def test_redirected_function_keeps_its_errors_and_its_name():
    async def main():
        with pytest.raises(TypeError):
            time.monotonic(1)
        with pytest.raises(ValueError, match="non-negative"):
            time.sleep(-1)
        time.sleep(0)
        return repr(time.monotonic), pickle.loads(pickle.dumps(time.monotonic))

    assert run_process(main) == (repr(time.monotonic), time.monotonic)


def test_application_may_use_time_machine_itself():
    async def main():
        with time_machine.travel(1000, tick=False):
            inside = time.time()
        return inside, time.time()

    assert run_process(main) == (1000, pytest.approx(1.8e9, abs=10))


def test_busy_wait_fails_instead_of_hanging(monkeypatch):
    async def polls():
        for _ in range(5000):
            time.time()
            await asyncio.sleep(0)
        return "done"

    async def spins():
        for _ in range(5000):
            time.time()

    monkeypatch.setattr(loop, "CLOCK_READS_LIMIT", 1000)
    assert run_process(polls) == "done"
    with pytest.raises(SimulationError, match="read 1000 times in a row"):
        run_process(spins)


def reseeded():
    random.seed()
    return random.random()


@pytest.mark.parametrize(
    "draw",
    [
        uuid.uuid4,
        uuid.uuid1,
        secrets.token_hex,
        partial(os.urandom, 8),
        random.SystemRandom().random,
        lambda: random.Random().random(),
        reseeded,
    ],
)
def test_random_values_follow_the_seed_and_the_process(draw):
    async def main():
        return draw(), await asyncio.to_thread(draw)

    async def test(make):
        cluster = make(1)
        process = cluster.spawn(1, main)
        first = await process.wait()
        process.restart()
        return [*first, *await process.wait(), *await cluster.spawn(1, main).wait(), draw()]

    values = simulate(test)
    assert simulate(test) == values
    assert len({*values, *simulate(test, seed=2), draw()}) == 15


@pytest.mark.simulation
async def test_getpid_is_that_of_the_process(simulated_cluster):
    async def main():
        return os.getpid(), await asyncio.to_thread(os.getpid), record().process

    cluster = simulated_cluster(1)
    for process in (cluster.spawn(1, main), cluster.spawn(1, main)):
        assert await process.wait() == (process.pid,) * 3 != (os.getpid(),) * 3


def test_host_address_in_uuid1_is_not_looked_up(monkeypatch):
    async def main():
        return uuid.uuid1().node

    monkeypatch.setattr(uuid, "_node", None)
    assert run_process(main) >> 40 & 1, "RFC 4122 sets the multicast bit in an address that is made up"
    assert uuid._node is None


def test_state_that_outlives_a_run_does_not_change_it(tmp_path, monkeypatch):
    (tmp_path / "imported_late.py").write_text("import os\nPID, KEY = os.getpid(), os.urandom(8)")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(tempfile, "_name_sequence", None)

    async def main():
        tempfile.mkdtemp(dir=tmp_path)
        return importlib.import_module("imported_late").PID, uuid.uuid4()

    try:
        assert run_process(main) == (os.getpid(), run_process(main)[1])
    finally:
        del sys.modules["imported_late"]
