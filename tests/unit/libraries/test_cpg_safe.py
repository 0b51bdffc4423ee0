"""The client side of safe delivery: transitional marks, and the warning on daemons without it."""

import asyncio
import warnings

import pytest

import libcpg
from coroipc.layouts import encode
from libcpg import Address, Deliver, Guarantee, SafeDeliveryWarning, TotemConfiguration, TransitionalConfiguration
from libcpg.messages import Fragment, PartialDeliver
from libcpg.safe_delivery import SafeJoinResponse
from tests.support.scripted_daemon import install

TRANSITIONAL = TransitionalConfiguration(b"g", (Address(1, 7),))
MESSAGE = Deliver(b"g", 1, 7, b"data")
RING = TotemConfiguration(1, 8, (1,))


@pytest.fixture
def daemon(monkeypatch):
    return install(monkeypatch)


def received(daemon, *events):
    daemon.events += map(encode, events)
    return list(libcpg.Cpg().events(0))


def test_each_announced_message_is_marked_and_the_configuration_reported_once(daemon):
    events = received(daemon, MESSAGE, TRANSITIONAL, MESSAGE, MESSAGE, TRANSITIONAL, MESSAGE, RING, TRANSITIONAL, MESSAGE)
    assert events == [MESSAGE, TRANSITIONAL, MESSAGE, MESSAGE, MESSAGE, RING, TRANSITIONAL, MESSAGE]
    assert [event.transitional for event in events if isinstance(event, Deliver)] == [False, True, False, True, True]
    assert events[2].encode() == MESSAGE.encode()


def test_fragmented_message_is_marked_by_its_last_fragment(daemon):
    first, last = PartialDeliver(b"g", 1, 7, 4, Fragment.FIRST, b"da"), PartialDeliver(b"g", 1, 7, 4, Fragment.LAST, b"ta")
    events = received(daemon, first, TRANSITIONAL, last, TRANSITIONAL, first, last)
    assert events == [TRANSITIONAL, MESSAGE, MESSAGE]
    assert [event.transitional for event in events[1:]] == [True, False]


def test_daemon_without_safe_delivery_sends_and_warns_once(daemon):
    async def program():
        async with libcpg.AsyncCpg() as cpg:
            assert cpg.safe_delivery is None
            await cpg.join("g")
            await cpg.mcast(b"agreed")
            assert not caught
            for _ in range(2):
                await cpg.mcast(b"safe", Guarantee.SAFE)

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("ignore")
        warnings.simplefilter("always", SafeDeliveryWarning)
        asyncio.run(program())
    assert [warning.filename for warning in caught] == [__file__]
    assert daemon.ids() == [0, 2, 2, 2, 8]


@pytest.mark.filterwarnings("error::libcpg.SafeDeliveryWarning")
def test_warning_as_an_error_refuses_every_safe_message_only_where_unsupported(daemon):
    cpg = libcpg.Cpg()
    cpg.join("g")
    for _ in range(2):
        with pytest.raises(SafeDeliveryWarning):
            cpg.mcast(b"safe", Guarantee.SAFE)
    daemon.answer = lambda request: encode(SafeJoinResponse())
    cpg.join("g")
    cpg.mcast(b"safe", Guarantee.SAFE)
    assert (cpg.safe_delivery, daemon.ids()) == (True, [0, 0, 2])
