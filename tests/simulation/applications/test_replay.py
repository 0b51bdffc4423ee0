"""A seed gives the same run, or says that it does not."""

import asyncio
import gc
import logging
from contextlib import suppress
from itertools import count

import anyio
import pytest

from corosyncsim import simulate
from tests.simulation.applications.running import run_process

SIZE = 12


async def note_cancellation(order, number):
    try:
        await asyncio.Event().wait()
    finally:
        order.append(number)


async def task_group(order):
    with suppress(TimeoutError):
        async with asyncio.timeout(1), asyncio.TaskGroup() as tasks:
            for number in range(SIZE):
                tasks.create_task(note_cancellation(order, number))


async def cancel_scopes(order):
    async def in_scope(number):
        with anyio.CancelScope():
            await note_cancellation(order, number)

    with anyio.move_on_after(1):
        async with anyio.create_task_group() as tasks:
            for number in range(SIZE):
                tasks.start_soon(in_scope, number)


async def futures(order):
    waited = [asyncio.get_running_loop().create_future() for _ in range(SIZE)]
    for number, future in enumerate(waited):
        future.set_result(number)
    order += [future.result() for future in (await asyncio.wait(waited))[0]]


async def gathered(order):
    done, _ = await asyncio.wait([asyncio.gather(asyncio.sleep(1, number)) for number in range(SIZE)])
    order += [future.result()[0] for future in done]


@pytest.mark.parametrize("main", [task_group, cancel_scopes, futures, gathered])
def test_order_of_a_set_follows_the_seed(main):
    def run(seed):
        order = []
        run_process(lambda: main(order), seed=seed)
        assert sorted(order) == list(range(SIZE))
        return tuple(order)

    assert len({run(1) for _ in range(4)}) == 1
    assert run(1) != run(2)


def test_finalizers_run_at_the_same_time_whatever_ran_before():
    class Cycle:
        def __init__(self, times):
            self.cycle, self.times, self.loop = self, times, asyncio.get_running_loop()

        def __del__(self):
            self.times.append(self.loop.time())

    async def main():
        times, kept = [], []
        for _ in range(100):
            Cycle(times)
            kept += [[] for _ in range(50)]
            await asyncio.sleep(0.02)
        return list(times)

    first, thresholds = run_process(main), gc.get_threshold()
    gc.set_threshold(77)
    try:
        assert run_process(main) == first != []
    finally:
        gc.set_threshold(*thresholds)
    assert gc.isenabled()


def notes_of(main):
    with pytest.raises(KeyError) as caught:
        run_process(main)
    return "\n".join(caught.value.__notes__)


@pytest.mark.parametrize(
    ("leak", "shown"),
    [
        (lambda run: logging.getLogger().info("run %d", run) or {}[0], "second: 0."),
        (lambda run: {}[run], "second: the test failed with KeyError(1)"),
        (lambda run: run or {}[0], "first:  the test failed with KeyError(0)"),
    ],
    ids=["log", "error", "outcome"],
)
def test_failure_that_does_not_replay_says_so(leak, shown):
    async def main():
        leak(next(runs))

    runs = count()
    notes = notes_of(main)
    assert "seed 1 does not replay" in notes
    assert shown in notes


def test_addresses_are_no_difference():
    async def main():
        kept.append(object())
        logging.getLogger().info("%r", kept[-1])
        raise KeyError(kept[-1])

    kept = []
    assert "does not replay" not in notes_of(main)
    assert len(kept) == 2


@pytest.mark.parametrize("error", [None, KeyboardInterrupt])
def test_passing_or_interrupted_seed_runs_once(error):
    async def test(make):
        runs.append(1)
        if error:
            raise error

    runs = []
    with suppress(KeyboardInterrupt):
        simulate(test)
    assert runs == [1]


@pytest.mark.parametrize(("value", "is_mentioned"), [("random", True), ("7", False)])
def test_report_mentions_a_random_hash_seed(monkeypatch, value, is_mentioned):
    async def main():
        raise KeyError

    monkeypatch.setenv("PYTHONHASHSEED", value)
    assert ("PYTHONHASHSEED" in notes_of(main)) == is_mentioned
