"""The file layout and IPC requests of zero-copy buffers, which a client shares with the daemon.

The file holds its size (written by the client), an address (chosen by the daemon, and used as a handle in later requests), an
mcast request header, and then the application's message.

Source: docs/protocol/client-api.md §3.1 and §3.7.
"""

import struct
from typing import Annotated, Final, NamedTuple

from coroipc.layouts import REQUEST, U64, Field, message
from libcpg.messages import Request

DIRECTORY: Final = "/dev/shm"
FILE_PREFIX: Final = "corosync_zerocopy-"
"""The start of the file name. Six alphanumeric characters follow."""
PATH_LIMIT: Final = 128
"""The size of the request's path field, including the NUL."""

SIZE: Final = struct.Struct("=i")
ADDRESS: Final = struct.Struct("=Q")
ADDRESS_OFFSET: Final = 8
MESSAGE_OFFSET: Final = 16
DATA_OFFSET: Final = MESSAGE_OFFSET + 40
"""The message follows the header and fixed fields of an McastRequest."""


@message(REQUEST, Request.ZERO_COPY_ALLOCATE, "cpg_zcb_alloc")
class AllocateRequest(NamedTuple):
    """Register a buffer with the daemon. ``size`` is the size of the whole file."""

    size: U64
    path: Annotated[bytes, Field(f"{PATH_LIMIT}s", lambda path: (path,), lambda field: field.split(b"\0", 1)[0])]


@message(REQUEST, Request.ZERO_COPY_FREE, "cpg_zcb_free")
class FreeRequest(NamedTuple):
    """Unregister a buffer."""

    size: U64
    address: U64


@message(REQUEST, Request.ZERO_COPY_EXECUTE, "cpg_zcb_mcast_joined")
class ExecuteRequest(NamedTuple):
    """Multicast the message in the buffer with this address."""

    address: U64
