"""The IPC requests, responses and events of the cfg service.

Source: corosync/cfg.h, docs/protocol/client-api.md §6 and §11.
"""

import struct
from enum import IntEnum
from typing import Annotated, Final, NamedTuple, Self

from coroipc.errors import InvalidParameter, MessageError, Status
from coroipc.layouts import (
    REQUEST,
    RESPONSE,
    U8,
    U32,
    Buffer,
    Field,
    Flag,
    ListField,
    PackedFlag,
    PackedU8,
    PackedU32,
    decode,
    decode_event_of,
    decode_text,
    encode,
    encode_text,
    message,
    number_of_elements,
)
from coroipc.messages import status_of

LINK_SLOTS: Final = 8
"""The fixed number of link slots in a node status (CFG_MAX_LINKS)."""
INTERFACE_SLOTS: Final = 16
"""The fixed number of interface slots in a ring status."""
AF_INET: Final = 2
AF_INET6: Final = 10
"""Linux's address family numbers. They are defined here because engines use this module and must not import ``socket``."""
REASON_LIMIT: Final = 255
"""The maximum length of a kill reason in bytes, excluding the NUL."""
NODE_STATUS_VERSION: Final = 1
"""The only version of the node status structure (CFG_NODE_STATUS_V1)."""


class Request(IntEnum):
    """Request ids."""

    RING_STATUS_GET = 0
    RING_REENABLE = 1
    KILL_NODE = 2
    TRY_SHUTDOWN = 3
    REPLYTO_SHUTDOWN = 4
    GET_NODE_ADDRS = 5
    LOCAL_GET = 6
    RELOAD_CONFIG = 7
    REOPEN_LOG_FILES = 8
    NODE_STATUS_GET = 9
    TRACKSTART = 10
    TRACKSTOP = 11


class Response(IntEnum):
    """Response and event ids."""

    RING_STATUS_GET = 0
    RING_REENABLE = 1
    TRACKSTART = 2
    TRACKSTOP = 3
    KILL_NODE = 8
    TRY_SHUTDOWN = 9
    TEST_SHUTDOWN = 10
    GET_NODE_ADDRS = 11
    LOCAL_GET = 12
    REPLYTO_SHUTDOWN = 13
    RELOAD_CONFIG = 14
    REOPEN_LOG_FILES = 15
    NODE_STATUS_GET = 16


class ShutdownFlag(IntEnum):
    """Whether tracking clients can veto a shutdown, are only notified, or are bypassed."""

    REQUEST = 0
    REGARDLESS = 1
    IMMEDIATE = 2


_LINK = struct.Struct("=BBBxI256s256s")
_INTERFACE_NAME_SIZE: Final = 128
_INTERFACE_STATUS_SIZE: Final = 512
_ADDRESS_SIZE: Final = 16


def _array(text: str, size: int) -> bytes:
    """Encode text as a fixed-size, NUL-terminated character array, truncating it if necessary."""
    return encode_text(text)[: size - 1].ljust(size, b"\0")


class Interface(NamedTuple):
    """One interface of the ring status: ``name`` is "<link number> <address>"."""

    name: str
    status: str


def _pack_interfaces(interfaces: tuple[Interface, ...]) -> tuple[int, bytes, bytes]:
    shown = interfaces[:INTERFACE_SLOTS]
    names = b"".join(_array(each.name, _INTERFACE_NAME_SIZE) for each in shown)
    states = b"".join(_array(each.status, _INTERFACE_STATUS_SIZE) for each in shown)
    return len(shown), names, states


def _unpack_interfaces(count: int, names: bytes, states: bytes) -> tuple[Interface, ...]:
    if count > INTERFACE_SLOTS:
        raise MessageError(f"corosync_cfg_ring_status_get: announces {count} interfaces of at most {INTERFACE_SLOTS}")
    return tuple(
        Interface(
            decode_text(names[index * _INTERFACE_NAME_SIZE :][:_INTERFACE_NAME_SIZE]),
            decode_text(states[index * _INTERFACE_STATUS_SIZE :][:_INTERFACE_STATUS_SIZE]),
        )
        for index in range(count)
    )


@message(REQUEST, Request.RING_STATUS_GET, "corosync_cfg_ring_status_get")
class RingStatusRequest(NamedTuple):
    """Request the status of this node's links."""


@message(RESPONSE, Response.RING_STATUS_GET, "corosync_cfg_ring_status_get")
class RingStatusResponse(NamedTuple):
    """This node's links, truncated to INTERFACE_SLOTS. The response has a fixed size."""

    interfaces: Annotated[tuple[Interface, ...], Field("I4x2048s8192s", _pack_interfaces, _unpack_interfaces)] = ()


@message(REQUEST, Request.RING_REENABLE, "corosync_cfg_ring_reenable")
class RingReenableRequest(NamedTuple):
    """Re-enable redundant rings (obsolete)."""


def _pack_reason(reason: str) -> tuple[int, bytes]:
    text = encode_text(reason)
    if len(text) > REASON_LIMIT:
        raise InvalidParameter(f"reason of {len(text)} bytes, at most {REASON_LIMIT}")
    return len(text) + 1, text


Reason = Annotated[str, Field("H256s6x", _pack_reason, lambda length, text: decode_text(text[:length]))]
"""The reason for a kill: a string whose length field includes the NUL."""


@message(REQUEST, Request.KILL_NODE, "corosync_cfg_kill_node")
class KillNodeRequest(NamedTuple):
    """Kill a member's daemon."""

    nodeid: U32
    reason: Reason


@message(REQUEST, Request.TRY_SHUTDOWN, "corosync_cfg_try_shutdown")
class TryShutdownRequest(NamedTuple):
    """Stop this node's daemon; ``flags`` is a ShutdownFlag."""

    flags: U32


@message(REQUEST, Request.REPLYTO_SHUTDOWN, "corosync_cfg_replyto_shutdown")
class ReplytoShutdownRequest(NamedTuple):
    """Reply to a ShutdownRequested event."""

    agree: Flag


@message(REQUEST, Request.GET_NODE_ADDRS, "corosync_cfg_get_node_addrs")
class GetNodeAddrsRequest(NamedTuple):
    """Request a node's addresses; nodeid 0 is the local node."""

    nodeid: U32


def _split_addresses(data: bytes) -> tuple[bytes, ...]:
    return tuple(data[start : start + _ADDRESS_SIZE] for start in range(0, len(data), _ADDRESS_SIZE))


@message(RESPONSE, Response.GET_NODE_ADDRS, "corosync_cfg_get_node_addrs")
class GetNodeAddrsResponse(NamedTuple):
    """A node's addresses. Each occupies 16 bytes, and all have the same family."""

    family: PackedU32 = 0
    addresses: Annotated[tuple[bytes, ...], ListField(number_of_elements("I"), _ADDRESS_SIZE, b"".join, _split_addresses)] = ()

    @classmethod
    def from_text(cls, addresses: tuple[str, ...]) -> Self:
        """Build a response from textual addresses, using the family of the first. Raises ValueError for an invalid address."""
        import ipaddress  # Imported lazily to keep client startup fast.

        parsed = [ipaddress.ip_address(text) for text in addresses]
        family = AF_INET6 if parsed and parsed[0].version == 6 else AF_INET
        return cls(family if parsed else 0, tuple(address.packed.ljust(_ADDRESS_SIZE, b"\0") for address in parsed))

    def as_text(self) -> tuple[str, ...]:
        """Return the addresses as text. Raises MessageError if the family is neither IPv4 nor IPv6."""
        length = {AF_INET: 4, AF_INET6: 16}.get(self.family)
        if length is None and self.addresses:
            raise MessageError(f"corosync_cfg_get_node_addrs: unknown address family {self.family}")
        import ipaddress

        return tuple(str(ipaddress.ip_address(address[:length])) for address in self.addresses)


@message(REQUEST, Request.LOCAL_GET, "corosync_cfg_local_get")
class LocalGetRequest(NamedTuple):
    """Request the local node id."""


@message(RESPONSE, Response.LOCAL_GET, "corosync_cfg_local_get")
class LocalGetResponse(NamedTuple):
    """The daemon's node id."""

    nodeid: U32 = 0


@message(REQUEST, Request.RELOAD_CONFIG, "corosync_cfg_reload_config")
class ReloadConfigRequest(NamedTuple):
    """Make every node reload its configuration file."""


@message(REQUEST, Request.REOPEN_LOG_FILES, "corosync_cfg_reopen_log_files")
class ReopenLogFilesRequest(NamedTuple):
    """Make the local daemon reopen its log files."""


@message(REQUEST, Request.NODE_STATUS_GET, "corosync_cfg_node_status_get")
class NodeStatusRequest(NamedTuple):
    """Request this node's view of another node."""

    nodeid: U32
    version: U32 = NODE_STATUS_VERSION


class LinkStatus(NamedTuple):
    """One link to a node; ``mtu`` in bytes."""

    enabled: bool = False
    connected: bool = False
    dynamically_connected: bool = False
    mtu: int = 0
    source: str = ""
    destination: str = ""


def _pack_links(links: tuple[LinkStatus, ...]) -> tuple[bytes]:
    return (b"".join([_pack_link(each) if any(each) else bytes(_LINK.size) for each in links[:LINK_SLOTS]]),)


def _pack_link(link: LinkStatus) -> bytes:
    return _LINK.pack(*link[:4], _array(link.source, 256), _array(link.destination, 256))


def _unpack_links(slots: bytes) -> tuple[LinkStatus, ...]:
    return tuple(
        LinkStatus(bool(enabled), bool(connected), bool(dynamic), mtu, decode_text(source), decode_text(destination))
        for enabled, connected, dynamic, mtu, source, destination in _LINK.iter_unpack(slots)
    )


def _unpack_version(version: int) -> int:
    if version != NODE_STATUS_VERSION:
        raise MessageError(f"corosync_cfg_node_status_get: a structure of version {version}")
    return version


@message(
    RESPONSE,
    Response.NODE_STATUS_GET,
    "corosync_cfg_node_status_get",
    order=("version", "nodeid", "reachable", "remote", "external", "onwire_minimum", "onwire_maximum", "onwire_version", "links"),
)
class NodeStatus(NamedTuple):
    """This node's view of another node. ``links`` always has eight entries."""

    nodeid: PackedU32 = 0
    reachable: PackedFlag = False
    remote: PackedFlag = False
    external: PackedFlag = False
    onwire_minimum: PackedU8 = 0
    onwire_maximum: PackedU8 = 0
    onwire_version: PackedU8 = 0
    links: Annotated[tuple[LinkStatus, ...], Field("2x4160s", _pack_links, _unpack_links)] = (LinkStatus(),) * LINK_SLOTS
    version: Annotated[int, Field("I", None, _unpack_version)] = NODE_STATUS_VERSION

    def encode(self, status: int = Status.OK) -> bytes:
        """Return the IPC message."""
        return encode(self, status)

    @classmethod
    def decode(cls, message: Buffer) -> "NodeStatus":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(RESPONSE, Response.NODE_STATUS_GET, "corosync_cfg_node_status_get", size=32)
class NodeStatusError(NamedTuple):
    """The response to a failed node status request."""


@message(REQUEST, Request.TRACKSTART, "corosync_cfg_trackstart")
class TrackstartRequest(NamedTuple):
    """Subscribe to shutdown requests. The flags are ignored."""

    flags: U8 = 0


@message(REQUEST, Request.TRACKSTOP, "corosync_cfg_trackstop")
class TrackstopRequest(NamedTuple):
    """Unsubscribe from shutdown requests."""


@message(RESPONSE, Response.TEST_SHUTDOWN, "corosync_cfg shutdown event")
class ShutdownRequested(NamedTuple):
    """A shutdown of this node was requested with ``flags``. Reply with ``replyto_shutdown``."""

    flags: U32
    status: Annotated[int, Field("", lambda status: (), lambda: Status.OK)] = Status.OK
    """The status from the header. TIMEOUT means that the vote has ended without this client's reply."""

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(self, self.status)

    @classmethod
    def decode(cls, message: Buffer) -> "ShutdownRequested":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)._replace(status=status_of(bytes(message)))


def decode_event(octets: Buffer) -> ShutdownRequested:
    """Decode an event. Raises MessageError if its id is unknown or it is truncated."""
    event: ShutdownRequested = decode_event_of((ShutdownRequested,), octets)
    return event._replace(status=status_of(bytes(octets)))
