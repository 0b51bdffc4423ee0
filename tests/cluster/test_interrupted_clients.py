"""An exception from a signal handler leaves a connection usable with nothing lost, or closed with an error that says why."""

import asyncio
import sys
from contextlib import contextmanager, suppress

import pytest

from corosynclab import DEADLINE, wait_until
from libcpg import AsyncCpg, ConfigurationChange, Cpg, LibraryError

MESSAGES = [b"%d" % number for number in range(5)]
POINT_LIMIT = 1000
STRIDES = [pytest.param(7, marks=pytest.mark.extensive), pytest.param(1, marks=[pytest.mark.extensive, pytest.mark.exhaustive])]


@contextmanager
def interrupted_at(point):
    """Raise KeyboardInterrupt at one of the points where CPython runs signal handlers. Yields whether that was reached."""
    reached, left = [], [point]

    def profile(frame, event, _):
        is_ours = frame.f_globals["__name__"].startswith(("coroipc", "libcpg"))
        if is_ours and event in ("call", "c_return"):
            left[0] -= 1
            if left[0] < 0:
                reached.append(True)
                raise KeyboardInterrupt

    with suppress(KeyboardInterrupt):
        sys.setprofile(profile)
        try:
            yield reached
        finally:
            sys.setprofile(None)


def outcomes(trial, stride):
    """Run a trial for each point until it is not interrupted, and return what became of the connections."""
    found = set()
    for point in range(0, POINT_LIMIT, stride):
        try:
            if not trial(point):
                return found
            found.add("usable")
        except LibraryError as error:
            found.add("closed" if "closed because KeyboardInterrupt interrupted it" in str(error) else str(error))
    raise AssertionError("the trial has too many points")


def await_messages(cpg):
    wait_until(lambda: cpg._caller._channel._events.semaphore.value() == len(MESSAGES), "the messages")


@pytest.mark.parametrize("stride", STRIDES)
def test_interrupted_reader_never_skips_an_event(cluster, request, stride):
    def trial(point):
        with cluster[1].connect(Cpg, timeout=DEADLINE) as cpg:
            cpg.join(f"{request.node.name} {point}")
            assert isinstance(cpg.next_event(DEADLINE), ConfigurationChange)
            cpg.mcast_many(MESSAGES)
            await_messages(cpg)
            seen = []
            with interrupted_at(point) as reached:
                seen += (cpg.next_event(DEADLINE).data for _ in range(2))
            assert cpg.next_event(DEADLINE).data == MESSAGES[len(seen)]
            return reached

    assert outcomes(trial, stride) == {"usable", "closed"}


@pytest.mark.parametrize("stride", STRIDES)
def test_interrupted_asyncio_reader_never_skips_an_event(cluster, request, stride):
    async def trial(point):
        async with AsyncCpg(instance=cluster[1].instance, timeout=DEADLINE) as cpg:
            await cpg.join(f"{request.node.name} {point}")
            assert isinstance(await cpg.next_event(DEADLINE), ConfigurationChange)
            await cpg.mcast_many(MESSAGES)
            await_messages(cpg)
            seen = 0
            with interrupted_at(point) as reached:
                while seen < 2:
                    await cpg.next_event(DEADLINE)
                    seen += 1
            assert (await cpg.next_event(DEADLINE)).data == MESSAGES[seen]
            return reached

    assert outcomes(lambda point: asyncio.run(trial(point)), stride) == {"usable", "closed"}


@pytest.mark.parametrize("stride", STRIDES)
def test_interrupted_call_never_hangs_or_misleads_the_next(cluster, stride):
    def trial(point):
        with cluster[1].connect(Cpg, timeout=DEADLINE) as cpg:
            with interrupted_at(point) as reached:
                cpg.membership("nobody")
            assert cpg.local_nodeid() == 1
            return reached

    assert outcomes(trial, stride) - {"closed"} == {"usable"}
