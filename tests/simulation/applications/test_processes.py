"""Coroutines as processes on simulated nodes: their life cycle, their exceptions, and what they may not do."""

import asyncio
import contextvars
import gc
import logging
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import suppress
from importlib import import_module

import pytest

import libcpg
from corosyncsim import SimulationError, simulate
from libcpg.replication import ReplicatedDictionary
from tests.simulation.applications.running import run_process

simulation = pytest.mark.simulation
REAL_PID = os.getpid()


def now():
    return asyncio.get_running_loop().time()


async def forever():
    await asyncio.Event().wait()


async def tick(ticks):
    while True:
        ticks.append(now())
        await asyncio.sleep(1)


def test_timeouts_task_groups_and_queues_run_on_virtual_time():
    async def main():
        queue, began = asyncio.Queue(), now()
        async with asyncio.TaskGroup() as group:
            group.create_task(asyncio.sleep(100)).add_done_callback(lambda _: queue.put_nowait("late"))
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(queue.get(), 40)
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(40):
                    await queue.get()
            assert now() - began == pytest.approx(80)
        return await queue.get(), now() - began

    assert run_process(main) == ("late", pytest.approx(100))


@simulation
@pytest.mark.parametrize("context", [None, contextvars.Context], ids=["inherited context", "new context"])
async def test_pause_holds_back_every_task_of_one_process(simulated_cluster, context):
    async def parent(ticks):
        await asyncio.create_task(tick(ticks), context=context and context())

    cluster, paused, other = simulated_cluster(1), [], []
    process, _ = cluster.spawn(1, parent, paused), cluster.spawn(1, parent, other)
    await asyncio.sleep(2.5)
    process.pause()
    await asyncio.sleep(10)
    assert (len(paused), len(other), process.paused, process.running) == (3, 13, True, True)
    process.resume()
    await asyncio.sleep(0.5)
    assert len(paused) == 4


@pytest.mark.parametrize("how", ["kill", "host down", "host down after its daemon"])
def test_dead_process_runs_no_cleanup(how, tmp_path):
    cleaned, events = [], []

    async def victim():
        async with libcpg.AsyncCpg(timeout=10) as cpg:
            await cpg.join("group")
            try:
                try:
                    await forever()
                finally:
                    cleaned.append(True)
                    (tmp_path / "goodbye").write_text("")
            finally:
                await cpg.mcast(b"goodbye")

    async def witness():
        async with libcpg.AsyncCpg(timeout=10) as cpg:
            await cpg.join("group")
            async for event in cpg:
                events.append(event)

    async def test(make):
        cluster = make(3)
        process, _ = cluster.spawn(1, victim), cluster.spawn(2, witness)
        await asyncio.sleep(1)
        if how == "host down after its daemon":
            cluster.nodes[1].crash()
        (process.kill if how == "kill" else cluster.nodes[1].host_down)()
        gc.collect()
        await asyncio.sleep(10)
        assert (process.running, await process.wait(), cleaned) == (False, None, [])
        assert [(each.nodeid, each.pid) for event in events for each in getattr(event, "left", ())] == [(1, process.pid)]

    simulate(test)
    gc.collect()
    assert not any(isinstance(event, libcpg.Deliver) for event in events)
    assert list(tmp_path.iterdir()) == []


@simulation
async def test_restart_calls_the_function_again_once_the_host_is_up(simulated_cluster):
    cluster, ticks = simulated_cluster(2), []
    process = cluster.spawn(1, tick, ticks)
    await asyncio.sleep(0.5)
    first = process.pid
    cluster.nodes[1].host_down()
    with pytest.raises(SimulationError, match="node 1 is down"):
        process.restart()
    cluster.nodes[1].start()
    process.restart()
    process.restart()
    await asyncio.sleep(0.5)
    assert (len(ticks), process.running, process.pid != first) == (2, True, True)


@simulation
async def test_killed_waiter_takes_nothing_from_a_shared_queue(simulated_cluster):
    cluster, queue = simulated_cluster(1), asyncio.Queue()
    process = cluster.spawn(1, queue.get)
    await asyncio.sleep(1)
    process.restart()
    await asyncio.sleep(1)
    queue.put_nowait("job")
    assert await process.wait() == "job"


@simulation
async def test_terminate_calls_the_handler_or_else_cancels(simulated_cluster):
    async def handles():
        stop = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
        await stop.wait()
        return "handled"

    async def cleans_up():
        try:
            await forever()
        finally:
            await asyncio.sleep(1)
            cleaned.append(True)

    cluster, cleaned = simulated_cluster(1), []
    processes = [cluster.spawn(1, handles), cluster.spawn(1, cleans_up)]
    await asyncio.sleep(1)
    for process in processes:
        process.terminate()
    assert ([await process.wait() for process in processes], cleaned) == (["handled", None], [True])


@simulation
@pytest.mark.parametrize("end", [lambda: None, sys.exit], ids=["return", "exit"])
async def test_other_tasks_end_with_the_coroutine(simulated_cluster, end):
    async def main():
        tasks.append(asyncio.create_task(tick(ticks)))
        await asyncio.sleep(1.5)
        end()

    tasks, ticks = [], []
    await simulated_cluster(1).spawn(1, main).wait()
    await asyncio.sleep(5)
    assert len(ticks) == 2


def test_abandoned_generator_is_closed_in_its_own_process():
    async def numbers(closed):
        try:
            yield 1
        finally:
            await asyncio.sleep(1)
            closed.set()

    async def main():
        closed = asyncio.Event()
        async for _ in numbers(closed):
            break
        return await closed.wait()

    assert run_process(main)


async def fails():
    raise KeyError("planted")


async def forgets_a_task(kept=[]):  # noqa: B006 - The garbage collector must not be what finds it.
    kept.append(asyncio.create_task(fails()))
    await asyncio.sleep(1)


async def fails_in_a_callback():
    asyncio.get_running_loop().call_soon({}.__getitem__, "planted")
    await forever()


@pytest.mark.parametrize("main", [fails, forgets_a_task, fails_in_a_callback])
def test_exception_in_a_process_fails_the_test(main):
    with pytest.raises(KeyError, match="planted") as caught:
        run_process(main, seed=7)
    assert f"node 1 {main.__name__}[2000]" in caught.value.__notes__[0]
    assert "seed 7 failed" in caught.value.__notes__[-1]


def test_failing_exit_status_fails_the_test():
    async def main():
        sys.exit(3)

    with pytest.raises(SystemExit, match="3"):
        run_process(main)


def test_exception_that_is_awaited_later_is_no_failure():
    async def main():
        task = asyncio.create_task(fails())
        await asyncio.sleep(5)
        with suppress(KeyError):
            await task
        return "handled"

    assert run_process(main) == "handled"


def test_report_has_the_log_beside_the_faults():
    async def main():
        await asyncio.sleep(2)
        logging.getLogger("application").info("still here")

    async def test(make):
        cluster = make(3)
        cluster.spawn(1, main)
        cluster.partition({1})
        await asyncio.sleep(5)
        cluster.nodes[2].crash()
        raise KeyError

    with pytest.raises(KeyError) as caught:
        simulate(test)
    lines = caught.value.__notes__[1].splitlines()[1:]
    wanted = ["network: partition of [1]", "node 1 main[2000]: INFO still here", "node 2 daemon: crashes"]
    found = [line.split(maxsplit=1) for line in lines if line[10:] in wanted]
    assert [text for _, text in found] == wanted
    assert [round(float(time) - float(found[0][0])) for time, _ in found] == [0, 2, 5]


async def spins():
    while True:
        await asyncio.sleep(0)


@pytest.mark.parametrize("main", [forever, spins])
def test_endless_test_is_told_where_it_waits(main):
    with pytest.raises(SimulationError, match=r"(?s)still running after 30 virtual seconds.*spawn\(1, main\)\.wait\(\)"):
        run_process(main, time_limit=30)


def test_stuck_test_is_told_of_the_task_that_failed():
    async def main():
        await forgets_a_task()
        await forever()

    with pytest.raises(SimulationError) as caught:
        run_process(main, time_limit=5)
    assert "KeyError: 'planted'" in caught.value.__notes__[1]


REFUSED = {
    "socket": (socket.socket, "real socket"),
    "server": (lambda: asyncio.start_server(print, "127.0.0.1", 0), "real socket"),
    "reader": (lambda: asyncio.get_running_loop().add_reader(0, print), "real socket"),
    "thread": (lambda: threading.Thread(target=int).start(), "thread"),
    "process pool": (lambda: asyncio.get_running_loop().run_in_executor(Executor(), int), "use a ThreadPoolExecutor"),
    "sleep": (lambda: time.sleep(1), "await asyncio.sleep"),
    "blocking wait": (lambda: threading.Event().wait(1), "blocks on the event loop"),
    "signal": (lambda: os.kill(REAL_PID, 0), "process.terminate"),
    "executor": (lambda: ThreadPoolExecutor().submit(int), "thread"),
    "subprocess": (lambda: subprocess.run(["true"], check=True), "subprocess"),
    "asyncio subprocess": (lambda: asyncio.create_subprocess_exec("true"), "subprocess"),
    "system": (lambda: os.system("true"), "subprocess"),
    "blocking client": (lambda: libcpg.Cpg(instance="absent"), "blocking cpg client"),
    "blocking replica": (
        lambda: ReplicatedDictionary("group", [1], state_directory=None, instance="absent"),
        "blocking ReplicatedDictionary",
    ),
}


def test_module_may_be_imported_late_whatever_it_does_on_import(tmp_path, monkeypatch):
    """urllib3 opens a socket to detect IPv6. Only the first test to import it would fail."""
    (tmp_path / "probes.py").write_text("import socket\nsocket.socket().close()\ndef connect(): socket.socket()")
    monkeypatch.syspath_prepend(tmp_path)
    imported = []

    async def main():
        imported.append(import_module("probes"))
        imported[0].connect()

    try:
        with pytest.raises(SimulationError, match="real socket") as caught:
            run_process(main)
    finally:
        sys.modules.pop("probes", None)
    assert "connect" in [entry.name for entry in caught.traceback]


@pytest.mark.parametrize("name", REFUSED)
def test_what_cannot_be_simulated_fails_the_test_even_if_caught(name):
    action, message = REFUSED[name]

    async def main():
        with suppress(Exception):
            await action()

    with pytest.raises(SimulationError, match=message):
        run_process(main)


def test_nothing_is_refused_or_changed_outside_a_simulation():
    level = logging.getLogger().level
    run_process(lambda: asyncio.sleep(1))
    socket.socket().close()
    assert asyncio.run(asyncio.to_thread(int, "7")) == 7
    assert logging.getLogger().level == level


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda make: make(1).run(1), "await asyncio.sleep"),
        (lambda make: (make(1), make(1)), "one cluster"),
        (lambda make: libcpg.AsyncCpg().connect(), "runs on no node"),
        (
            lambda make: libcpg.replication.AsyncReplicatedDictionary("group", [1], state_directory=None).connect(),
            "runs on no node",
        ),
        (lambda make: simulate(forever), "inside a running event loop"),
        (lambda make: make(1).spawn(2, forever), r"expected one of \[1\]"),
        (lambda make: make(1).random_faults(1, ["flood"]), "expected a collection of 'partition'"),
        (lambda make: make(1).wait_until(lambda: False, 2), "still false after 2 s"),
        (lambda make: make(1).wait_until(asyncio.get_running_loop().create_future), "got an awaitable"),
    ],
)
def test_mistake_in_a_test_is_explained(mistake, message):
    async def test(make):
        await mistake(make)

    with pytest.raises((SimulationError, ValueError, TypeError, TimeoutError), match=message):
        simulate(test)


def test_spawn_in_an_unmarked_test_names_the_marker(simulated_cluster):
    with pytest.raises(SimulationError, match=r"pytest\.mark\.simulation"):
        simulated_cluster(1).spawn(1, forever)


def test_cancellation_that_escapes_from_a_process_fails_the_test():
    async def main():
        task = asyncio.create_task(forever())
        task.cancel()
        await task

    with pytest.raises(asyncio.CancelledError) as caught:
        run_process(main)
    assert "node 1 main[2000]" in caught.value.__notes__[0]


def test_report_keeps_an_early_fault_of_a_talkative_application():
    async def test(make):
        make(2).partition({1})
        for number in range(1000):
            logging.getLogger("application").info("request %d", number)
        raise KeyError

    with pytest.raises(KeyError) as caught:
        simulate(test)
    assert "network: partition of [1]" in caught.value.__notes__[1]
