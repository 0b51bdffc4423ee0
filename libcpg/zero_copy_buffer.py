"""The client side of zero-copy buffers: the shared file, and the operations that allocate, send and free it.

Source: cpg_zcb_alloc and related functions in cpg.h, docs/protocol/client-api.md §3.7. Newer Corosync releases refuse buffers.
"""

from __future__ import annotations

import mmap
import os
from contextlib import suppress
from typing import Final

from coroipc.errors import BadHandle, InvalidParameter, LibraryError, Status, TooBig, check, error_for, status_from_errno
from coroipc.forking import detach_in_child
from coroipc.layouts import encode, layout
from coroipc.library import Call, Operation, Sleep, call
from coroipc.messages import status_of
from libcpg.messages import ATOMIC_MESSAGE_LIMIT, Guarantee, McastRequest
from libcpg.session import CONGESTION_RETRIES, MCAST_FLOW_LIMIT, RETRY_SECONDS
from libcpg.zero_copy import (
    ADDRESS,
    ADDRESS_OFFSET,
    DATA_OFFSET,
    DIRECTORY,
    FILE_PREFIX,
    MESSAGE_OFFSET,
    SIZE,
    AllocateRequest,
    ExecuteRequest,
    FreeRequest,
)

_ATTEMPTS: Final = 100


class ZeroCopyBuffer:
    """A reusable buffer shared with the daemon. Write a message to ``data``, then call ``zero_copy_mcast``.

    In a forked child the buffer is closed.
    """

    def __init__(self, size: int) -> None:
        """Do not construct this directly; use ``zero_copy_allocate``.

        Raises CorosyncError, such as NoSpace if /dev/shm is full.
        """
        self._file_size = DATA_OFFSET + size
        try:
            self.path, descriptor = _make_file()
            try:
                os.posix_fallocate(descriptor, 0, self.file_size)
                self._memory = mmap.mmap(descriptor, self.file_size)
            except BaseException:
                self.unlink()
                raise
            finally:
                os.close(descriptor)
        except OSError as error:
            raise error_for(status_from_errno(error.errno or 0), f"a zero-copy buffer of {size} bytes") from error
        self.data = memoryview(self._memory)[DATA_OFFSET:]
        """A writable view of the message area."""
        SIZE.pack_into(self._memory, 0, self.file_size)
        self._freed = False
        detach_in_child(self, ZeroCopyBuffer.close)

    @property
    def file_size(self) -> int:
        """The size of the shared file in bytes, including its header."""
        return self._file_size

    @property
    def address(self) -> int:
        """The daemon's handle for the buffer; 0 until it is registered."""
        address: int = ADDRESS.unpack_from(self._memory, ADDRESS_OFFSET)[0]
        return address

    def prepare(self, length: int, guarantee: int) -> None:
        """Write the header for a message of ``length`` bytes."""
        request = layout(McastRequest)
        request.head.pack_into(self._memory, MESSAGE_OFFSET, request.identifier, request.size + length, guarantee, length)

    def require_open(self, what: str) -> None:
        """Raise BadHandle if the buffer has been freed."""
        if self._freed:
            raise BadHandle(what)

    def unlink(self) -> None:
        """Unlink the file, unless the daemon has already done so."""
        with suppress(FileNotFoundError):
            os.unlink(self.path)

    def close(self) -> None:
        """Release the memory. It stays mapped while views of ``data`` exist."""
        self._freed = True
        self.data.release()
        with suppress(BufferError):
            self._memory.close()


def _make_file() -> tuple[str, int]:
    """Create a file and return its path and descriptor. The daemon accepts only names in the format of mkstemp(3)."""
    for _ in range(_ATTEMPTS):
        path = f"{DIRECTORY}/{FILE_PREFIX}{os.urandom(3).hex()}"
        with suppress(FileExistsError):
            return path, os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    raise FileExistsError(f"no free name below {DIRECTORY}/{FILE_PREFIX}")


def allocate(size: int) -> Operation[ZeroCopyBuffer]:
    """Create a buffer and register it with the daemon."""
    if size < 0:
        raise InvalidParameter(f"cpg_zcb_alloc({size})")
    buffer = ZeroCopyBuffer(size)
    try:
        response = yield Call(encode(AllocateRequest(buffer.file_size, os.fsencode(buffer.path))), has_status=False)
        # Corosync leaves the reply's status uninitialised, so only a non-zero address indicates success.
        if not buffer.address:
            check(status_of(response), f"cpg_zcb_alloc({size})")
            raise LibraryError(f"cpg_zcb_alloc({size}): the daemon did not accept the buffer")
    except BaseException:
        buffer.close()
        raise
    finally:
        buffer.unlink()
    return buffer


def mcast(buffer: ZeroCopyBuffer, length: int | None, guarantee: int) -> Operation[None]:
    """Multicast the buffer's contents."""
    what = f"cpg_zcb_mcast_joined({length} bytes)"
    buffer.require_open(what)
    if length is None:
        length = len(buffer.data)
    if not 0 <= length <= len(buffer.data) or guarantee not in tuple(Guarantee):
        raise InvalidParameter(what)
    if length > ATOMIC_MESSAGE_LIMIT:
        raise TooBig(what)
    buffer.prepare(length, guarantee)
    yield from call(ExecuteRequest(buffer.address), flow_limit=MCAST_FLOW_LIMIT)


def free(buffer: ZeroCopyBuffer) -> Operation[None]:
    """Close a buffer and unregister it."""
    buffer.require_open("cpg_zcb_free")
    request = encode(FreeRequest(buffer.file_size, buffer.address))
    buffer.close()
    # Corosync leaves the reply's status uninitialised. If it happens to read as TRY_AGAIN, the retry is harmless.
    for _ in range(CONGESTION_RETRIES):
        if status_of((yield Call(request, has_status=False))) != Status.TRY_AGAIN:
            return
        yield Sleep(RETRY_SECONDS)
