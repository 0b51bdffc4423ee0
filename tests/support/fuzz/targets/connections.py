"""Fuzzes the server's end of a connection, through the shared ring buffers and the socket, in any interleaving.

Claims: no exception reaches the event loop; the connection is closed exactly once, with a reason; the client's backlog and the
loop iterations spent on it are bounded.
"""

from __future__ import annotations

import socket
from collections import Counter, deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from coroipc.messages import DISCONNECT, request, response
from coroipc.ringbuffer import RingCorrupt
from coroipc.server.backlog import Backlog
from coroipc.server.client_ring import ClientProcess
from coroipc.server.connection import Connection
from tests.support.fuzz.pieces import cut, joined
from tests.support.fuzz.target import claim, without_numbers
from tests.support.fuzz.targets.rings import LIES, lie
from tests.support.memory_rings import MemoryFiles, MemoryRing

DATA_BYTES: Final = 4096
STEPS_EACH: Final = 16
TURNS_LIMIT: Final = 2000
OVERFLOW_LIMIT: Final = 32 << 10
COMMIT, LIE, WAKE, NOTIFY, LOOK, ADMISSION, LEAVE = range(7)
"""Step types: a request, ring corruption, wake-ups, events, a statistics read, a budget change, and disconnection."""
_CLIENT: Final = ClientProcess(0, 0, 0)


class ConnectionsTarget:
    """Input: length-prefixed steps, each a type byte and its data. After each step, the loop runs until it is idle."""

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        wake, look, leave = bytes((WAKE, 2)), bytes((LOOK,)), bytes((LEAVE,))
        commits = [
            bytes((COMMIT,)) + message for message in (request(1), request(2, b"body" * 30), request(DISCONNECT), b"short")
        ]
        lies = [
            bytes((LIE, ring, word)) + value.to_bytes(4, "little") for ring in range(3) for word in range(8) for value in LIES
        ]
        notify = bytes((NOTIFY, 9, 200))
        self.seeds = [
            joined((commits[number % 4], some, wake, notify, look, commits[0], wake)) for number, some in enumerate(lies)
        ]
        self.seeds += [
            joined((*commits[:2], wake, notify, notify, bytes((ADMISSION, 0)), *commits[:2], wake, bytes((ADMISSION, 9)), leave))
        ]

    def run(self, data: bytes) -> None:
        """Run one connection from start to close."""
        server = _Server()
        rings = [MemoryRing(_CLIENT, DATA_BYTES) for _ in range(3)]
        other, own = socket.socketpair()
        try:
            own.setblocking(False)
            other.setblocking(False)
            connection = Connection(server, own, MemoryFiles(rings), 1, _CLIENT, DATA_BYTES // 2)  # type: ignore[arg-type]
            connection.start()
            for step in cut(data, STEPS_EACH):
                if step:
                    _act(connection, server, rings, other, step)
                    server.work()
            other.close()
            server.work()
            # Requests that the client committed before it left are still processed, subject to the budget.
            server.credit = DATA_BYTES
            connection.resume()
            server.work()
        finally:
            other.close()
            own.close()
            server.backlog.close()
        claim(len(server.reasons) == 1 and connection.closed, f"a connection ends once: {server.reasons}")
        claim(connection._event_queue.queued_bytes <= OVERFLOW_LIMIT + DATA_BYTES, "what waits for a client is bounded")
        self.dropped[without_numbers(server.reasons[0])] += 1


def _act(connection: Connection, server: _Server, rings: list[MemoryRing], other: socket.socket, step: bytes) -> None:
    rest = step[1:].ljust(2, b"\0")
    match step[0]:
        case 0:
            with suppress(RingCorrupt):
                rings[0].client.write((step[1 : DATA_BYTES // 2] or b"\0",))
        case 1:
            ring = rings[rest[0] % 3]
            lie(ring.header, ring.data, rest[1:])
        case 2:
            with suppress(OSError):
                other.send(bytes(rest[0]))
        case 3:
            connection.notify([response(9, body=bytes(8 * rest[1]))] * (rest[0] % 32))
        case 4:
            connection.statistics()
            connection.set_flow_control(rest[0] % 3)
        case 5:
            server.credit = 256 * rest[0]
            connection.resume()
        case _:
            other.close()


class _Server:
    """Acts as a connection's server, handler and event loop."""

    def __init__(self) -> None:
        self.handler = self
        self.loop = self
        self.credit = DATA_BYTES
        self.reasons: list[str] = []
        self.timers: list[_Timer] = []
        self._soon: deque[tuple[Callable[..., None], tuple[Any, ...]]] = deque()
        self._readers: dict[int, Callable[[], None]] = {}
        self._writers: dict[int, Callable[[], None]] = {}
        self.backlog = Backlog(self, OVERFLOW_LIMIT)  # type: ignore[arg-type]

    def departed(self, connection: Connection, reason: str) -> None:
        self.reasons.append(reason)

    # The handler.

    def budget(self, connection: Connection) -> int:
        return self.credit

    def requests(self, connection: Connection, requests: list[bytes]) -> None:
        for message in requests:
            connection.respond(response(1, body=message[:64]))

    def not_connected(self, client: tuple[int, int, int], reason: str) -> None:
        pass

    def slow(self, connection: Connection, queued_bytes: int) -> None:
        pass

    def missed(self, connection: Connection, reason: str) -> None:
        pass

    # The loop.

    def add_reader(self, descriptor: int, callback: Callable[[], None]) -> None:
        self._readers[descriptor] = callback

    def remove_reader(self, descriptor: int) -> None:
        self._readers.pop(descriptor, None)

    def add_writer(self, descriptor: int, callback: Callable[[], None]) -> None:
        self._writers[descriptor] = callback

    def remove_writer(self, descriptor: int) -> None:
        self._writers.pop(descriptor, None)

    def call_soon(self, callback: Callable[..., None], *arguments: Any) -> None:
        self._soon.append((callback, arguments))

    def call_later(self, delay: float, callback: Callable[[], None]) -> _Timer:
        self.timers.append(_Timer(callback))
        return self.timers[-1]

    def time(self) -> float:
        return 0.0

    def work(self) -> None:
        """Run the socket callbacks, each timer once, and then the ready callbacks."""
        for callback in [*self._readers.values(), *self._writers.values()]:
            callback()
        timers, self.timers = self.timers, []
        for timer in timers:
            if timer.callback is not None:
                timer.callback()
        for _ in range(TURNS_LIMIT):
            if not self._soon:
                return
            callback, arguments = self._soon.popleft()
            callback(*arguments)
        claim(False, f"the loop has nothing to do after {TURNS_LIMIT} turns")


class _Timer:
    def __init__(self, callback: Callable[[], None]) -> None:
        self.callback: Callable[[], None] | None = callback

    def cancel(self) -> None:
        self.callback = None
