"""A ring that a client shares with the server, and the note of whose memory the server is using.

A client owns its files. A client that cuts them ends the server by SIGBUS at the next access; one that spoils a semaphore's
inner words ends it by SIGABRT, which is the C library's doing. The note lies in memory that outlives the process and names the
client for exactly as long as its memory is in use. ``ClientRing`` is the only way to that memory: nothing else in the server
holds the ring below it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple, TypeVar, TypeVarTuple

from coroipc.ringbuffer import Buffer, RingBuffer

Arguments = TypeVarTuple("Arguments")
Result = TypeVar("Result")

_IN_USE: Final = 1 << 32
"""Set while a client is noted: a process of another PID namespace has pid 0."""


class ClientProcess(NamedTuple):
    """Who connected, as the kernel says: the pid (0: it lives in another PID namespace) and the real user and group id."""

    pid: int
    uid: int
    gid: int


class MemoryNote:
    """The client whose memory is in use, in ``SIZE`` bytes shared with the supervising process."""

    SIZE: Final = 16

    def __init__(self, memory: memoryview | None = None) -> None:
        """``memory`` is SIZE bytes, aligned to 8; None: nobody looks."""
        self.words = (memoryview(bytearray(self.SIZE)) if memory is None else memory).cast("Q")

    def client(self) -> ClientProcess | None:
        """The client whose memory is in use; None outside every access."""
        process, user = self.words
        return ClientProcess(process & 0xFFFFFFFF, user >> 32, user & 0xFFFFFFFF) if process else None

    def release(self) -> None:
        """Let go of the memory."""
        self.words.release()


class ClientRing:
    """One ring of one client. All that it does is done by a ``RingBuffer``, and the client is noted meanwhile."""

    def __init__(self, make: Callable[[], RingBuffer], client: ClientProcess, note: MemoryNote) -> None:
        """``make`` makes the ring, which nobody else may use. Raises what ``make`` raises."""
        words = note.words
        process = _IN_USE | client.pid
        user = client.uid << 32 | client.gid

        # Functions made once for each ring: methods that do the same take half as long again, on the hot path.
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
        """The header's user word, which means that on a request ring."""
        self.set_flow_control: Callable[[int], None] = noted(lambda value: setattr(ring, "user_word", value))
