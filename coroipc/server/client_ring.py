"""A ring buffer shared with a client, and a note that records which client's memory the server is accessing.

A client owns its files. If it truncates them, the server's next access raises SIGBUS; if it corrupts a semaphore, the C library
raises SIGABRT. The note is kept in memory that outlives the process, and identifies the client for exactly the duration of each
access. The server reaches client memory only through ``ClientRing``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple, TypeVar, TypeVarTuple

from coroipc.ringbuffer import Buffer, RingBuffer

Arguments = TypeVarTuple("Arguments")
Result = TypeVar("Result")

_IN_USE: Final = 1 << 32
"""A flag that is set during an access. A non-zero pid cannot serve as the flag: clients in other PID namespaces have pid 0."""


class ClientProcess(NamedTuple):
    """A client's credentials as reported by the kernel: its pid (0 in another PID namespace) and its real user and group ids."""

    pid: int
    uid: int
    gid: int


class MemoryNote:
    """Records the client whose memory is being accessed, in ``SIZE`` bytes shared with the supervising process."""

    SIZE: Final = 16

    def __init__(self, memory: memoryview | None = None) -> None:
        """Use ``memory``, which must be SIZE bytes and 8-byte aligned. If it is None, allocate private memory instead."""
        self.words = (memoryview(bytearray(self.SIZE)) if memory is None else memory).cast("Q")

    def client(self) -> ClientProcess | None:
        """Return the client whose memory is being accessed, or None."""
        process, user = self.words
        return ClientProcess(process & 0xFFFFFFFF, user >> 32, user & 0xFFFFFFFF) if process else None

    def release(self) -> None:
        """Release the view of the shared memory."""
        self.words.release()


class ClientRing:
    """Wraps a client's ``RingBuffer`` so that every access is recorded in the ``MemoryNote``."""

    def __init__(self, make: Callable[[], RingBuffer], client: ClientProcess, note: MemoryNote) -> None:
        """``make`` creates the ring buffer, which must not be used elsewhere. Its exceptions propagate."""
        words = note.words
        process = _IN_USE | client.pid
        user = client.uid << 32 | client.gid

        # These are closures because equivalent methods take 50 % longer, and this is the hot path.
        def noted(operation: Callable[[*Arguments], Result]) -> Callable[[*Arguments], Result]:
            def use(*arguments: *Arguments) -> Result:
                words[1] = user
                words[0] = process
                try:
                    return operation(*arguments)
                finally:
                    words[0] = 0

            return use

        ring = noted(make)()
        self.largest = ring.largest
        self.write: Callable[[Sequence[Buffer]], bool] = noted(ring.write)
        self.write_many: Callable[[Iterable[bytes]], int] = noted(ring.write_many)
        self.read_many: Callable[[int, int], list[bytes]] = noted(ring.read_many)
        self.next_size: Callable[[], int] = noted(ring.next_size)
        self.unread: Callable[[], int] = noted(ring.semaphore.value)
        """The semaphore's count of unread chunks: a hint, since the client can write anything."""
        self.free_bytes: Callable[[], int] = noted(ring.free_bytes)
        self.refuse: Callable[[], None] = noted(ring.refuse)
        self.close: Callable[[], None] = noted(lambda: ring.close(destroy=True))
        self.flow_control: Callable[[], int] = noted(lambda: ring.user_word)
        """Returns the header's user word, which is the flow-control value on a request ring."""
        self.set_flow_control: Callable[[int], None] = noted(lambda value: setattr(ring, "user_word", value))
