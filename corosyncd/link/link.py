"""One side of a link between the executive and an engine: two rings in shared memory, and a doorbell rung only for sleepers.

Each ring's user word says that its reader sleeps. The reader sets it, passes a full barrier, looks again, and only then waits
for the doorbell; the writer posts its chunk, passes a full barrier, then reads the word. So one of the two always sees the other.
On x86-64 a semaphore operation is that barrier, because it is a locked instruction.
The doorbell is a socket pair, so its end also tells that the peer's process has ended.
"""

from __future__ import annotations

import ctypes
import socket
from typing import Any, Final

from coroipc.cpu import WEAKLY_ORDERED, fence
from coroipc.ringbuffer import CHUNK_OVERHEAD, FREE_MARGIN, HEADER_SIZE, RingBuffer, RingCorrupt
from coroipc.semaphores import Semaphore, SemaphoreOverflow
from coroipc.server.client_ring import MemoryNote
from corosyncd.link.codec import TO_ENGINE, TO_EXECUTIVE, Codec
from corosyncd.link.frame_writer import FrameWriter
from corosyncd.link.frames import LARGEST_FRAME, PART, Frame, Joiner, decode
from corosyncd.link.segments import PosixSegment, Segment, SystemVSegment, attach

RING_BYTES: Final = 2304 * 1024
"""Size of each of the two rings for an engine that carries programs' messages: two of the largest frames."""
SMALL_RING_BYTES: Final = 128 * 1024
"""For an engine that says little: larger frames travel in parts, so that only their speed depends on the ring."""
SMALLEST_RING: Final = 8 * 1024
RECEIVE_BYTES: Final = 2 * LARGEST_FRAME
"""Bytes of frames taken in one go."""
_PAGE: Final = 4096
_HEADER_BYTES: Final = -(-HEADER_SIZE // _PAGE) * _PAGE
_NOTE_OFFSET: Final = 8
"""Of the memory note in the segment's first page; the bytes before it belong to ``segments``."""


class LinkBroken(Exception):
    """The peer has written something that no correct peer writes: the link cannot go on."""


class LinkEnd:
    """The executive's or the engine's end. ``writer`` takes what is to be said, ``flush`` writes it.

    ``writer.ring_id`` is the ring id that frames are stamped with.
    """

    def __init__(self, segment: Segment, ring_bytes: int, doorbell: socket.socket, codec: Codec, *, create: bool) -> None:
        """Use ``create`` or ``attach``. ``codec`` is that of what this end receives."""
        self._segment = segment
        self.description: dict[str, Any] = {"segment": segment.description, "ring_bytes": ring_bytes}
        """What ``attach`` needs: msgpack types only."""
        self.doorbell = doorbell
        self.codec = codec
        self.peer_gone = False
        doorbell.setblocking(False)
        to_engine = _ring(segment, _PAGE, ring_bytes, segment.semaphores[0], create)
        to_executive = _ring(segment, _PAGE + _HEADER_BYTES + ring_bytes, ring_bytes, segment.semaphores[1], create)
        self._joiner = Joiner()
        # Two chunks fit at once, so that one is read while the next is written.
        largest_chunk = min(LARGEST_FRAME, ring_bytes // 2 - FREE_MARGIN - CHUNK_OVERHEAD)
        if codec is TO_ENGINE:
            self._incoming, self._outgoing = to_engine, to_executive
            self.writer = FrameWriter(TO_EXECUTIVE, largest_chunk)
        else:
            self._incoming, self._outgoing = to_executive, to_engine
            self.writer = FrameWriter(TO_ENGINE, largest_chunk)
        if create:
            # Nobody reads yet: the first frame of either side rings.
            to_engine.user_word = to_executive.user_word = 1
        self.memory_note = MemoryNote(memoryview(segment.characters).cast("B")[_NOTE_OFFSET : _NOTE_OFFSET + MemoryNote.SIZE])
        """Whose memory the engine is using: a client can end the engine through it, and the executive learns here who did."""

    @classmethod
    def create(
        cls, purpose: str, kind: str = "posix", ring_bytes: int = RING_BYTES
    ) -> tuple[LinkEnd, dict[str, Any], socket.socket]:
        """The executive's end of a new link, its description and the doorbell socket for ``attach``.

        ``purpose`` becomes part of the segment's name; ``kind`` is "posix" or "sysv"; ``ring_bytes`` is a multiple of the
        page size and at least SMALLEST_RING. Raises OSError, ValueError.
        """
        size = segment_bytes(ring_bytes)
        if kind not in ("posix", "sysv") or ring_bytes % _PAGE or ring_bytes < SMALLEST_RING:
            raise ValueError(f"no link of kind {kind!r} with rings of {ring_bytes} bytes")
        segment: Segment = PosixSegment.create(purpose, size) if kind == "posix" else SystemVSegment.create(size)
        try:
            # A peer that ends with unread bytes leaves an error, which uvloop reports once only. Packets, unlike a stream,
            # give the error first.
            own, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            end = cls(segment, ring_bytes, own, TO_EXECUTIVE, create=True)
        except BaseException:
            segment.unlink()
            raise
        return end, end.description, other

    @classmethod
    def attach(cls, description: dict[str, Any], doorbell: socket.socket) -> LinkEnd:
        """The engine's end. POSIX names are removed here, since both sides now hold the memory. Raises OSError, ValueError."""
        segment = attach(description["segment"])
        end = cls(segment, description["ring_bytes"], doorbell, TO_ENGINE, create=False)
        if isinstance(segment, PosixSegment):
            segment.unlink()
        return end

    def fileno(self) -> int:
        """The doorbell's descriptor."""
        return self.doorbell.fileno()

    def flush(self) -> bool:
        """Write what ``writer`` holds; False when the ring was full and frames are left: call again soon.

        Raises LinkBroken.
        """
        writer = self.writer
        if not writer.backlog_bytes:
            return True
        writer.seal()
        outgoing = self._outgoing
        written = False
        try:
            while (pieces := writer.head()) is not None:
                if not outgoing.write(pieces):
                    break
                writer.pop()
                written = True
        except RingCorrupt as error:
            raise LinkBroken(str(error)) from error
        if WEAKLY_ORDERED and written:
            fence()
        if written and outgoing.user_word:
            # Cleared here, so that further frames do not ring for a reader that is already being woken.
            outgoing.user_word = 0
            self._ring_doorbell()
        return writer.head() is None

    def receive(self, maximum_frames: int) -> list[Frame]:
        """Take up to so many frames; none means that nothing is there. Raises LinkBroken for what no correct peer sends."""
        codec, joiner = self.codec, self._joiner
        frames: list[Frame] = []
        try:
            while not frames and (chunks := self._incoming.read_many(maximum_frames, RECEIVE_BYTES)):
                for chunk in chunks:
                    if joiner.missing or chunk.startswith(PART):
                        whole = joiner.add(chunk)
                        if whole is None:
                            continue
                        chunk = whole
                    frames.append(decode(chunk, codec))
            return frames
        except (RingCorrupt, ValueError) as error:
            raise LinkBroken(str(error)) from error

    def has_news(self) -> bool:
        """Whether ``receive`` will probably return something."""
        return self._incoming.has_news()

    def sleep_prepare(self) -> bool:
        """True: nothing is there, and whatever comes will ring the doorbell.

        Raises LinkBroken.
        """
        incoming = self._incoming
        incoming.user_word = 1
        # A locked operation: without it the look below could be done before the store above is visible.
        semaphore = incoming.semaphore
        try:
            semaphore.post()
        except SemaphoreOverflow as error:
            raise LinkBroken("the semaphore is at its maximum") from error
        semaphore.take(1)
        if WEAKLY_ORDERED:
            fence()
        # A chunk that is written and not posted yet is no reason to stay awake: its writer will see the word.
        if not incoming.has_news() or semaphore.value() == 0:
            return True
        incoming.user_word = 0
        return False

    def read_doorbell(self) -> None:
        """Take one ring of the doorbell; sets ``peer_gone`` at its end."""
        try:
            if not self.doorbell.recv(1):
                self.peer_gone = True
        except BlockingIOError:
            pass
        except OSError:
            self.peer_gone = True

    def _ring_doorbell(self) -> None:
        try:
            self.doorbell.send(b"\0")
        except BlockingIOError:
            pass  # Full of unread bytes: the reader is being woken anyway.
        except OSError:
            self.peer_gone = True

    def close(self) -> None:
        """Let go of rings, memory, names and the doorbell. A second call does nothing."""
        if self.doorbell.fileno() < 0:
            return
        self.doorbell.close()
        self.memory_note.release()
        self._segment.unlink()
        self._incoming.close()
        self._outgoing.close()
        self._segment.close()


def segment_bytes(ring_bytes: int) -> int:
    """The shared memory that a link with rings of that size takes."""
    return _PAGE + 2 * (_HEADER_BYTES + ring_bytes)


def _ring(segment: Segment, offset: int, size: int, semaphore: Semaphore, create: bool) -> RingBuffer:
    """The ring that lies at an offset of the segment: its header, then its data."""
    address = ctypes.addressof(segment.characters) + offset
    header = (ctypes.c_char * _HEADER_BYTES).from_address(address)
    data = (ctypes.c_char * size).from_address(address + _HEADER_BYTES)
    return RingBuffer(header, data, semaphore, initialise=create)
