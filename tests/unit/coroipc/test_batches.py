"""Reading events ahead and sending requests in bulk, against a server in a separate process."""

import asyncio
import select
import struct

import pytest

from coroipc.async_library import AsyncLibrary
from coroipc.channel import READ_AHEAD_BYTES, SEND_BATCH
from coroipc.errors import BadHandle, InheritedConnection, TimedOut, TooBig, TryAgain
from coroipc.messages import request, response
from tests.support.coroipc_process import PATIENCE, SERVICE, running_server
from tests.support.coroipc_server import COUNT, ECHO, EVENTS, FLOW
from tests.unit.coroipc.connections import library, stopped, succeeds_in_child

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


@pytest.fixture(scope="module")
def server():
    with running_server() as running:
        yield running


def announce(caller, number, size=64):
    """Have the server send events, and return them once all are pending."""
    caller.call(request(EVENTS, struct.pack("<II", number, size)), PATIENCE)
    caller.call(request(ECHO), PATIENCE)
    return [response(9, body=struct.pack("<I", index) * (size // 4)) for index in range(number)]


def readable(caller):
    return bool(select.select([caller.fileno()], [], [], 0)[0])


@pytest.mark.parametrize("number", [1, 2, 3, 63, 64, 65, 200])
@pytest.mark.parametrize("size", [64, 6000, 20000])
def test_descriptor_is_readable_exactly_while_events_are_pending(server, number, size):
    with server.caller() as caller:
        for expected in announce(caller, min(number, 900_000 // size), size):
            assert readable(caller)
            assert caller.next_event(0) == expected
        assert not readable(caller)
        assert caller.next_event(0) is None


def test_single_and_batched_reads_share_one_order(server):
    with server.caller() as caller:
        expected, seen = announce(caller, 300), []
        for maximum in (1, 5, 1, 100, 1, 1, 62, 1, 1000):
            events = caller.next_events(0, maximum)
            assert len(events) == min(maximum, 300 - len(seen))
            seen += events
        assert seen == expected


@pytest.mark.parametrize(("size", "ahead"), [(64, 62), (4000, READ_AHEAD_BYTES // 4024 - 1), (20000, 0)])
def test_read_ahead_is_limited(server, size, ahead):
    with server.caller() as caller:
        announce(caller, min(100, 900_000 // size), size)
        caller.next_event(0)
        assert len(caller._channel.read_ahead) == ahead


def test_events_read_ahead_are_not_returned_in_a_child_or_after_close(server):
    def child():
        with pytest.raises(InheritedConnection):
            caller.next_event(0)

    with server.caller() as caller:
        expected = announce(caller, 20)
        assert caller.next_event(0) == expected[0]
        assert succeeds_in_child(child)
        assert caller.next_event(0) == expected[1]
    with pytest.raises(BadHandle):
        caller.next_event(0)
    with pytest.raises(BadHandle):
        caller.send_many([])


def test_bulk_send_takes_a_prefix_in_order(server):
    bodies = [b"%d" % number for number in range(SEND_BATCH + 10)]
    with server.caller() as caller:
        assert caller.send_many([]) == 0
        assert caller.send_many([request(COUNT, body) for body in bodies]) == SEND_BATCH
        caller.call(request(ECHO), PATIENCE)
    server.expect("gone", bodies=[body.hex() for body in bodies[:SEND_BATCH]])


def test_bulk_send_stops_at_a_full_ring_and_sends_one_byte_per_request(server):
    requests = [request(COUNT, bytes(300_000))] * 5
    with server.caller() as caller:
        with stopped(server):
            assert caller.send_many(requests) == 3
            with pytest.raises(TryAgain):
                caller.send_many(requests)
            with pytest.raises(TooBig):
                caller.send_many([request(COUNT), bytes(2_000_000)])
            assert caller._channel._unsent_wakeups == 0
        caller.flush(PATIENCE)
    server.expect("gone", counted=3)


@pytest.mark.parametrize("batch", [1, 7, SEND_BATCH])
@pytest.mark.parametrize("untimed", [0, 100])
def test_timed_sends_never_block_on_a_full_socket(server, batch, untimed):
    connection = library(server, timeout=PATIENCE)
    with stopped(server):
        sent = connection._send([request(COUNT, bytes(9))], 1, None)
        for _ in range(untimed):  # Untimed sends also use up the room.
            sent += connection._caller.send_many([request(COUNT, bytes(9))])
        with pytest.raises(TimedOut):  # noqa: PT012 - until the socket or the ring is full
            for _ in range(100_000):
                sent += connection._send([request(COUNT, bytes(9))] * batch, 1, 0.01)
    connection.close()
    server.expect("gone", counted=sent)


@pytest.mark.extensive
def test_cancelled_asyncio_send_has_sent_nothing(server):
    async def program():
        async with AsyncLibrary(SERVICE, bytes, socket_directory=server.directory) as connection:
            await connection._caller.call(request(FLOW, struct.pack("<I", 2)))
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(connection._send([request(COUNT, b"lost")], 2, PATIENCE), 0.01)
            assert await connection._send([request(COUNT, b"kept")] * 2, 1, None) == 2
            await connection._caller.call(request(ECHO))

    asyncio.run(program())
    server.expect("gone", bodies=[b"kept".hex()] * 2)
