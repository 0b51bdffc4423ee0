"""A loadable engine that writes each line that a client submits to every node's log, in the same order.

docs/howto/engines.md walks through it.
"""

from __future__ import annotations

import struct
from typing import ClassVar

from corosyncd.engines.api import HEADER_SIZE, Client, Description, Engine, Host, Status, status_response

SAY = 0
"""The id of the only request type, and of the only ring message type."""
LINE_LIMIT = 1024
_CALLER = struct.Struct("<Q")


class Example(Engine):
    """A replicated log of text lines."""

    description: ClassVar[Description] = Description(
        name="example",
        service_id=8,
        load_name="example",
        title="a line for every node's log",
        functions=1,
        requests=1,
        flow_controlled=frozenset({SAY}),
    )

    def __init__(self, host: Host, saved_state: bytes | None = None) -> None:
        """Start without state: a restart disconnects the clients, so no request is pending."""
        super().__init__(host, saved_state)
        self._callers: dict[int, Client] = {}

    def request(self, client: Client, request_id: int, body: bytes) -> None:
        """Multicast the line. The client gets its response when the line is delivered."""
        line = body[HEADER_SIZE:]
        if len(line) > LINE_LIMIT:
            self.host.respond(client, status_response(SAY, Status.TOO_BIG))
            return
        self._callers[client.identifier] = client
        self.host.multicast(SAY, [_CALLER.pack(client.identifier), line])

    def client_gone(self, client: Client) -> None:
        """Forget a disconnected client. Its line is still delivered."""
        self._callers.pop(client.identifier, None)

    def deliver(self, source: int, function: int, message: bytes) -> None:
        """Log the line, and respond if its sender is local. A truncated message raises struct.error, and is dropped."""
        (caller,) = _CALLER.unpack_from(message, HEADER_SIZE)
        line = message[HEADER_SIZE + _CALLER.size :].decode("utf-8", "replace")
        self.host.logger.notice("line_delivered", node=source, message=f"node {source}: {line}")
        client = self._callers.pop(caller, None) if source == self.host.node_id else None
        if client is not None:
            self.host.respond(client, status_response(SAY))
