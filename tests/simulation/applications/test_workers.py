"""Thread pools in a simulated process: asyncio's, the application's executors, and anyio's."""

import asyncio
import bdb
import contextvars
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from queue import SimpleQueue

import anyio
import pytest
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from corosyncsim import SimulationError, simulate
from corosyncsim.applications import workers
from tests.simulation.applications.running import run_process

SHARED = ThreadPoolExecutor(8)
WAYS = {
    "to_thread": asyncio.to_thread,
    "default executor": lambda *call: asyncio.get_running_loop().run_in_executor(None, *call),
    "global executor": lambda *call: asyncio.get_running_loop().run_in_executor(SHARED, *call),
    "anyio": anyio.to_thread.run_sync,
}


@pytest.fixture(params=WAYS)
def in_thread(request):
    threads = threading.enumerate()
    yield WAYS[request.param]
    assert set(threading.enumerate()) <= set(threads)


def test_function_returns_or_raises_outside_the_event_loop(in_thread):
    async def main():
        with pytest.raises(RuntimeError, match="no running event loop"):
            await in_thread(asyncio.get_running_loop)
        return await in_thread(int, "7")

    assert run_process(main) == 7


def test_seed_chooses_the_order(in_thread):
    async def main():
        order = []
        await asyncio.gather(*(in_thread(order.append, number) for number in range(6)))
        return tuple(order)

    orders = [run_process(main, seed=seed) for seed in (1, 1, 2, 3)]
    assert (orders[0], len(set(orders))) == (orders[1], 3)


def test_workers_sleep_side_by_side_in_virtual_time(in_thread):
    def work(seconds):
        time.sleep(seconds)
        woken.append(round(time.monotonic() - began[0]))

    async def main():
        began.append(time.monotonic())
        await asyncio.gather(*(in_thread(work, seconds) for seconds in (3, 1, 2)))

    began, woken = [], []
    run_process(main)
    assert woken == [1, 2, 3]


def test_worker_pauses_and_dies_with_its_process(in_thread, tmp_path):
    def work():
        try:
            while True:
                ticks.append(1)
                time.sleep(1)
        finally:
            (tmp_path / "goodbye").write_text("")

    async def main():
        await in_thread(work)

    async def test(make):
        process = make(1).spawn(1, main)
        for step, count in ((process.resume, 3), (process.pause, 3), (process.resume, 6), (process.kill, 6)):
            step()
            await asyncio.sleep(2.5)
            assert len(ticks) == count

    ticks = []
    simulate(test)
    assert list(tmp_path.iterdir()) == []


def test_terminated_process_waits_for_its_worker(in_thread):
    async def main():
        await in_thread(lambda: (time.sleep(5), done.append(True)))

    async def test(make):
        process = make(1).spawn(1, main)
        await asyncio.sleep(1)
        process.terminate()
        await process.wait()
        return list(done)

    done = []
    assert simulate(test) == [True]


def test_worker_may_call_into_the_loop_without_waiting(in_thread):
    async def main():
        event = asyncio.Event()
        await in_thread(asyncio.get_running_loop().call_soon_threadsafe, event.set)
        return await event.wait()

    assert run_process(main)


@pytest.mark.parametrize("run", [asyncio.to_thread, anyio.to_thread.run_sync])
def test_worker_has_its_callers_context(run):
    async def main():
        variable.set("request")
        return await run(variable.get)

    variable = contextvars.ContextVar("variable")
    assert run_process(main) == "request"


@pytest.mark.parametrize("as_default", [False, True])
def test_single_worker_keeps_the_order_and_its_thread(as_default):
    def work(number):
        time.sleep(1 / number)
        local.seen.append(number)
        return local.seen

    async def main():
        loop = asyncio.get_running_loop()
        with ThreadPoolExecutor(1, initializer=setattr, initargs=(local, "seen", [])) as executor:
            if as_default:
                loop.set_default_executor(executor)
            calls = [loop.run_in_executor(None if as_default else executor, work, number) for number in range(1, 6)]
            calls.pop(2).cancel()
            seen = (await asyncio.gather(*calls))[-1]
        with pytest.raises(RuntimeError, match="after shutdown"):
            loop.run_in_executor(executor, int)
        return seen

    local = threading.local()
    assert run_process(main) == [1, 2, 4, 5]


def test_executors_that_are_shut_down_release_their_threads():
    async def main():
        for _ in range(20):
            with ThreadPoolExecutor() as executor:
                await asyncio.get_running_loop().run_in_executor(executor, int)
        return threading.active_count()

    assert run_process(main) <= threading.active_count() + 1


def test_direct_submission_is_refused_even_if_a_real_thread_is_idle():
    async def main():
        executor.submit(int)

    with ThreadPoolExecutor(1) as executor:
        executor.submit(int).result()
        with pytest.raises(SimulationError, match="run_in_executor"):
            run_process(main)


def test_killed_process_takes_no_threads_from_the_next():
    async def main(seconds):
        await asyncio.gather(*(anyio.to_thread.run_sync(time.sleep, seconds) for _ in range(40)))
        return "done"

    async def test(make):
        cluster = make(1)
        first = cluster.spawn(1, main, 100)
        await asyncio.sleep(1)
        first.kill()
        return await cluster.spawn(1, main, 1).wait()

    assert simulate(test, time_limit=10) == "done"


BLOCKING = {
    "coroutine": lambda loop: asyncio.run_coroutine_threadsafe(asyncio.sleep(0), loop).result(),
    "event": lambda loop: threading.Event().wait(),
    "anyio": lambda loop: anyio.from_thread.run_sync(int),
}


@pytest.mark.filterwarnings("ignore:coroutine 'sleep' was never awaited")
@pytest.mark.parametrize("name", BLOCKING)
def test_worker_that_blocks_on_the_loop_fails_the_test_even_if_caught(name):
    async def main():
        with suppress(Exception):
            await anyio.to_thread.run_sync(BLOCKING[name], asyncio.get_running_loop())

    with pytest.raises(SimulationError, match="blocks on the event loop"):
        run_process(main)


@pytest.mark.extensive
def test_worker_that_blocks_in_c_is_shown_where_but_a_busy_one_is_left_alone(monkeypatch):
    def waits():
        queue.get(timeout=60)

    monkeypatch.setattr(workers, "BLOCKED_SECONDS", 0.2)
    assert run_process(partial(asyncio.to_thread, lambda: sum(1 for _ in range(20_000_000))))
    queue = SimpleQueue()
    try:
        with pytest.raises(SimulationError, match=r"(?s)blocks on the event loop.*in waits"):
            run_process(partial(asyncio.to_thread, waits))
    finally:
        for _ in range(2):
            queue.put(None)


@pytest.mark.parametrize("in_worker", [False, True])
def test_debugger_may_wait_in_the_thread_that_it_has_stopped(in_worker):
    class Debugger(bdb.Bdb):
        def user_line(self, frame):
            before = time.monotonic()
            waits.append(threading.Event().wait(0.001))
            time.sleep(0.001)
            waits.append(time.monotonic() - before)
            self.set_continue()

    def stops():
        Debugger().runcall(lambda: None)

    async def main():
        return await asyncio.to_thread(stops) if in_worker else stops()

    waits, trace = [], sys.gettrace()
    try:
        run_process(main)
    finally:
        sys.settrace(trace)
    assert waits == [False, 0]


def test_refusals_hold_in_a_simulation_that_a_debugger_has_started():
    async def main():
        time.sleep(0.001)

    # pdb and pydevd call the program from their own files.
    with pytest.raises(SimulationError, match=r"time\.sleep"):
        exec(compile("run_process(main)", "/debugger/pydevd.py", "exec"), {"run_process": run_process, "main": main})


async def cancelled_in_a_worker(how, abandon):
    """Return the order in which the worker and its caller end."""

    def work():
        loop.call_soon_threadsafe(started.set)
        while not released:
            time.sleep(0.001)
        order.append("worker")

    async def call():
        try:
            with scope:
                await anyio.to_thread.run_sync(work, abandon_on_cancel=abandon, limiter=limiter)
        finally:
            order.append("caller")

    loop, started, order, released = asyncio.get_running_loop(), asyncio.Event(), [], []
    scope, limiter, task = anyio.CancelScope(), anyio.CapacityLimiter(1), asyncio.create_task(call())
    await started.wait()
    {"task": task, "scope": scope}[how].cancel()
    for _ in range(20):
        await asyncio.sleep(0)
    order.append(limiter.borrowed_tokens)
    released.append(True)
    while len(order) < 3:
        await asyncio.sleep(0.001)
    return order


@pytest.mark.parametrize("abandon", [False, True])
@pytest.mark.parametrize("how", ["task", "scope"])
def test_cancellation_of_an_anyio_worker_is_as_in_anyio(how, abandon):
    main = partial(cancelled_in_a_worker, how, abandon)
    real = asyncio.run(main())
    assert run_process(main) == real


def test_stop_iteration_in_an_anyio_worker_becomes_an_error():
    with pytest.raises(RuntimeError, match="raised StopIteration"):
        run_process(partial(anyio.to_thread.run_sync, next, iter(())))


def test_def_endpoint_runs_unchanged():
    def endpoint(request):
        time.sleep(2)
        return PlainTextResponse(str(int(time.monotonic())))

    async def main():
        requests, responses = asyncio.Queue(), asyncio.Queue()
        scope = {"type": "http", "method": "GET", "path": "/", "headers": []}
        await Starlette(routes=[Route("/", endpoint)])(scope, requests.get, responses.put)
        return (await responses.get())["status"], (await responses.get())["body"]

    assert run_process(main) == (200, b"2")
    assert anyio.run(anyio.to_thread.run_sync, int, "7") == 7
