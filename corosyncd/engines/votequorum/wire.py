"""The ring messages of the votequorum service.

After the 16-byte header, the fields are packed without gaps, and the message is padded to a multiple of eight bytes. Layouts:
docs/protocol/services.md §4.1 and §10 V15 to V22.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from coroipc.layouts import Field, PackedU32, decode_text, encode_text, message
from corosyncd.engines import wire
from libvotequorum.messages import PackedData

SERVICE_ID: Final = 5
NAME_SIZE: Final = 255
"""The size of a device name field in bytes, including the NUL."""


class Function(IntEnum):
    """Ring message functions of the service."""

    NODE_INFO = 0
    RECONFIGURE = 1
    DEVICE_REGISTRATION = 2
    DEVICE_RENAME = 3
    DEVICE_EXTRA_INFO = 4


class Parameter(IntEnum):
    """The parameter that a RECONFIGURE message changes."""

    EXPECTED_VOTES = 1
    NODE_VOTES = 2
    CANCEL_WAITING = 3


def name_fits(name: str) -> bool:
    """Return whether a device name is 1 to 254 bytes long, which leaves room for its NUL."""
    return 0 < len(encode_text(name)) < NAME_SIZE


def _unpack_name(field: bytes) -> str:
    if b"\0" not in field:
        raise ValueError("device name without a NUL in its field")
    return decode_text(field)


def _unpack_operation(operation: int) -> bool:
    if operation > 1:
        raise ValueError(f"device registration with the unknown operation {operation}")
    return operation == 1


def _name(padding: int) -> Field:
    return Field(f"{NAME_SIZE}s{padding}x", lambda name: (encode_text(name),), _unpack_name)


@message(wire.MESSAGE, SERVICE_ID << 16 | Function.NODE_INFO, "votequorum NODEINFO")
class NodeInfo(NamedTuple):
    """A node's votes and flags; node id 0 carries the votes of the sender's device."""

    node_id: PackedU32
    votes: PackedU32
    expected_votes: PackedU32
    flags: PackedU32


@message(wire.MESSAGE, SERVICE_ID << 16 | Function.RECONFIGURE, "votequorum RECONFIGURE")
class Reconfigure(NamedTuple):
    """An administrative change. ``node_id`` is the affected node, or the sender for a cluster-wide change."""

    node_id: PackedU32
    value: PackedU32
    parameter: Annotated[Parameter, Field("B7x", None, Parameter)]


@message(wire.MESSAGE, SERVICE_ID << 16 | Function.DEVICE_REGISTRATION, "votequorum QDEVICE_REG")
class DeviceRegistration(NamedTuple):
    """Register or unregister a quorum device under its cluster-wide name."""

    register: Annotated[bool, Field("I", None, _unpack_operation)]
    name: Annotated[str, _name(5)]


@message(wire.MESSAGE, SERVICE_ID << 16 | Function.DEVICE_RENAME, "votequorum QDEVICE_RECONFIGURE")
class DeviceRename(NamedTuple):
    """Rename the quorum device on every node that knows it by the old name."""

    old: Annotated[str, _name(0)]
    new: Annotated[str, _name(2)]


@message(wire.MESSAGE, SERVICE_ID << 16 | Function.DEVICE_EXTRA_INFO, "votequorum QDEVICE_EXTRA_NODEINFO")
class DeviceExtraInfo(NamedTuple):
    """The data of the sender's quorum device; empty to clear it."""

    node_id: PackedU32
    data: PackedData


Message = NodeInfo | Reconfigure | DeviceRegistration | DeviceRename | DeviceExtraInfo
_KINDS: Final[tuple[type[Message], ...]] = (NodeInfo, Reconfigure, DeviceRegistration, DeviceRename, DeviceExtraInfo)


def decode(function: int, octets: bytes) -> Message:
    """Decode a message, including its header. Raises ValueError or struct.error if it is truncated or has an invalid field."""
    if function >= len(_KINDS):
        raise ValueError(f"unknown votequorum function {function}")
    decoded: Message = wire.decode(_KINDS[function], octets)
    return decoded
