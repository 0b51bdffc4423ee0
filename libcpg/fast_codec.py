"""Direct encoding and decoding of the two messages that carry nearly all traffic. Tests compare them with the generic codec."""

from __future__ import annotations

from struct import Struct
from typing import Final

from libcpg.messages import GROUP_NAME_LIMIT, Deliver, Request, Response

_MCAST: Final = Struct("=i4xi4x8xI4xI4x")
"""id, size, guarantee, length."""
_DELIVER: Final = Struct("=i20xI132xI4xI4xI4x")
"""id, length of the group name, length of the data, node id, pid."""
_NAME_OFFSET: Final = 32

_pack_mcast: Final = _MCAST.pack
_unpack_deliver: Final = _DELIVER.unpack_from
_MCAST_ID: Final = int(Request.MCAST)
_DELIVER_ID: Final = int(Response.DELIVER)
_MCAST_SIZE: Final = _MCAST.size
_DELIVER_SIZE: Final = _DELIVER.size
_new_tuple: Final = tuple.__new__


def encode_mcast(data: bytes, guarantee: int) -> bytes:
    """Return an encoded ``McastRequest``."""
    length = len(data)
    return _pack_mcast(_MCAST_ID, _MCAST_SIZE + length, guarantee, length) + data


def decode_deliver(message: bytes) -> Deliver | None:
    """Decode a valid ``Deliver``. Return None for any other event, which the generic codec then decodes or rejects."""
    size = len(message)
    if size < _DELIVER_SIZE:
        return None
    identifier, name_length, length, nodeid, pid = _unpack_deliver(message)
    end = _DELIVER_SIZE + length
    if identifier != _DELIVER_ID or name_length > GROUP_NAME_LIMIT or end > size:
        return None
    return _new_tuple(Deliver, (message[_NAME_OFFSET : _NAME_OFFSET + name_length], nodeid, pid, message[_DELIVER_SIZE:end]))
