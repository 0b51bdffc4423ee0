"""A minimal cmap service on coroipc's server, for testing against unmodified C clients.

It handles set_current_map, get (totem.version, u32 2) and track_add. After a track_add it sends EVENTS notifications of 16,000
bytes, each starting with its number. It prints "ready" once it is listening, and exits when its standard input is closed and the
last client has disconnected.
"""

from __future__ import annotations

import asyncio
import struct
import sys

from coroipc.messages import REQUEST_HEADER, response
from coroipc.server.connection import Connection
from coroipc.server.listener import listen
from coroipc.server.server import Server

GET, TRACK_ADD, SET_CURRENT_MAP, NOTIFY, CURRENT_MAP_RESPONSE = 2, 7, 9, 9, 10
EVENTS = 2000
EVENT_SIZE = 16000
UINT32, BINARY = 6, 12
MODIFIED = 2
KEY = struct.Struct("=H6x256s")


class OneKey:
    """A request handler that serves a single key."""

    def __init__(self) -> None:
        self.clients = 0
        self.alone = asyncio.Event()
        self.alone.set()

    def authorize(self, pid: int, uid: int, gid: int) -> int:
        return 0

    def connected(self, connection: Connection) -> None:
        self.clients += 1
        self.alone.clear()

    def gone(self, connection: Connection, reason: str) -> None:
        print(f"gone: {reason}", flush=True)
        self.clients -= 1
        if not self.clients:
            self.alone.set()

    def slow(self, connection: Connection, queued_bytes: int) -> None: ...

    def not_connected(self, client: tuple[int, int, int], reason: str) -> None: ...

    def missed(self, connection: Connection, reason: str) -> None: ...

    def budget(self, connection: Connection) -> int:
        return 1 << 24

    def requests(self, connection: Connection, requests: list[bytes]) -> None:
        for message in requests:
            identifier = REQUEST_HEADER.unpack_from(message)[0]
            if identifier == GET:
                self.get(connection, message)
            elif identifier == TRACK_ADD:
                self.track(connection, message)
            elif identifier == SET_CURRENT_MAP:
                connection.respond(response(CURRENT_MAP_RESPONSE))
            else:
                connection.respond(response(0, 7))

    def get(self, connection: Connection, message: bytes) -> None:
        key = message[24:280].split(b"\0", 1)[0]
        (buffer_length,) = struct.unpack_from("=Q", message, 280)
        if key != b"totem.version":
            connection.respond(response(GET, 12, struct.pack("=QB7x", 0, 0)))
            return
        value = struct.pack("=I", 2)
        body = struct.pack("=QB7x", len(value), UINT32) + value.ljust(buffer_length, b"\0")[:buffer_length]
        connection.respond(response(GET, body=body))

    def track(self, connection: Connection, message: bytes) -> None:
        (handle,) = struct.unpack_from("=Q", message, 288)
        connection.respond(response(TRACK_ADD, body=struct.pack("=Q", 1)))
        head = (
            struct.pack("=Q", handle) + KEY.pack(6, b"test.a") + struct.pack("=i4xB7xB7xQQ", MODIFIED, BINARY, 0, EVENT_SIZE, 0)
        )
        events = [response(NOTIFY, body=head + struct.pack("=I", index).ljust(EVENT_SIZE, b"x")) for index in range(EVENTS)]
        connection.notify(events[:7])
        for event in events[7:20]:
            connection.notify([event])
        connection.notify(events[20:])


async def main() -> None:
    loop = asyncio.get_running_loop()
    handler = OneKey()
    server = Server("cmap", listen("cmap"), loop, handler, overflow_limit=128 << 20, user_connection_limit=512)
    server.start()
    print("ready", flush=True)
    await loop.run_in_executor(None, sys.stdin.read)
    await handler.alone.wait()
    server.close()


if __name__ == "__main__":
    asyncio.run(main())
