"""Joins process groups in an in-memory cluster, and reads the membership changes."""

from __future__ import annotations

from coroipc.errors import Status
from coroipc.layouts import decode, encode
from coroipc.messages import status_of
from corosyncd.engines.engine import Client
from corosyncd.engines.testing import Node
from libcpg.messages import (
    Address,
    ConfigurationChange,
    JoinRequest,
    MembershipRequest,
    MembershipResponse,
    WireEvent,
    decode_event,
)

Places = list[tuple[int, int]]


def join(node: Node, pid: int, group: bytes = b"g") -> Client:
    """A program that has asked to join."""
    client = node.connect(pid)
    (answer,) = node.request(client, encode(JoinRequest(group, pid)))
    assert status_of(answer) == Status.OK
    return client


def events(node: Node, client: Client) -> list[WireEvent]:
    return [decode_event(event) for event in node.host.take_events(client)]


def changes(node: Node, client: Client) -> list[ConfigurationChange]:
    return [event for event in events(node, client) if isinstance(event, ConfigurationChange)]


def members(node: Node, group: bytes = b"g") -> Places:
    """The group as the node's engine knows it."""
    (answer,) = node.request(node.connect(), encode(MembershipRequest(group)))
    return [(address.nodeid, address.pid) for address in decode(MembershipResponse, answer).members]


def change(group: bytes, present: Places, *, joined: Places = (), left: Places = (), reason: int) -> ConfigurationChange:  # type: ignore[assignment]
    entries = tuple(Address(*place) for place in present)
    went = tuple(Address(*place, reason) for place in left)
    came = tuple(Address(*place, reason) for place in joined)
    return ConfigurationChange(group, entries, went, came)
