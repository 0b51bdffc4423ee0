"""``mcast_many`` and the direct codec, against a scripted daemon."""

import asyncio
from array import array
from collections import deque
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

import libcpg
from coroipc.channel import EVENT_BATCH
from coroipc.errors import CorosyncError, InvalidParameter, LibraryError, NotExist, TooBig, TryAgain
from coroipc.layouts import decode, decode_event_of, encode
from libcpg.fast_codec import decode_deliver, encode_mcast
from libcpg.messages import ATOMIC_MESSAGE_LIMIT, Deliver, Guarantee, McastRequest
from tests.support.scripted_daemon import install

WORDS = st.integers(0, 2**32 - 1)


@pytest.fixture
def daemon(monkeypatch):
    return install(monkeypatch)


@pytest.fixture
def cpg(daemon):
    library = libcpg.Cpg()
    library.join("group")
    daemon.requests.clear()
    return library


@given(st.binary(), st.sampled_from(Guarantee))
def test_direct_encoding_equals_the_generic_one(data, guarantee):
    assert encode_mcast(data, guarantee) == encode(McastRequest(data, guarantee))


@pytest.mark.extensive
@given(st.builds(Deliver, st.binary(max_size=128), WORDS, WORDS, st.binary()), st.data())
def test_direct_decoding_equals_the_generic_one_also_after_damage(event, data):
    message = bytearray(event.encode())
    assert decode_deliver(bytes(message)) == event
    message[data.draw(st.sampled_from([0, 24, 25, 160, 161, 168, 176]))] = data.draw(st.integers(0, 255))
    damaged = bytes(message + bytes(4))[: data.draw(st.integers(180, len(message) + 4))]
    try:
        expected = decode_event_of((Deliver,), damaged)
    except CorosyncError:
        expected = None
    assert decode_deliver(damaged) == expected


def test_each_buffer_is_one_message(daemon, cpg):
    words = array("I", [1, 2])
    assert cpg.mcast_many(deque([b"a", bytearray(b"b"), b"", memoryview(words)]), Guarantee.FIFO) == 4
    expected = [McastRequest(data, Guarantee.FIFO) for data in (b"a", b"b", b"", words.tobytes())]
    assert [decode(McastRequest, request) for request in daemon.requests] == expected
    assert daemon.limits[1:] == [2] * 4


@pytest.mark.parametrize(
    ("sizes", "accepted"),
    [([], 0), ([1] * 1025, 1024), ([ATOMIC_MESSAGE_LIMIT, 1], 1), ([1, 1, ATOMIC_MESSAGE_LIMIT + 1, 1], 2)],
)
def test_one_call_takes_a_limited_prefix(daemon, cpg, sizes, accepted):
    assert cpg.mcast_many([bytes(size) for size in sizes]) == len(daemon.requests) == accepted


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ((b"one buffer",), InvalidParameter),
        (("text",), InvalidParameter),
        ((iter([b"a"]),), InvalidParameter),
        (([b"a"], 9), InvalidParameter),
        (([bytes(ATOMIC_MESSAGE_LIMIT + 1)],), TooBig),
        (([b"a", "text"],), TypeError),
        (([b"a", 5],), TypeError),
    ],
)
def test_bad_arguments_send_nothing(daemon, cpg, arguments, error):
    with pytest.raises(error):
        cpg.mcast_many(*arguments)
    assert daemon.requests == []


def test_bulk_send_needs_a_group(daemon):
    with pytest.raises(NotExist):
        libcpg.Cpg().mcast_many([b"a"])


@pytest.mark.parametrize("error", [None, LibraryError, TryAgain])
@pytest.mark.parametrize("method", ["mcast", "mcast_many"])
@pytest.mark.extensive
def test_every_asyncio_send_lets_other_tasks_run(monkeypatch, method, error):
    """Even one that fails: another task may be the one that reconnects."""
    sleep = asyncio.sleep
    daemon = install(monkeypatch)
    monkeypatch.setattr("asyncio.sleep", sleep)

    def refuse(request):
        raise error

    async def program():
        async with libcpg.AsyncCpg() as cpg:
            await cpg.join("group")
            if error:
                daemon.answer = refuse
            turns = []
            for number in range(10):
                asyncio.get_running_loop().call_soon(turns.append, number)
                with suppress(CorosyncError):
                    await getattr(cpg, method)([b"a"], timeout=0)
                assert turns[-1:] == [number]

    asyncio.run(program())


def test_asyncio_bulk_send_is_no_larger_than_a_reader_s_batch(daemon):
    async def program():
        async with libcpg.AsyncCpg() as cpg:
            await cpg.join("group")
            return await cpg.mcast_many([b"a"] * 1024)

    assert asyncio.run(program()) == EVENT_BATCH
