"""Connections across forks, garbage collection, signal handlers and a stopped server."""

import asyncio
import os
import select
import signal
import struct
import threading
import time
from pathlib import Path

import pytest

from coroipc.channel import Channel
from coroipc.errors import BadHandle, BadOperation, InheritedConnection, TimedOut
from coroipc.library import Call
from coroipc.messages import request, response
from tests.support.coroipc_process import PATIENCE, SERVICE, running_server
from tests.support.coroipc_server import COUNT, ECHO, EVENTS, SILENCE
from tests.unit.coroipc.connections import library, steps, stopped, succeeds_in_child

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


@pytest.fixture(scope="module")
def server():
    with running_server() as running:
        yield running


def mapped_rings(server, pid="self"):
    return Path(f"/proc/{pid}/maps").read_text().count(server.directory)


def test_child_can_neither_use_nor_close_the_connection(server):
    def child():
        assert mapped_rings(server) == 0
        assert select.select([caller.fileno()], [], [], 0)[0]
        for use in (lambda: caller.call(request(ECHO)), lambda: caller.send(request(COUNT)), caller.next_event):
            with pytest.raises(InheritedConnection, match=f"process {os.getppid()}"):
                use()
        caller.close()
        with server.caller() as own:
            own.call(request(ECHO))

    with server.caller() as caller:
        reader = threading.Thread(target=caller.next_event, args=(PATIENCE,))  # Holds a lock at the fork.
        reader.start()
        assert succeeds_in_child(child)
        assert caller.call(request(EVENTS, struct.pack("<II", 1, 64)), PATIENCE) == response(EVENTS)
        reader.join()


def test_child_does_not_keep_a_dead_parent_connected(server):
    read, write = os.pipe()

    def parent():
        caller = server.caller()
        caller.send(request(COUNT, b"orphan"))
        if os.fork() == 0:
            os.close(write)
            os.read(read, 1)
        os._exit(0)

    try:
        assert succeeds_in_child(parent)
        server.expect("gone", bodies=[b"orphan".hex()])
    finally:
        os.close(read)
        os.close(write)


def test_asyncio_child_can_neither_use_nor_close_the_connection(server):
    async def child(caller):
        for use in (caller.call(request(ECHO)), caller.next_event()):
            with pytest.raises(InheritedConnection):
                await use
        await caller.aclose()

    async def parent():
        async with server.async_caller() as caller:
            event = asyncio.create_task(caller.next_event(PATIENCE))
            await caller.call(request(ECHO))
            assert succeeds_in_child(lambda: asyncio.run(child(caller)))
            await caller.call(request(EVENTS, struct.pack("<II", 1, 64)))
            assert await event is not None

    asyncio.run(parent())


@pytest.mark.parametrize("kind", ["blocking", "asyncio"])
def test_dropped_connection_is_released_with_a_warning(server, kind):
    async def connect():
        await server.async_caller().connect()

    with pytest.warns(ResourceWarning, match=f"unclosed connection to the {SERVICE} service"):
        library(server).fileno() if kind == "blocking" else asyncio.run(connect())
    assert mapped_rings(server) == 0


@pytest.mark.parametrize("step", ["put", "wake", "take_response"])
def test_signal_handler_closes_in_the_middle_of_a_call(server, monkeypatch, step):
    connection = library(server)
    assert connection._send([request(COUNT, step[:4].encode())] * 3, 1, None) == 3
    original = getattr(Channel, step)

    def handler(*_):
        with pytest.raises(BadOperation, match="signal handler"):
            connection._run(steps(Call(request(ECHO))))
        connection.close()

    def interrupted(*arguments):
        monkeypatch.undo()
        signal.raise_signal(signal.SIGUSR1)
        return original(*arguments)

    monkeypatch.setattr(Channel, step, interrupted)
    before = signal.signal(signal.SIGUSR1, handler)
    try:
        with pytest.raises(BadHandle):
            connection._run(steps(Call(request(SILENCE))))
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert mapped_rings(server) == 0
    server.expect("gone", bodies=[step[:4].encode().hex()] * 3)


def test_close_ends_another_threads_call(server):
    connection = library(server)
    connection.timeout = 0.05
    errors = []

    def call():
        with pytest.raises(BadHandle) as raised:
            connection._caller.call(request(SILENCE))
        errors.append(raised.value)

    with stopped(server):
        thread = threading.Thread(target=call)
        thread.start()
        connection.close()
        thread.join(PATIENCE)
    assert len(errors) == 1


def test_blocking_timeouts_with_a_stopped_server(server):
    connection = library(server, timeout=PATIENCE)
    sent = 0
    with stopped(server):
        with pytest.raises(TimedOut):
            library(server, timeout=0.01)
        with pytest.raises(TimedOut):
            connection._run(steps(Call(request(ECHO))), 0.01)
        with pytest.raises(TimedOut):  # noqa: PT012 - until the socket is full
            for sent in range(100_000):  # noqa: B007
                connection._send([request(COUNT, bytes(9))], 1, 0.01)
    connection.close()
    assert sent > 0
    server.expect("gone", counted=sent)


def test_asyncio_cancellation_with_a_stopped_server_leaves_no_thread(server):
    async def program():
        async with server.async_caller() as caller:
            with stopped(server):
                for waiting in (server.async_caller().connect(), caller.call(request(ECHO))):
                    with pytest.raises(TimeoutError):
                        await asyncio.wait_for(waiting, 0.02)
                await caller.aclose()
                for thread in set(threading.enumerate()) - threads:
                    thread.join(PATIENCE)
                    assert not thread.is_alive()

    threads = set(threading.enumerate())
    asyncio.run(program())


@pytest.mark.extensive
def test_pending_events_do_not_starve_the_event_loop(server):
    async def program():
        async with server.async_caller() as caller:
            await caller.call(request(EVENTS, struct.pack("<II", 20, 64)))
            await caller.call(request(ECHO))
            turns = []
            for number in range(20):
                asyncio.get_running_loop().call_soon(turns.append, number)
                time.sleep(0.002)  # The application's work.
                assert await caller.next_event(PATIENCE) == response(9, body=struct.pack("<I", number) * 16)
                assert turns[-1:] == [number]

    asyncio.run(program())
