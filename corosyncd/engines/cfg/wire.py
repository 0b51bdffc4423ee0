"""The ring messages of the cfg service. Layouts: docs/protocol/services.md §6.4."""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, NamedTuple

from coroipc.layouts import U32, U64, Field, Rest, decode_text, encode_text, message
from corosyncd.engines import wire

SERVICE_ID = 1
MAXIMUM_DETAIL = 1100
"""The maximum size of a ``ReloadReport``'s text in bytes."""


class Function(IntEnum):
    """Ring message functions of the service."""

    RING_REENABLE = 0
    """An obsolete function. Corosync 3 silently ignores it, so corosyncd uses it to send a ``ReloadReport`` on a mixed ring."""
    KILL_NODE = 1
    SHUTDOWN = 2
    RELOAD_CONFIG = 3
    CRYPTO_RECONFIG = 4


def _pack_reason(reason: str) -> tuple[int, bytes]:
    """Truncate the reason to 255 bytes. The length field includes the NUL."""
    text = encode_text(reason)[: wire.NAME_MAX - 1]
    return len(text) + 1, text


def _unpack_reason(length: int, value: bytes) -> str:
    """Decode the reason, up to its length or its first NUL."""
    if length > wire.NAME_MAX:
        raise ValueError(f"name length {length}")
    return decode_text(value[:length])


@message(wire.MESSAGE, SERVICE_ID << 16 | Function.KILL_NODE, "cfg KILL_NODE")
class KillNode(NamedTuple):
    """Kill a node's daemon, which logs the reason."""

    node_id: U32
    reason: Annotated[str, Field("H6x256s", _pack_reason, _unpack_reason)]


@message(wire.MESSAGE, SERVICE_ID << 16 | Function.RELOAD_CONFIG, "cfg RELOAD_CONFIG")
class Reload(NamedTuple):
    """Reload the configuration on every node. The fields identify the requesting node and client."""

    node_id: U32
    connection: U64


@message(wire.MESSAGE, SERVICE_ID << 16 | Function.CRYPTO_RECONFIG, "cfg CRYPTO_RECONFIG")
class CryptoPhase(NamedTuple):
    """A step of a key change: 1 when the sender has loaded the new key, and 2 when it no longer needs the old one."""

    phase: U32
    mark: Rest = b""
    """Identifies the key. Corosync nodes omit this field, and ignore it on receipt."""


class ReloadState(IntEnum):
    """A node's progress with a reload."""

    READING = 1
    APPLIED = 2
    REFUSED = 3


@message(wire.MESSAGE, SERVICE_ID << 16 | Function.RING_REENABLE, "cfg reload report")
class ReloadReport(NamedTuple):
    """The sender's progress with the ``Reload`` that has this node id and connection. Only corosyncd sends it."""

    node_id: U32
    connection: U64
    state: Annotated[ReloadState, Field("I4x", None, ReloadState)]
    detail: Rest = b""
    """What changed, or why the file was refused."""
