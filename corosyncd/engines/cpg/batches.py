"""Translation of many small CPG messages at a time, between the formats of the library and of the ring.

A message whose header equals its predecessor's reuses the translated header. Malformed, empty and large messages end a batch:
``CpgEngine`` handles them one by one.
"""

from __future__ import annotations

from typing import Final

from coroipc.errors import Status
from coroipc.layouts import layout
from corosyncd.engines.cpg import wire
from corosyncd.engines.cpg.connection import CpgConnection
from corosyncd.engines.cpg.processes import Group
from corosyncd.engines.engine import Client, MulticastClass
from corosyncd.engines.forwarding import EVENTS_AT_ONCE
from corosyncd.engines.wire import CPG_NAME_MAX, header
from libcpg.messages import Deliver, Guarantee, McastRequest, Request, Response

SMALL: Final = 4096
"""Messages with less data than this are batched. For larger ones, a memoryview is cheaper than a copy."""

_MCAST: Final = int(Request.MCAST)
_SAFE: Final = int(Guarantee.SAFE)
_unpack_request: Final = layout(McastRequest).head.unpack_from
_REQUEST_DATA: Final[int] = layout(McastRequest).size
_RING_MCAST: Final = int(wire.Function.MCAST)
_pack_ring_mcast: Final = wire.MCAST.pack
_unpack_ring_mcast: Final = wire.MCAST_VIEW.unpack_from
_RING_DATA: Final[int] = wire.MCAST_DATA
_DELIVER: Final = int(Response.DELIVER)
_pack_deliver: Final = layout(Deliver).head.pack
_DELIVER_DATA: Final[int] = layout(Deliver).size
_OK: Final = int(Status.OK)


def to_ring(connection: CpgConnection, node_id: int, requests: list[bytes]) -> tuple[list[bytes], MulticastClass]:
    """Translate the leading MCAST requests that share a guarantee; return the ring messages and their ``MulticastClass``."""
    bodies: list[bytes] = []
    if not connection.sends:
        return bodies, MulticastClass.NORMAL
    name, pid, identifier = connection.group, connection.pid, connection.client.identifier
    seen = translated = b""
    size, safe = -1, False
    for request in requests:
        if len(request) != size or not request.startswith(seen):
            size = len(request)
            if not _REQUEST_DATA < size < _REQUEST_DATA + SMALL:
                break
            fields: tuple[int, int, int, int] = _unpack_request(request)
            request_id, _, guarantee, length = fields
            if request_id != _MCAST or length != size - _REQUEST_DATA or (bodies and safe != (guarantee == _SAFE)):
                break
            safe = guarantee == _SAFE
            seen = request[:_REQUEST_DATA]
            translated = header(wire.SERVICE_ID, _RING_MCAST, _RING_DATA + length)
            translated += _pack_ring_mcast(len(name), name, length, pid, node_id, identifier)
        bodies.append(translated + request[_REQUEST_DATA:])
    return bodies, MulticastClass.SAFE if safe else MulticastClass.NORMAL


def to_clients(groups: dict[bytes, Group], source: int, messages: list[bytes], start: int) -> tuple[list[bytes], list[Client]]:
    """Return the events for the MCAST messages from ``start`` on that belong to one group, and the clients that get them."""
    events: list[bytes] = []
    receivers: list[Client] = []
    seen = translated = group_name = b""
    size, limit = -1, 1
    for index in range(start, len(messages)):
        message = messages[index]
        if len(events) >= limit:
            break
        if len(message) != size or not message.startswith(seen):
            size = len(message)
            if not _RING_DATA < size < _RING_DATA + SMALL:
                break
            fields: tuple[int, int, int] = _unpack_ring_mcast(message)
            name_length, length, pid = fields
            name = message[wire.NAME_VALUE : wire.NAME_VALUE + name_length]
            if name_length > CPG_NAME_MAX or length != size - _RING_DATA or (events and name != group_name):
                break
            if not events:
                group_name, group = name, groups.get(name)
                if group is not None and source in group.nodes:
                    receivers = group.receivers
                limit = EVENTS_AT_ONCE // (len(receivers) + 1) + 1
            seen = message[:_RING_DATA]
            translated = _pack_deliver(_DELIVER, _DELIVER_DATA + length, _OK, name_length, name, length, source, pid)
        events.append(translated + message[_RING_DATA:] if receivers else b"")
    return events, receivers
