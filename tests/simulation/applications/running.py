"""Runs one coroutine as a simulated process."""

from corosyncsim import simulate


def run_process(main, **options):
    async def test(make):
        return await make(1).spawn(1, main).wait()

    return simulate(test, **options)
