"""Programs on popular libraries give the same result under asyncio.run and in the simulator."""

import asyncio
import time

import pytest
import tenacity
from aiolimiter import AsyncLimiter
from async_lru import alru_cache

from tests.simulation.applications.running import run_process

pytestmark = pytest.mark.extensive  # The real runs wait.


async def retries():
    @tenacity.retry(wait=tenacity.wait_exponential(0.01) + tenacity.wait_random(0, 0.01))
    async def connect():
        attempts.append(time.monotonic())
        if len(attempts) < 4:
            raise ConnectionError

    attempts = []
    await connect()
    return len(attempts), attempts[-1] - attempts[0] >= 0.07


async def caches():
    @alru_cache(ttl=0.05)
    async def load():
        loads.append(await asyncio.sleep(0.01))
        return len(loads)

    loads = []
    together = await asyncio.gather(load(), load())
    await asyncio.sleep(0.1)
    return together, await load()


async def limits_rates():
    async def takes_its_time(rate):
        limiter, began = AsyncLimiter(rate, 0.01), time.monotonic()
        for _ in range(20 * rate):
            await limiter.acquire()
        return time.monotonic() - began > 0.18

    return await asyncio.gather(*map(takes_its_time, (3, 7, 10, 100)))


@pytest.mark.parametrize(("main", "result"), [(retries, (4, True)), (caches, ([1, 1], 2)), (limits_rates, [True] * 4)])
def test_result_is_that_of_the_real_event_loop(main, result):
    assert asyncio.run(main()) == run_process(main) == result
