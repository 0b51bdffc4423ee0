"""A cpg client for the engine's tests."""

from __future__ import annotations

from coroipc.layouts import encode
from coroipc.messages import status_of
from corosyncd.engines.engine import Client
from corosyncd.engines.testing import Node
from libcpg.messages import (
    JoinRequest,
    LeaveRequest,
    McastRequest,
    PartialMcastRequest,
    WireEvent,
    decode_event,
)


class Program:
    """A client of one node, with the few calls that a test needs."""

    def __init__(self, node: Node, pid: int) -> None:
        self.node = node
        self.pid = pid
        self.client: Client = node.connect(pid)

    def ask(self, body: bytes) -> bytes:
        (answer,) = self.node.request(self.client, body)
        return answer

    def join(self, group: bytes = b"g", flags: int = 0) -> int:
        return status_of(self.ask(encode(JoinRequest(group, self.pid, flags))))

    def leave(self, group: bytes = b"g") -> int:
        return status_of(self.ask(encode(LeaveRequest(group, self.pid))))

    def send(self, data: bytes) -> None:
        assert self.node.request(self.client, encode(McastRequest(data))) == []

    def send_fragment(self, data: bytes, total: int, fragment: int) -> int:
        return status_of(self.ask(encode(PartialMcastRequest(data, total, fragment))))

    def events(self) -> list[WireEvent]:
        return [decode_event(event) for event in self.node.host.take_events(self.client)]
