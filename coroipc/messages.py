"""The headers of IPC messages between a client library and an engine.

C peers leave padding uninitialised, so it is ignored when reading and zeroed when writing.

Source: docs/protocol/ipc.md §4.1, docs/protocol/client-api.md §1.1 and §1.4.
"""

from __future__ import annotations

from struct import Struct

from coroipc.errors import LibraryError, Status

REQUEST_HEADER = Struct("<i4xi4x")
"""The message id and total size."""

RESPONSE_HEADER = Struct("<i4xi4xi4x")
"""The message id, total size and status. Events have the same header."""

AUTHENTICATE = -1
"""The id of the connection request and of its response."""

DISCONNECT = -3
"""The id of the request that closes the connection."""

_STATUS = Struct("<16xi")


def request(identifier: int, body: bytes = b"") -> bytes:
    """Prepend a request header to ``body``."""
    return REQUEST_HEADER.pack(identifier, REQUEST_HEADER.size + len(body)) + body


def response(identifier: int, status: int = Status.OK, body: bytes = b"") -> bytes:
    """Prepend a response or event header to ``body``."""
    return RESPONSE_HEADER.pack(identifier, RESPONSE_HEADER.size + len(body), status) + body


def status_of(message: bytes | bytearray | memoryview) -> int:
    """Return a response's status. Raises LibraryError if the message is shorter than a header."""
    if len(message) < RESPONSE_HEADER.size:
        raise LibraryError(f"a response of {len(message)} bytes")
    status: int = _STATUS.unpack_from(message)[0]
    return status
