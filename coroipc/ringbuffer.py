"""A single-writer, single-reader ring buffer of byte chunks in shared memory, with a semaphore that counts the chunks.

The layout is libqb's. The header is an array of 32-bit words, and the pointers count words of the data area::

    byte    0  write_pt   next word to write; only the writer stores it
            4  read_pt    next word to read; only the reader stores it
            8  word count of the data
           12  path of the header file, 4096 bytes, NUL terminated
         4108  path of the data file, 4096 bytes, NUL terminated
         8204  reference count: 1 created, 2 opened by the peer, 0 closed by either
         8208  sem_t, 32 bytes: committed and unread chunks
         8240  user word: the flow-control value on a request ring
         8248  end

The data area is a ring of chunks, each made of its size in bytes, a magic word, and the payload padded to whole words. A chunk
may wrap at any word boundary. Neither side trusts the other: each keeps private copies of its own pointer and the sizes, and
loads the peer's words once and checks their bounds.

Memory ordering: the writer publishes a chunk with a release (libqb: the store of the magic), and the reader looks at it after
an acquire. The reader returns the space with a release, and the writer reuses it after an acquire. On x86-64 plain whole-word
accesses have these properties. tests/release/test_barriers.py checks the placement against Arm's memory model.
"""

from __future__ import annotations

import ctypes
import errno
import os
import struct
from collections.abc import Iterable, Sequence
from contextlib import suppress
from mmap import PAGESIZE
from typing import Any, Final

from coroipc.cpu import REFUSAL, WEAKLY_ORDERED, fence
from coroipc.mapping import Mapping
from coroipc.owned_file import open_owned
from coroipc.semaphores import ProcessSharedSemaphore, Semaphore, SemaphoreOverflow

Buffer = bytes | bytearray | memoryview

WRITE_POINTER: Final = 0
READ_POINTER: Final = 1
WORD_COUNT: Final = 2
HEADER_PATH_OFFSET: Final = 12
DATA_PATH_OFFSET: Final = 4108
PATH_SIZE: Final = 4096
REFERENCE_COUNT: Final = 8204 // 4
SEMAPHORE_OFFSET: Final = 8208
USER_WORD: Final = 8240 // 4
HEADER_SIZE: Final = 8248
CREATED_HEADER_SIZE: Final = 8252
"""The header size that the server creates, with 4 bytes of user data. C clients truncate two of the headers to HEADER_SIZE."""

COMMITTED: Final = 0xA1A1A1A1
ALLOCATED: Final = 0xA110CED0
RECLAIMED: Final = 0xD0D0D0D0

CHUNK_OVERHEAD: Final = 8
FREE_MARGIN: Final = 12
"""Bytes that must be free in addition to a chunk's length, so that the pointers of a full ring never meet."""

DIRECT_COPY_SIZE: Final = 8192
"""In a batch, chunks of at least this size are copied directly into the ring. Smaller ones are joined first."""

LONGEST_PREFIX: Final = 254

LARGEST_FILE: Final = 32 << 20
"""The largest ring file that a client maps, in bytes: twice the largest that corosyncd creates."""

_pack_chunk_header: Final = struct.Struct("=II").pack
_PADDING: Final = (b"", b"\0\0\0", b"\0\0", b"\0")

_Characters = ctypes.Array[ctypes.c_char]


class RingCorrupt(Exception):
    """The peer has corrupted the ring buffer, and the connection is unusable."""


def data_size(max_message_size: int) -> int:
    """Return the size of the data file for this maximum message size. Both sides must compute the same value."""
    return -(-(max_message_size + FREE_MARGIN + 1) // PAGESIZE) * PAGESIZE


class RingBuffer:
    """The writer's or the reader's view of a ring buffer. An instance is used in only one of these roles.

    ``largest`` is the size of the largest chunk that fits in an empty ring.
    """

    def __init__(self, header: _Characters, data: _Characters, semaphore: Semaphore, *, initialise: bool) -> None:
        """Wrap existing memory, given as ctypes character arrays (``from_buffer`` of any shared segment).

        ``header`` must have at least HEADER_SIZE bytes, and ``data`` a multiple of 4. The creator passes ``initialise`` to zero
        the pointers and set the reference count to 1. Otherwise RingCorrupt is raised if the header does not match ``data``.
        """
        size = ctypes.sizeof(data)
        if ctypes.sizeof(header) < HEADER_SIZE or size % 4 or size <= FREE_MARGIN:
            raise ValueError("the memory given is too small for a ring, or not a multiple of 4 bytes")
        self._mappings: tuple[Mapping, ...] = ()
        self._data: Any = data  # ctypes' type stubs do not know that slices are bytes
        self._size = size
        self._word_count = size // 4
        self.largest = size - FREE_MARGIN
        self._header = memoryview(header).cast("B")[:HEADER_SIZE].cast("I")
        self._data_view = memoryview(data).cast("B")
        self._words = self._data_view.cast("I")
        self.semaphore = semaphore
        if initialise:
            self._header[WRITE_POINTER] = 0
            self._header[READ_POINTER] = 0
            self._header[WORD_COUNT] = self._word_count
            self._header[USER_WORD] = 0
            self._header[REFERENCE_COUNT] = 1
        self._write = self._header[WRITE_POINTER]
        self._read = self._header[READ_POINTER]
        if self._header[WORD_COUNT] != self._word_count or self._write >= self._word_count or self._read >= self._word_count:
            self._release_views()
            raise RingCorrupt("the ring's header does not agree with the size of its data")

    @classmethod
    def create(cls, prefix: str, max_message_size: int, uid: int, gid: int) -> RingBuffer:
        """Create the files ``prefix-header`` and ``prefix-data`` of a connection's ring, owned by the peer ``uid``:``gid``.

        Space is reserved immediately, so that a full /dev/shm raises OSError (ENOSPC) here rather than SIGBUS later. The files
        are removed on error. A denied chown is ignored, because an unprivileged server serves only its own user.
        """
        header_path, data_path = prefix + "-header", prefix + "-data"
        if len(os.fsencode(prefix)) > LONGEST_PREFIX:
            raise OSError(errno.ENAMETOOLONG, os.strerror(errno.ENAMETOOLONG), prefix)
        made: list[str] = []
        mappings: list[Mapping] = []
        try:
            for path, size in ((header_path, CREATED_HEADER_SIZE), (data_path, data_size(max_message_size))):
                descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_TRUNC | os.O_CLOEXEC, 0o600)
                made.append(path)
                try:
                    os.ftruncate(descriptor, size)
                    os.posix_fallocate(descriptor, 0, size)
                    os.fchmod(descriptor, 0o600)
                    with suppress(PermissionError):
                        os.fchown(descriptor, uid, gid)
                    mappings.append(Mapping(descriptor, min(size, HEADER_SIZE) if path is header_path else size))
                finally:
                    os.close(descriptor)
            header = mappings[0].characters
            semaphore = ProcessSharedSemaphore(header, SEMAPHORE_OFFSET, initialise=True)
            with memoryview(header).cast("B") as view:
                for offset, path in ((HEADER_PATH_OFFSET, header_path), (DATA_PATH_OFFSET, data_path)):
                    encoded = os.fsencode(path)
                    view[offset : offset + len(encoded)] = encoded
            ring = cls(header, mappings[1].characters, semaphore, initialise=True)
        except BaseException:
            for mapping in mappings:
                mapping.close()
            for path in made:
                os.unlink(path)
            raise
        ring._mappings = tuple(mappings)
        return ring

    @classmethod
    def open(cls, prefix: str, uid: int) -> RingBuffer:
        """Open a server's ring as its client. Raises OSError (including NotOwned) or RingCorrupt.

        As in C clients, the path of the data file is read from the header. Both must be regular files owned by ``uid``.
        """
        if REFUSAL is not None:
            raise OSError(errno.ENOTSUP, REFUSAL)
        mappings: list[Mapping] = []
        try:
            mappings.append(_map_file(prefix + "-header", uid, HEADER_SIZE))
            header = mappings[0].characters
            with memoryview(header).cast("B") as view:
                path = bytes(view[DATA_PATH_OFFSET : DATA_PATH_OFFSET + PATH_SIZE]).split(b"\0", 1)[0]
            mappings.append(_map_file(os.fsdecode(path), uid, None))
            ring = cls(header, mappings[1].characters, ProcessSharedSemaphore(header, SEMAPHORE_OFFSET), initialise=False)
        except (RingCorrupt, ValueError, OSError) as error:
            for mapping in mappings:
                mapping.close()
            if isinstance(error, ValueError):
                raise RingCorrupt(f"{prefix}: {error}") from error
            raise
        ring._mappings = tuple(mappings)
        # C clients increment atomically, but nothing else modifies the count at this point.
        ring._header[REFERENCE_COUNT] += 1
        return ring

    @property
    def reference_count(self) -> int:
        """The number of users of the ring: 2 while both sides have it open."""
        return self._header[REFERENCE_COUNT]

    @property
    def user_word(self) -> int:
        """The header's user word: flow control on a request ring."""
        return self._header[USER_WORD]

    @user_word.setter
    def user_word(self, value: int) -> None:
        self._header[USER_WORD] = value

    def free_bytes(self) -> int:
        """Return the space available to the writer (docs/protocol/ipc.md §3.4). Raises RingCorrupt."""
        # A full ring's pointers never meet (FREE_MARGIN), so equal pointers mean an empty ring, whatever the semaphore's value.
        read = self._header[READ_POINTER]
        if WEAKLY_ORDERED:
            fence()  # Acquire: the reader has finished with the space before we overwrite it.
        if read >= self._word_count:
            raise RingCorrupt(f"read pointer {read} in a ring of {self._word_count} words")
        write = self._write
        if write == read:
            return self._size
        return ((read - write - 1) % self._word_count) * 4

    def write(self, pieces: Sequence[Buffer]) -> bool:
        """Write the byte buffers ``pieces`` as one chunk. Return False, writing nothing, if there is no room.

        Raises RingCorrupt, or ValueError if the chunk is empty or larger than ``largest``.
        """
        size = 0
        for piece in pieces:
            size += len(piece)
        if not 0 < size <= self.largest:
            raise ValueError(f"expected a chunk of 1 to {self.largest} bytes, got {size}")
        if size + FREE_MARGIN > self.free_bytes():
            return False
        words, start = self._words, self._write
        magic = start + 1 if start + 1 < self._word_count else 0
        words[start] = 0
        words[magic] = ALLOCATED
        position = start * 4 + CHUNK_OVERHEAD
        for piece in pieces:
            position = self._copy_in(position, piece)
        words[start] = size
        self._advance_write(start + 2 + ((size + 3) >> 2))
        if WEAKLY_ORDERED:
            fence()  # Release: the chunk must be visible before its magic word.
        words[magic] = COMMITTED
        self._post(1)
        return True

    def write_many(self, chunks: Iterable[Buffer]) -> int:
        """Write as many of ``chunks`` as fit, in order, and return their number. Raises the same errors as ``write``.

        All chunks are copied first; then the write pointer is stored once and the semaphore is posted. A reader does not access a
        chunk before its post, so the order of stores within the batch does not matter.
        """
        free, start = self.free_bytes(), self._write
        position = start * 4
        words = 0
        count = 0
        parts: list[Buffer] = []
        header, header_size = b"", 0
        for chunk in chunks:
            size = len(chunk)
            if size + FREE_MARGIN > free:
                if size > self.largest:
                    raise ValueError(f"expected a chunk of 1 to {self.largest} bytes, got {size}")
                break
            if size == 0:
                raise ValueError("cannot write an empty chunk")
            length = 2 + ((size + 3) >> 2)
            if size != header_size:
                header, header_size = _pack_chunk_header(size, COMMITTED), size
            parts.append(header)
            if size < DIRECT_COPY_SIZE:
                parts.append(chunk)
                if size & 3:
                    parts.append(_PADDING[size & 3])
            else:
                position = self._copy_in(self._copy_in(position, b"".join(parts)), chunk)
                parts = [_PADDING[size & 3]]
            free -= length * 4
            if not words:
                # An empty ring reports one more free word than a non-empty ring would (docs/protocol/ipc.md §3.4).
                free = min(free, self._size - 4 - length * 4)
            words += length
            count += 1
        if count:
            self._copy_in(position, b"".join(parts))
            self._advance_write(start + words)
            if WEAKLY_ORDERED:
                fence()  # Release: the chunks must be visible before the semaphore is posted.
            self._post(count)
        return count

    def has_news(self) -> bool:
        """Return whether the write pointer is ahead of the read pointer, a cheap hint that a chunk is waiting."""
        return self._header[WRITE_POINTER] != self._read

    def next_size(self) -> int:
        """Return the size of the next unread chunk, or 0 if there is none. Raises RingCorrupt."""
        if self.semaphore.value() <= 0:
            return 0
        return self._check_chunk(self._read, self._used())

    def read(self, timeout: float | None = 0.0) -> bytes | None:
        """Read the next chunk, or return None after ``timeout`` seconds. A timeout of None waits indefinitely.

        Raises RingCorrupt. In an event loop's thread, ``timeout`` must be 0.
        """
        if not (self.semaphore.try_wait() if timeout == 0.0 else self.semaphore.wait(timeout)):
            return None
        read = self._read
        size = self._check_chunk(read, self._used())
        begin = (read * 4 + CHUNK_OVERHEAD) % self._size
        end = begin + size
        data = self._data
        chunk: bytes = data[begin:end] if end <= self._size else data[begin : self._size] + data[0 : end - self._size]
        self._words[read] = 0
        self._words[(read + 1) % self._word_count] = RECLAIMED
        self._advance_read((read + 2 + ((size + 3) >> 2)) % self._word_count)
        return chunk

    def read_many(self, maximum_chunks: int, maximum_bytes: int) -> list[bytes]:
        """Read up to ``maximum_chunks`` chunks with at most ``maximum_bytes`` of payload in total. Raises RingCorrupt.

        A chunk that would exceed the byte limit stays in the ring, so the result may be empty although ``next_size`` is not 0.
        The semaphore's value bounds the batch, and each chunk that it announces is validated.
        """
        available = self.semaphore.value()
        if available < maximum_chunks:
            maximum_chunks = available
        if maximum_chunks <= 0:
            return []
        chunks: list[bytes] = []
        words, data, count, size_of_data = self._words, self._data, self._word_count, self._size
        read, used = self._read, self._used()
        for _ in range(maximum_chunks):
            magic = read + 1 if read + 1 < count else 0
            size = words[read]
            length = 2 + ((size + 3) >> 2)
            if words[magic] != COMMITTED or size == 0 or length > used:
                self._check_chunk(read, used)
            if size > maximum_bytes:
                break
            maximum_bytes -= size
            begin = read * 4 + CHUNK_OVERHEAD
            end = begin + size
            if end <= size_of_data:
                chunks.append(data[begin:end])
            elif begin >= size_of_data:
                chunks.append(data[begin - size_of_data : end - size_of_data])
            else:
                chunks.append(data[begin:size_of_data] + data[0 : end - size_of_data])
            words[read] = 0
            words[magic] = RECLAIMED
            used -= length
            read += length
            if read >= count:
                read -= count
        if chunks:
            # Decrement the semaphore before advancing the pointer: C writers rely on that order to compute free space.
            if self.semaphore.take(len(chunks)) != len(chunks):
                raise RingCorrupt("the semaphore was decremented by another process")
            self._advance_read(read)
        return chunks

    def refuse(self) -> None:
        """Mark the ring as closed for writers that check the reference count. Committed chunks remain readable."""
        self._header[REFERENCE_COUNT] = 0

    def close(self, *, destroy: bool = False) -> None:
        """Zero the reference count and unmap the ring. The creator passes ``destroy`` to destroy the semaphore. Idempotent."""
        if self._size == 0:
            return
        self._header[REFERENCE_COUNT] = 1
        self._header[REFERENCE_COUNT] = 0
        if destroy and isinstance(self.semaphore, ProcessSharedSemaphore):
            self.semaphore.destroy()
        self.semaphore.close()
        self._release_views()
        for mapping in self._mappings:
            mapping.close()

    def _release_views(self) -> None:
        self._header.release()
        self._words.release()
        self._data_view.release()
        self._data = (ctypes.c_char * 0)()
        self._size = 0

    def _used(self) -> int:
        """Return the number of unread words. For memory ordering, call this after reading the semaphore and before the chunks."""
        if WEAKLY_ORDERED:
            fence()  # Acquire: sem_getvalue is a relaxed load.
        write = self._header[WRITE_POINTER]
        if write >= self._word_count:
            raise RingCorrupt(f"write pointer {write} in a ring of {self._word_count} words")
        return (write - self._read) % self._word_count

    def _check_chunk(self, read: int, used: int) -> int:
        """Return the size of the chunk at ``read``. Raises RingCorrupt unless it is valid and fits within ``used`` words."""
        magic = self._words[(read + 1) % self._word_count]
        size = self._words[read]
        if used == 0:
            raise RingCorrupt("the semaphore announces a chunk that is not there")
        if magic != COMMITTED or size == 0 or 2 + ((size + 3) >> 2) > used:
            raise RingCorrupt(f"no valid chunk at word {read}: magic {magic:#x}, size {size}, {used} words in use")
        return size

    def _copy_in(self, position: int, piece: Buffer) -> int:
        """Copy ``piece`` to a byte position in the data area, wrapping around, and return the position after it."""
        size = self._size
        if position >= size:
            position -= size
        end = position + len(piece)
        if end <= size:
            self._data_view[position:end] = piece
            return end
        first = size - position
        with memoryview(piece) as view:
            self._data_view[position:size] = view[:first]
            self._data_view[0 : end - size] = view[first:]
        return end - size

    def _advance_write(self, write: int) -> None:
        if write >= self._word_count:
            write -= self._word_count
        self._write = write
        self._header[WRITE_POINTER] = write

    def _advance_read(self, read: int) -> None:
        if WEAKLY_ORDERED:
            fence()  # Release: finish copying and clearing this chunk before the writer can reuse its space.
        self._read = read
        self._header[READ_POINTER] = read

    def _post(self, count: int) -> None:
        try:
            self.semaphore.post(count)
        except SemaphoreOverflow as error:
            raise RingCorrupt("the semaphore is at its maximum") from error


def _map_file(path: str, uid: int, size: int | None) -> Mapping:
    """Map the first ``size`` bytes of a ring file, or all if ``size`` is None. Raises RingCorrupt if it is too short or long."""
    descriptor = open_owned(path, uid)
    try:
        actual = os.fstat(descriptor).st_size
        if actual < (size or PAGESIZE):
            raise RingCorrupt(f"{path} is too short ({actual} bytes)")
        if actual > LARGEST_FILE:
            raise RingCorrupt(f"{path} has {actual} bytes, expected at most {LARGEST_FILE}")
        return Mapping(descriptor, size or actual)
    finally:
        os.close(descriptor)
