"""A small server for the coroipc tests, run as a separate process.

Usage: python coroipc_server.py SERVICE SOCKET_DIRECTORY RINGS_DIRECTORY [OPTIONS as JSON]. It reports handler callbacks as JSON
lines, reads JSON commands from standard input, and exits when that is closed.

Request ids: 1 echo the body; 2 count without replying; 3 reply with status 12; 4 send N events of S bytes; 5 never reply; 6
raise; 7 set the flow-control word and reply; 8 reply after M ms.
"""

from __future__ import annotations

import asyncio
import json
import os
import struct
import sys
from typing import Any

import uvloop

from coroipc.messages import REQUEST_HEADER, response
from coroipc.server import pending_handshakes
from coroipc.server.connection import Connection
from coroipc.server.listener import listen
from coroipc.server.server import Server

ECHO, COUNT, FAIL, EVENTS, SILENCE, RAISE, FLOW, LATE = range(1, 9)


class Recorder:
    """A handler that reports its callbacks on standard output."""

    def __init__(self, options: dict[str, Any]) -> None:
        self.allowed = int(options.get("authorize", 0))
        self.credit = int(options.get("budget", 1 << 30))
        self.greet = int(options.get("greet", 0))
        self.counted: dict[int, int] = {}
        self.bodies: dict[int, list[bytes]] = {}

    def tell(self, what: str, **values: object) -> None:
        print(json.dumps({"what": what, **values}), flush=True)

    def authorize(self, pid: int, uid: int, gid: int) -> int:
        self.tell("authorize", pid=pid, uid=uid, gid=gid)
        return self.allowed

    def connected(self, connection: Connection) -> None:
        self.counted[connection.identifier] = 0
        self.bodies[connection.identifier] = []
        self.tell("connected", identifier=connection.identifier, pid=connection.pid)
        if self.greet:
            connection.notify([response(9, body=b"%d" % index) for index in range(self.greet)])

    def not_connected(self, client: tuple[int, int, int], reason: str) -> None: ...

    def budget(self, connection: Connection) -> int:
        return self.credit

    def slow(self, connection: Connection, queued_bytes: int) -> None:
        self.tell("slow", identifier=connection.identifier, queued_bytes=queued_bytes)

    def missed(self, connection: Connection, reason: str) -> None:
        self.tell("missed", identifier=connection.identifier, reason=reason)

    def gone(self, connection: Connection, reason: str) -> None:
        self.tell(
            "gone",
            identifier=connection.identifier,
            reason=reason,
            counted=self.counted.pop(connection.identifier),
            bodies=[body.hex() for body in self.bodies.pop(connection.identifier)],
            statistics=connection.statistics(),
        )

    def requests(self, connection: Connection, requests: list[bytes]) -> None:
        for message in requests:
            self.request(connection, REQUEST_HEADER.unpack_from(message)[0], message[16:])

    def request(self, connection: Connection, identifier: int, body: bytes) -> None:
        if identifier == COUNT:
            self.counted[connection.identifier] += 1
            if len(body) <= 8:
                self.bodies[connection.identifier].append(body)
        elif identifier == ECHO:
            connection.respond(response(ECHO, body=body))
        elif identifier == FAIL:
            connection.respond(response(FAIL, 12))
        elif identifier == EVENTS:
            number, size = struct.unpack("<II", body)
            connection.respond(response(EVENTS))
            connection.notify([response(9, body=struct.pack("<I", index) * (size // 4)) for index in range(number)])
        elif identifier == RAISE:
            raise RuntimeError("asked for")
        elif identifier == FLOW:
            connection.set_flow_control(struct.unpack("<I", body)[0])
            connection.respond(response(FLOW))
        elif identifier == LATE:
            (milliseconds,) = struct.unpack("<I", body)
            asyncio.get_running_loop().call_later(milliseconds / 1000, connection.respond, response(LATE))


async def main(service: str, socket_directory: str, rings: str, options: dict[str, Any]) -> None:
    loop = asyncio.get_running_loop()
    handler = Recorder(options)
    limits = {"overflow_limit": 128 << 20, "user_connection_limit": 512} | options.get("limits", {})
    for name, value in options.get("handshakes", {}).items():
        setattr(pending_handshakes, name, value)
    server = Server(service, listen(service, directory=socket_directory), loop, handler, directory=rings, **limits)
    server.start()
    handler.tell("listening", pid=os.getpid())
    commands = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
    while line := await commands.readline():
        command = json.loads(line)
        if "budget" in command:
            handler.credit = command["budget"]
            for connection in list(server.connections.values()):
                connection.resume()
        if "flow" in command:
            for connection in server.connections.values():
                connection.set_flow_control(command["flow"])
        if "events" in command:
            identifier, number, size = command["events"]
            server.connections[identifier].notify([response(9, body=bytes(size))] * number)
        if "statistics" in command:
            handler.tell("statistics", all=[connection.statistics() for connection in server.connections.values()])
    server.close()
    handler.tell("closed", active=len(server.connections), closed_count=server.closed_count)


if __name__ == "__main__":
    chosen = json.loads(sys.argv[4]) if len(sys.argv) > 4 else {}
    with asyncio.Runner(loop_factory=uvloop.new_event_loop if chosen.get("uvloop") else None) as runner:
        runner.run(main(sys.argv[1], sys.argv[2], sys.argv[3], chosen))
