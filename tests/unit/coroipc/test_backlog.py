"""A slow client's event backlog and requests, with real ring buffers and sockets and a fake clock."""

from __future__ import annotations

import selectors
import socket
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from coroipc.messages import request
from coroipc.server import backlog as backlog_module
from coroipc.server.backlog import LONGEST_RETRY, SHORTEST_RETRY, Backlog
from coroipc.server.client_ring import ClientProcess
from coroipc.server.connection import BATCH, SURPLUS_WAKEUPS, Connection
from coroipc.server.event_queue import ACTIVE_SECONDS, LONGEST_PAUSE, PORTION
from coroipc.server.linger import Linger
from coroipc.server.queued_events import REFERENCE_SIZE
from tests.support.memory_rings import MemoryFiles, MemoryRing

LIMIT = 1 << 20
RING = 1 << 18
EVENT = bytes(RING // 8)
"""Seven of them fill a ring."""
IN_RING = 7


class _Timer:
    def __init__(self, at: float, callback: Callable[[], object]) -> None:
        self.at = at
        self.callback = callback
        self.cancelled = False

    def cancel(self) -> None:
        self.cancelled = True


class _Loop:
    """What a server needs of an event loop. Sockets are as ready as they are; the time is the test's."""

    def __init__(self) -> None:
        self.now = 1000.0
        self._soon: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()
        self._timers: list[_Timer] = []
        self._readers, self._writers = selectors.PollSelector(), selectors.PollSelector()

    def time(self) -> float:
        return self.now

    def add_reader(self, descriptor: int, callback: Callable[[], None]) -> None:
        self._readers.register(descriptor, selectors.EVENT_READ, callback)

    def remove_reader(self, descriptor: int) -> None:
        self._readers.unregister(descriptor)

    def add_writer(self, descriptor: int, callback: Callable[[], None]) -> None:
        self._writers.register(descriptor, selectors.EVENT_WRITE, callback)

    def remove_writer(self, descriptor: int) -> None:
        self._writers.unregister(descriptor)

    def call_soon(self, callback: Callable[..., object], *arguments: Any) -> None:
        self._soon.append((callback, arguments))

    def call_later(self, delay: float, callback: Callable[[], None]) -> _Timer:
        self._timers.append(_Timer(self.now + delay, callback))
        return self._timers[-1]

    def turn(self) -> bool:
        """One iteration; False when there was nothing to do."""
        ready = [key.data for selector in (self._readers, self._writers) for key, _ in selector.select(0)]
        soon, self._soon = self._soon, deque()
        for callback in ready:
            callback()
        for callback, arguments in soon:
            callback(*arguments)
        return bool(ready or soon)

    def settle(self) -> None:
        while self.turn():
            pass

    def advance(self, seconds: float) -> None:
        """Let the time pass, and do what it brings."""
        end = self.now + seconds
        self.settle()
        while due := [timer for timer in self._timers if timer.at <= end and not timer.cancelled]:
            timer = min(due, key=lambda one: one.at)
            self.now = max(self.now, timer.at)
            self._timers.remove(timer)
            timer.callback()
            self.settle()
        self.now = end


class _Client:
    """A program, with its connection on the server's side."""

    def __init__(self, server: _Server, uid: int) -> None:
        process = ClientProcess(0, uid, uid)
        rings = [MemoryRing(process, RING) for _ in range(3)]
        self._requests, self._events = rings[0].client, rings[2].client
        self.socket, far_end = socket.socketpair()
        self.socket.settimeout(10.0)  # A wake-up byte that does not come is an error, and no wait for ever.
        far_end.setblocking(False)
        self.connection = Connection(server, far_end, MemoryFiles(rings), 1, process, RING)  # type: ignore[arg-type]
        self.connection.start()

    def send(self, *bodies: bytes) -> None:
        for body in bodies:
            assert self._requests.write((request(1, body),))
        self.socket.send(bytes(len(bodies)))

    def read(self, maximum: int = 1000) -> int:
        """Read events as libqb does, each before its wake-up byte; how many there were."""
        count = 0
        while count < maximum and self._events.read() is not None:
            assert self.socket.recv(1)
            count += 1
        return count


class _Server:
    """Registry and handler."""

    def __init__(self) -> None:
        self.handler: Any = self
        self.loop: Any = _Loop()
        self.backlog = Backlog(self.loop, LIMIT)
        self.linger = Linger(self.loop)
        self.credit = RING
        self.handed: list[list[int]] = []
        """The sizes of the requests' bodies, batch by batch."""
        self.said: list[str] = []

    def departed(self, connection: Connection, reason: str) -> None:
        self.said.append(reason)

    def budget(self, connection: Connection) -> int:
        return self.credit

    def requests(self, connection: Connection, requests: list[bytes]) -> None:
        self.handed.append([len(message) - 16 for message in requests])

    def not_connected(self, client: tuple[int, int, int], reason: str) -> None: ...

    def slow(self, connection: Connection, queued_bytes: int) -> None: ...

    def missed(self, connection: Connection, reason: str) -> None:
        self.said.append(f"missed: {reason}")


@pytest.fixture
def server() -> Iterator[_Server]:
    server = _Server()
    yield server
    server.backlog.close()


@pytest.fixture
def connect(server: _Server) -> Iterator[Callable[..., _Client]]:
    with ExitStack() as stack:

        def connect(uid: int = 0) -> _Client:
            client = _Client(server, uid)
            stack.callback(client.socket.close)
            stack.callback(client.connection.close, "the test ends")
            return client

        yield connect


Connect = Callable[..., _Client]


def test_ring_is_refilled_when_client_reads(server: _Server, connect: Connect) -> None:
    client = connect()
    client.connection.notify([EVENT] * 3 * IN_RING)
    for _ in range(3):
        server.loop.settle()
        assert client.read() == IN_RING
    assert server.backlog.fill(client.connection._event_queue) == 0


def test_split_event_keeps_its_order_when_ring_is_full(server: _Server, connect: Connect) -> None:
    client = connect()
    events = [bytes([number]) * len(EVENT) for number in range(IN_RING + 1)] + [b"small enough to fit"]
    for event in events:
        client.connection.notify_in_place((event[:8], memoryview(event)[8:]))
    for expected in (events[:IN_RING], events[IN_RING:]):
        assert client._events.read_many(100, 1 << 30) == expected
        assert client.socket.recv(100) == bytes(len(expected))
        server.loop.settle()


def test_early_wakeup_read_gets_shortest_delay(server: _Server, connect: Connect) -> None:
    client = connect()
    client.connection.notify([EVENT] * 2 * IN_RING)
    server.loop.advance(10 * LONGEST_RETRY)
    assert client.socket.recv(IN_RING) == bytes(IN_RING)
    server.loop.settle()
    assert len(client._events.read_many(100, 1 << 30)) == IN_RING
    server.loop.advance(SHORTEST_RETRY)
    assert client.read() == IN_RING


def test_a_client_that_reads_long_after_it_took_its_wake_ups_gets_the_rest(server: _Server, connect: Connect) -> None:
    client = connect()
    client.connection.notify([EVENT] * 2 * IN_RING)
    assert client.socket.recv(IN_RING) == bytes(IN_RING)
    server.loop.advance(10 * LONGEST_RETRY)
    assert len(client._events.read_many(100, 1 << 30)) == IN_RING
    server.loop.advance(LONGEST_RETRY)
    assert client.read() == IN_RING


def test_a_client_that_does_not_read_is_looked_at_once_in_the_longest_pause(server: _Server, connect: Connect) -> None:
    client = connect()
    client.connection.notify([EVENT] * 2 * IN_RING)
    server.loop.advance(1.0)
    client.connection.clear_statistics()
    server.loop.advance(100 * LONGEST_RETRY)
    assert client.connection.statistics()["send_retries"] in (99, 100, 101)


def test_after_a_client_with_waiting_events_is_dropped_anothers_still_arrive(server: _Server, connect: Connect) -> None:
    first, second, third = connect(), connect(), connect()
    for client in (first, second, third):
        client.connection.notify([EVENT] * 2 * IN_RING)
    first.connection.close("dropped")
    third.socket.close()
    server.loop.settle()
    assert second.read() == IN_RING
    server.loop.settle()
    assert second.read() == IN_RING
    second.connection.notify([EVENT])
    assert second.read() == 1


@pytest.mark.extensive
def test_what_waited_for_a_client_is_not_in_the_way_of_the_next_with_its_descriptor(server: _Server, connect: Connect) -> None:
    def connect_and_send() -> _Client:
        client = connect()
        client.connection._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1)
        client.connection.notify([bytes(24)] * 10_000)  # More than the ring holds, and than the socket takes wake-ups.
        server.loop.settle()
        return client

    first = connect_and_send()
    descriptor = first.connection._socket.fileno()
    first.connection.close("dropped")
    first.socket.close()
    server.loop.settle()
    second = connect_and_send()
    assert second.connection._socket.fileno() == descriptor
    received = 0
    while second.read(1):
        received += 1
        server.loop.settle()
    assert received == 10_000


def test_wakeup_accounting_survives_statistics_reset(server: _Server, connect: Connect) -> None:
    client = connect()
    for _ in range(1 + SURPLUS_WAKEUPS // 64):
        client.send(*[b""] * 64)
        server.loop.settle()
    client.connection.clear_statistics()
    client.send(b"one more")
    server.loop.settle()
    assert server.handed[-1] == [len(b"one more")]
    assert server.said == []


def test_a_batch_that_was_cut_short_by_its_budget_gets_another_turn(server: _Server, connect: Connect) -> None:
    server.credit = 250
    connect().send(*[bytes(100)] * 5)
    server.loop.settle()
    assert server.handed == [[100, 100], [100, 100], [100]]


def test_a_request_beyond_the_budget_takes_no_turns_while_it_waits(server: _Server, connect: Connect) -> None:
    client = connect()
    server.credit = 100
    client.send(bytes(100))
    server.loop.settle()  # it comes to rest
    assert server.handed == []
    server.credit = 116
    client.connection.resume()
    server.loop.settle()
    assert server.handed == [[100]]


def test_child_cannot_keep_dead_parents_connection(server: _Server, connect: Connect) -> None:
    client = connect()
    hand_over = server.requests

    def requests(connection: Connection, requests: list[bytes]) -> None:
        hand_over(connection, requests)
        client._requests.write((request(1, b"of the child"),))

    server.requests = requests  # type: ignore[method-assign]
    client.send(*[b"parent"] * 3)
    client.socket.close()
    server.loop.settle()
    assert server.handed == [[6, 6, 6], [12]], "what was there when the end was noticed, and no more"
    assert server.said == ["the client has gone"]


def test_events_of_a_client_that_has_gone_do_not_wait_for_its_last_requests(server: _Server, connect: Connect) -> None:
    gone = connect()
    gone.connection.notify([EVENT] * (IN_RING + 20))
    server.credit = 0
    gone.send(b"last")
    gone.socket.close()
    server.loop.settle()
    assert not gone.connection.closed
    assert gone.connection._event_queue.queued_bytes == 0
    gone.connection.hang_up("once more")
    server.credit = RING
    gone.connection.resume()
    server.loop.settle()
    assert (server.handed, server.said) == ([[4]], ["the client has gone"])


def test_a_full_batch_gets_another_turn_and_others_have_theirs_in_between(server: _Server, connect: Connect) -> None:
    greedy, modest = connect(), connect()
    greedy.send(*[b"greedy"] * 2 * BATCH)
    modest.send(b"modest one")
    server.loop.settle()
    assert server.handed == [[6] * BATCH, [10], [6] * BATCH]


def test_while_events_wait_requests_are_taken_a_little_at_a_time(server: _Server, connect: Connect) -> None:
    client = connect()
    client.connection.notify([EVENT] * (IN_RING + 1))
    client.send(bytes(50000), bytes(50000), bytes(100000), *[b"small"] * 3)
    server.loop.settle()
    assert server.handed == [[50000], [50000], [100000], [5] * 3]


def test_a_sender_that_reads_less_than_it_gets_is_slowed_down_until_it_reads(server: _Server, connect: Connect) -> None:
    client = connect()
    client.connection.notify([EVENT] * (IN_RING + 20))
    server.loop.settle()
    client.read(1)
    server.loop.advance(LONGEST_RETRY)
    client.send(*[bytes(PORTION // 2)] * 7)
    server.loop.advance(LONGEST_PAUSE - 0.01)
    assert len(server.handed) == 2
    server.loop.advance(0.01)
    assert len(server.handed) == 6, "twice as much, since it did not read"
    client.read()
    server.loop.settle()
    assert len(server.handed) == 7


def unshared(count):
    return [bytes(bytearray(EVENT)) for _ in range(count)]


def test_event_that_a_users_clients_share_counts_once(server, connect):
    clients, events = [connect() for _ in range(10)], unshared(IN_RING + 20)
    for client in clients:
        client.connection.notify(events)
    assert not server.said
    assert server.backlog._total == 20 * (len(EVENT) + 9 * REFERENCE_SIZE)
    for client in clients[1:]:
        client.connection.close("done")
    assert server.backlog._total == 20 * len(EVENT)
    clients[0].connection.close("done")
    assert (server.backlog._total, server.backlog._by_user) == (0, {})


def test_user_event_limit_applies_only_when_lower(server: _Server, connect: Connect) -> None:
    hoarder, second, sender = connect(), connect(), connect()
    sender.connection.notify(unshared(IN_RING + 1))
    hoarder.connection.notify(unshared(IN_RING + 31))
    assert server.backlog.fill(sender.connection._event_queue) == 1 / 32
    second.connection.notify(unshared(IN_RING + 31))
    assert server.backlog.fill(sender.connection._event_queue) == 1 / 2


def test_a_sender_that_never_reads_is_not_slowed_down(server: _Server, connect: Connect) -> None:
    client = connect()
    client.connection.notify([EVENT] * (IN_RING + 20))
    client.send(*[bytes(50000)] * 4)
    server.loop.settle()
    assert len(server.handed) == 4


def test_a_client_past_its_limit_that_does_not_send_is_disconnected(server: _Server, connect: Connect) -> None:
    client = connect()
    client.connection.notify([EVENT] * (IN_RING + 1))
    client.send(b"long ago")
    server.loop.advance(ACTIVE_SECONDS + 1.0)
    client.connection.notify([EVENT] * 32)
    assert server.said == [f"{33 * len(EVENT)} bytes of events are queued for it; the limit is {LIMIT}"]


def test_a_client_past_its_limit_that_sends_may_go_on_until_it_reads(server: _Server, connect: Connect) -> None:
    client = connect()
    client.connection.notify([EVENT] * (IN_RING + 1))
    client.send(b"one")
    server.loop.settle()
    client.connection.notify([EVENT] * 32)
    client.connection.notify([EVENT] * 100)
    assert server.said == [f"missed: {33 * len(EVENT)} bytes of events are queued for it; the limit is {LIMIT}"]
    assert client.connection._event_queue.queued_bytes == 0
    client.send(*[b"two"] * BATCH)
    server.loop.advance(60.0)
    assert server.handed == [[3], [3] * BATCH]
    client.send(b"last")
    assert client.read() == IN_RING
    server.loop.settle()
    assert server.handed[-1] == [4]
    assert server.said[1:] == ["it has missed events"]


def test_past_a_users_limit_the_client_for_which_most_waits_gives_way(
    server: _Server, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    trimmed: list[int] = []
    monkeypatch.setattr(backlog_module, "_malloc_trim", trimmed.append)
    monkeypatch.setattr(backlog_module, "TRIM_BYTES", LIMIT)
    clients = [connect(1000) for _ in range(3)]
    other = connect(1001)
    other.connection.notify(unshared(IN_RING + 10))
    for client, count in zip(clients, (30, 20, 14), strict=True):
        client.connection.notify(unshared(IN_RING + count))
    assert not server.said
    clients[2].connection.notify(unshared(1))
    assert server.said == [f"{65 * len(EVENT)} bytes of events are queued for clients of user 1000; the limit is {2 * LIMIT}"]
    assert [client.connection.closed for client in clients] == [True, False, False]
    assert not trimmed
    for client in clients[1:]:
        client.connection.close("the rest")
    server.loop.settle()
    assert trimmed == [0]
    assert not other.connection.closed
