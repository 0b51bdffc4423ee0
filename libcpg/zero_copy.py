"""Zero-copy buffers: the file that a program shares with its daemon, and the requests about it.

The file begins with its size, as the program has it, and an address that the daemon chose and that later requests name; a whole
mcast request follows, and the message behind it is what the program writes.

Source: docs/protocol/client-api.md §3.1 and §3.7.
"""

import struct
from typing import Annotated, Final, NamedTuple

from coroipc.layouts import REQUEST, U64, Field, message
from libcpg.messages import Request

DIRECTORY: Final = "/dev/shm"
FILE_PREFIX: Final = "corosync_zerocopy-"
"""Of the file's name; six letters and digits follow."""
PATH_LIMIT: Final = 128
"""Bytes of a path in the request, its NUL included."""

SIZE: Final = struct.Struct("=i")
ADDRESS: Final = struct.Struct("=Q")
ADDRESS_OFFSET: Final = 8
MESSAGE_OFFSET: Final = 16
DATA_OFFSET: Final = MESSAGE_OFFSET + 40
"""Behind the header and the fixed part of an McastRequest."""


@message(REQUEST, Request.ZERO_COPY_ALLOCATE, "cpg_zcb_alloc")
class AllocateRequest(NamedTuple):
    """Offer a buffer to the daemon; ``size`` is the whole file's."""

    size: U64
    path: Annotated[bytes, Field(f"{PATH_LIMIT}s", lambda path: (path,), lambda field: field.split(b"\0", 1)[0])]


@message(REQUEST, Request.ZERO_COPY_FREE, "cpg_zcb_free")
class FreeRequest(NamedTuple):
    """Give a buffer back."""

    size: U64
    address: U64


@message(REQUEST, Request.ZERO_COPY_EXECUTE, "cpg_zcb_mcast_joined")
class ExecuteRequest(NamedTuple):
    """Send the message that the buffer at this address holds."""

    address: U64
