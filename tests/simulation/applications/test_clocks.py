"""The clocks, random numbers and host names that simulated code sees, and that nothing else does."""

import asyncio
import importlib
import logging
import os
import pickle
import platform
import random
import resource
import secrets
import socket
import sys
import tempfile
import threading
import time
import uuid
from datetime import UTC, date, datetime
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from unittest.mock import patch
from zoneinfo import ZoneInfo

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
    "os.times": lambda times=os.times: times().elapsed,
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
        return time.monotonic(), time.time() - 1.8e9, time.process_time() + resource.getrusage(resource.RUSAGE_SELF).ru_utime

    async def main():
        await asyncio.sleep(5)
        return asyncio.get_running_loop().time(), read(), await asyncio.to_thread(read)

    now, here, there = run_process(main)
    assert here == pytest.approx((now, now, 0), abs=1e-6)
    assert there == pytest.approx(here, abs=0.011)


def snapshot():
    return time.time(), datetime.now().timestamp(), time.monotonic()


def test_other_threads_keep_the_real_clocks():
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


def test_pid_is_real_so_that_no_library_suspects_a_fork():
    async def main():
        return os.getpid(), await asyncio.to_thread(os.getpid)

    assert run_process(main) == (os.getpid(),) * 2


@pytest.mark.parametrize(
    "name",
    [
        socket.gethostname,
        socket.getfqdn,
        platform.node,
        lambda: platform.uname().node,
        lambda: platform.uname()[1],
        lambda: os.uname().nodename,
    ],
)
def test_each_host_has_its_own_name(name):
    async def main():
        return name(), await asyncio.to_thread(name)

    async def test(make):
        cluster = make([1, 7])
        return [name(), *await cluster.spawn(1, main).wait(), *await cluster.spawn(7, main).wait()]

    assert simulate(test) == ["test", "node1", "node1", "node7", "node7"]
    assert platform.node() == socket.gethostname() == Path("/proc/sys/kernel/hostname").read_text().strip()


def test_platform_is_described_without_a_subprocess():
    async def main():
        return platform.processor(), platform.platform().partition("-")[0]

    assert run_process(main) == ("", "Linux")


def test_time_zone_is_utc_on_every_machine():
    async def main():
        return datetime.now().hour, time.localtime().tm_gmtoff, time.timezone

    with patch.dict(os.environ, TZ="JST-9"):
        time.tzset()
        seen, afterwards = run_process(main), time.timezone
    time.tzset()
    assert (seen, afterwards) == ((8, 0, 0), -9 * 3600)


EVE = datetime(2031, 12, 31, 23, 59, tzinfo=ZoneInfo("Asia/Tokyo"))


async def after_two_minutes():
    await asyncio.sleep(120)
    assert time.clock_gettime(time.CLOCK_REALTIME) == pytest.approx(time.time(), abs=1e-3)
    return f"{datetime.now():%Y-%m-%d %H:%M}"


def test_travel_in_the_test_ticks_by_virtual_time():
    async def test(make):
        with time_machine.travel(EVE):
            time.time()
            return await make(1).spawn(1, after_two_minutes).wait()

    assert simulate(test) == "2032-01-01 00:01"


def test_travel_around_the_simulation_chooses_its_date_and_then_continues():
    with time_machine.travel(EVE):
        time.time()
        assert [run_process(after_two_minutes) for _ in range(2)] == ["2032-01-01 00:01"] * 2
        assert 0 < time.time() - EVE.timestamp() < 100


@pytest.mark.simulation
@pytest.mark.time_machine(EVE)
async def test_marker_of_time_machine_chooses_the_date(simulated_cluster):
    assert time.time() == EVE.timestamp()
    assert await simulated_cluster(1).spawn(1, after_two_minutes).wait() == "2032-01-01 00:01"


@pytest.fixture
def stamps():
    began = time.time(), time.monotonic(), datetime.now().hour
    yield began
    assert (time.time(), time.monotonic()) == (began[0] + 100, 100)


@pytest.mark.simulation
async def test_fixture_has_the_clocks_of_the_start_and_of_the_end(simulated_cluster, stamps):
    assert stamps == (time.time(), time.monotonic(), 8)
    await asyncio.sleep(100)


@pytest.fixture(scope="module")
def shared_stamp():
    return time.monotonic()


@pytest.fixture
def requests_shared_stamp(request):
    return request.getfixturevalue("shared_stamp")


@pytest.mark.simulation
async def test_fixture_that_outlives_the_test_has_the_real_clocks(simulated_cluster, requests_shared_stamp):
    assert requests_shared_stamp > time.monotonic() == 0


WAITS = {
    "sleep": lambda: time.sleep(0.001),
    "event": lambda: threading.Event().wait(0.001),
    "event loop": lambda: asyncio.run(asyncio.sleep(0.001)),
}


@pytest.fixture(params=WAITS)
def polls(request):
    deadline = time.monotonic() + 0.0025
    return len([WAITS[request.param]() for _ in range(10) if time.monotonic() < deadline])


@pytest.mark.simulation
async def test_fixture_may_really_wait_until_a_deadline(simulated_cluster, polls):
    assert (polls, time.monotonic()) == (3, 0)


@pytest.mark.parametrize("remainder", [0, 1e-17, 1e-12])
@pytest.mark.parametrize("clock", [time.monotonic, time.time])
def test_timer_for_a_rounding_error_lets_time_pass(clock, remainder):
    async def main():
        def wait():
            done.set() if clock() > began else asyncio.get_running_loop().call_later(remainder, wait)

        done, began = asyncio.Event(), clock()
        wait()
        await done.wait()
        return clock() - began

    assert 0 < run_process(main) < 0.002


@pytest.mark.extensive
def test_endless_timers_reach_the_time_limit():
    async def main():
        def again():
            asyncio.get_running_loop().call_later(0, again)

        again()
        await asyncio.Event().wait()

    with pytest.raises(SimulationError, match="still running after 10 virtual seconds"):
        run_process(main, time_limit=10)


def test_host_address_in_uuid1_is_not_looked_up(monkeypatch):
    async def main():
        return uuid.uuid1().node

    monkeypatch.setattr(uuid, "_node", None)
    assert run_process(main) >> 40 & 1, "RFC 4122 sets the multicast bit in an address that is made up"
    assert uuid._node is None


def test_state_that_outlives_a_run_does_not_change_it(tmp_path, monkeypatch):
    (tmp_path / "imported_late.py").write_text("import os\nHOST, KEY = os.uname().nodename, os.urandom(8)")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(tempfile, "_name_sequence", None)

    async def main():
        tempfile.mkdtemp(dir=tmp_path)
        return importlib.import_module("imported_late").HOST, uuid.uuid4()

    try:
        assert run_process(main) == (socket.gethostname(), run_process(main)[1])
    finally:
        del sys.modules["imported_late"]
