"""The zero-copy buffers of one connection: files shared by the client, each holding a message that it can send repeatedly.

Despite the API's name, the message is copied out of the file, because the owner could crash the engine through a mapping
(``coroipc.server.shared_file``). The content is untrusted, so each field is read only once. Source: docs/protocol/client-api.md
§3.7.
"""

from __future__ import annotations

from typing import Final

from coroipc.errors import CorosyncError, InvalidParameter, NoResources, NotExist, TooBig
from coroipc.layouts import layout
from corosyncd.engines.engine import SharedFile
from libcpg.messages import ATOMIC_MESSAGE_LIMIT, McastRequest
from libcpg.zero_copy import ADDRESS, ADDRESS_OFFSET, DATA_OFFSET, MESSAGE_OFFSET

BUFFERS_OF_ONE_CLIENT: Final = 1024
"""Maximum buffers per client. Each holds a file descriptor."""


class Buffers:
    """A client's buffers, keyed by the opaque handle that the protocol calls an address."""

    __slots__ = ("_files", "_next")

    def __init__(self) -> None:
        self._files: dict[int, SharedFile] = {}
        self._next = 1

    def add(self, file: SharedFile) -> None:
        """Register a file and write its address into it.

        On failure, close the file and raise NoResources (too many buffers), InvalidParameter (too small) or NoSpace.
        """
        try:
            if len(self._files) >= BUFFERS_OF_ONE_CLIENT:
                raise NoResources(f"the limit of {BUFFERS_OF_ONE_CLIENT} zero-copy buffers is reached")
            if file.size < DATA_OFFSET:
                raise InvalidParameter(f"expected a zero-copy buffer of at least {DATA_OFFSET} bytes, got {file.size}")
            file.write(ADDRESS_OFFSET, ADDRESS.pack(self._next))
        except CorosyncError:
            file.close()
            raise
        self._files[self._next] = file
        self._next += 1

    def mcast(self, address: int) -> bytes:
        """Return the MCAST request stored in a buffer. Raises NotExist, TooBig or InvalidParameter."""
        file = self._files.get(address)
        if file is None:
            raise NotExist(f"no zero-copy buffer at {address:#x}")
        request = layout(McastRequest)
        head = file.read(MESSAGE_OFFSET, request.size)
        *_, length = request.head.unpack(head)
        if length > ATOMIC_MESSAGE_LIMIT:
            raise TooBig(f"a message of {length} bytes")
        return head + file.read(DATA_OFFSET, length)

    def free(self, address: int) -> bool:
        """Close a buffer. Return False if it does not exist."""
        file = self._files.pop(address, None)
        if file is None:
            return False
        file.close()
        return True

    def close(self) -> None:
        """Close all buffers."""
        for file in self._files.values():
            file.close()
        self._files.clear()
