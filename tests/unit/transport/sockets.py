"""Free ports, and the datagrams and errors that a transport receives."""

from __future__ import annotations

import select
import socket

from corosyncd.transport.udpu import UdpuTransport


def free_port() -> int:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.bind(("127.0.0.1", 0))
        port: int = sock.getsockname()[1]
        return port


def read(transport: UdpuTransport, count: int) -> list[tuple[bytes, int]]:
    """Datagrams as they were on the wire, with who sent them, once ``count`` have come."""
    datagrams: list[tuple[bytes, int]] = []
    while len(datagrams) < count:
        readable, _, _ = select.select([transport], [], [], 5)
        assert readable, f"only {len(datagrams)} of {count} datagrams came"
        for content, segment, source in transport.receive():
            step = segment or len(content)
            datagrams += [(content[start : start + step], source) for start in range(0, len(content), step)]
    return datagrams


def refusals(transport: UdpuTransport) -> int:
    """What the error queues tell, once they tell anything."""
    assert select.select([transport.errors_fileno()], [], [], 5)[0]
    return transport.refusals()
