"""With a timeout, calls wait out a busy daemon instead of raising TryAgain."""

import asyncio
import math

import pytest

import coroipc.library
import libcpg
from coroipc.errors import InvalidParameter, Status, TimedOut, TryAgain
from coroipc.layouts import status_response
from coroipc.library import LONGEST_PAUSE
from tests.support.scripted_daemon import OK, ScriptedCaller, install


@pytest.fixture
def daemon(monkeypatch):
    return install(monkeypatch)


def congested(times):
    refusals = iter(range(times))

    def answer(request):
        if next(refusals, None) is not None:
            raise TryAgain("flow control")
        return OK

    return answer


def test_mcast_waits_for_flow_control_only_with_a_timeout(daemon):
    cpg = libcpg.Cpg()
    cpg.join("group")
    daemon.answer = congested(11)
    with pytest.raises(TryAgain):
        cpg.mcast(b"x")
    cpg.mcast(b"x", timeout=math.inf)
    assert len(daemon.pauses) == 10
    assert daemon.pauses == sorted(daemon.pauses)
    assert daemon.pauses[0] < daemon.pauses[-1] == LONGEST_PAUSE


def test_lasting_congestion_times_out(daemon):
    cpg = libcpg.Cpg()
    cpg.join("group")
    daemon.answer = congested(10**9)
    with pytest.raises(TimedOut, match=r"still busy after 0\.01 s"):
        cpg.mcast(b"x", timeout=0.01)


def test_connection_timeout_covers_refused_calls(daemon):
    statuses = iter([Status.TRY_AGAIN, Status.TRY_AGAIN, Status.OK])
    daemon.answer = lambda request: status_response(0, next(statuses))
    libcpg.Cpg(timeout=60).join("group")
    assert daemon.ids() == [0, 0, 0]


def test_connection_timeout_covers_a_starting_daemon(daemon, monkeypatch):
    starting = congested(3)
    monkeypatch.setattr(coroipc.library, "BlockingCaller", lambda *_, **__: starting(b"") and ScriptedCaller(daemon))
    with pytest.raises(TryAgain):
        libcpg.Cpg()
    libcpg.Cpg(timeout=60).join("group")
    assert len(daemon.pauses) == 2


def test_asyncio_mcast_waits_for_flow_control(daemon):
    async def program():
        async with libcpg.AsyncCpg(timeout=60) as cpg:
            await cpg.join("group")
            daemon.answer = congested(3)
            await cpg.mcast(b"x")
            assert daemon.ids() == [0, 2, 2, 2, 2]
            daemon.answer = congested(10**9)
            with pytest.raises(TimedOut):
                await cpg.mcast(b"x", timeout=0.01)
            daemon.answer = congested(0)

    asyncio.run(program())


def test_join_that_succeeds_after_its_timeout_allows_sending(daemon):
    def stopped(request):
        raise TimedOut

    cpg = libcpg.Cpg()
    daemon.answer = stopped
    with pytest.raises(TimedOut):
        cpg.join("group")
    daemon.answer = congested(0)
    with pytest.raises(libcpg.NotExist):
        cpg.mcast(b"x")
    daemon.events.append(libcpg.ConfigurationChange(b"group", (), (), ()).encode())
    cpg.next_event()
    cpg.mcast(b"x")
    assert daemon.ids() == [0, 2]


@pytest.mark.parametrize("timeout", [-1, math.nan])
def test_invalid_timeout_is_rejected(daemon, timeout):
    with pytest.raises(InvalidParameter, match="timeout"):
        libcpg.Cpg(timeout=timeout)
