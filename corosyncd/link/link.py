"""One end of an engine link: two ring buffers in shared memory, and a doorbell that is rung only if the reader is asleep.

A ring's user word is set while its reader sleeps. The reader sets the word, executes a full barrier, checks the ring once more,
and only then waits for the doorbell. The writer posts its chunk, executes a full barrier, and then reads the word. At least one
side therefore sees the other's store. On x86-64 the semaphore operation, a locked instruction, is the barrier.

The doorbell is a socket pair, so end-of-file on it also signals that the peer has exited.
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
"""Size of each ring buffer for an engine that carries client messages. It holds two frames of the maximum size."""
SMALL_RING_BYTES: Final = 128 * 1024
"""Ring buffer size for low-traffic engines. Larger frames are split, so the size affects only throughput."""
SMALLEST_RING: Final = 8 * 1024
RECEIVE_BYTES: Final = 2 * LARGEST_FRAME
"""Maximum bytes read from the ring buffer at a time."""
_PAGE: Final = 4096
_HEADER_BYTES: Final = -(-HEADER_SIZE // _PAGE) * _PAGE
_NOTE_OFFSET: Final = 8
"""Offset of the ``MemoryNote`` in the segment's first page. The preceding bytes belong to the ``segments`` module."""


class LinkBroken(Exception):
    """The peer has violated the protocol, and the engine link is unusable."""


class LinkEnd:
    """The executive's or the engine's end of an engine link. Queue messages with ``writer`` and send them with ``flush``.

    ``writer.ring_id`` is the ring id that frames are stamped with.
    """

    def __init__(self, segment: Segment, ring_bytes: int, doorbell: socket.socket, codec: Codec, *, create: bool) -> None:
        """Use ``create`` or ``attach``. ``codec`` decodes the messages that this end receives."""
        self._segment = segment
        self.description: dict[str, Any] = {"segment": segment.description, "ring_bytes": ring_bytes}
        """The argument for ``attach``, made of msgpack types only."""
        self.doorbell = doorbell
        self.codec = codec
        self.peer_gone = False
        doorbell.setblocking(False)
        to_engine = _ring(segment, _PAGE, ring_bytes, segment.semaphores[0], create)
        to_executive = _ring(segment, _PAGE + _HEADER_BYTES + ring_bytes, ring_bytes, segment.semaphores[1], create)
        self._joiner = Joiner()
        # Leave room for two chunks, so that one can be read while the next is written.
        largest_chunk = min(LARGEST_FRAME, ring_bytes // 2 - FREE_MARGIN - CHUNK_OVERHEAD)
        if codec is TO_ENGINE:
            self._incoming, self._outgoing = to_engine, to_executive
            self.writer = FrameWriter(TO_EXECUTIVE, largest_chunk)
        else:
            self._incoming, self._outgoing = to_executive, to_engine
            self.writer = FrameWriter(TO_ENGINE, largest_chunk)
        if create:
            # Neither side is reading yet, so the first frame in each direction must ring the doorbell.
            to_engine.user_word = to_executive.user_word = 1
        self.memory_note = MemoryNote(memoryview(segment.characters).cast("B")[_NOTE_OFFSET : _NOTE_OFFSET + MemoryNote.SIZE])
        """Identifies the client whose memory the engine is accessing, so that the executive can attribute a crash to it."""

    @classmethod
    def create(
        cls, purpose: str, kind: str = "posix", ring_bytes: int = RING_BYTES
    ) -> tuple[LinkEnd, dict[str, Any], socket.socket]:
        """Create an engine link. Return the executive's end, and the description and doorbell socket for ``attach``.

        ``purpose`` becomes part of the segment's name; ``kind`` is "posix" or "sysv"; ``ring_bytes`` is a multiple of the
        page size and at least SMALLEST_RING. Raises OSError, ValueError.
        """
        size = segment_bytes(ring_bytes)
        if kind not in ("posix", "sysv") or ring_bytes % _PAGE or ring_bytes < SMALLEST_RING:
            raise ValueError(f"invalid engine link kind {kind!r} or ring size {ring_bytes}")
        segment: Segment = PosixSegment.create(purpose, size) if kind == "posix" else SystemVSegment.create(size)
        try:
            # A peer that exits with unread data causes a socket error, which uvloop reports only once. Unlike a stream socket, a
            # packet socket returns the error first.
            own, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            end = cls(segment, ring_bytes, own, TO_EXECUTIVE, create=True)
        except BaseException:
            segment.unlink()
            raise
        return end, end.description, other

    @classmethod
    def attach(cls, description: dict[str, Any], doorbell: socket.socket) -> LinkEnd:
        """Open the engine's end, and unlink the POSIX names, which are no longer needed. Raises OSError or ValueError."""
        segment = attach(description["segment"])
        end = cls(segment, description["ring_bytes"], doorbell, TO_ENGINE, create=False)
        if isinstance(segment, PosixSegment):
            segment.unlink()
        return end

    def fileno(self) -> int:
        """Return the doorbell's file descriptor."""
        return self.doorbell.fileno()

    def flush(self) -> bool:
        """Write the queued frames. Return False if the ring buffer filled up, in which case the caller must retry soon.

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
            # Clear the flag so that further frames do not ring the doorbell again while the reader is waking up.
            outgoing.user_word = 0
            self._ring_doorbell()
        return writer.head() is None

    def receive(self, maximum_frames: int) -> list[Frame]:
        """Return up to ``maximum_frames`` frames without blocking. Raises LinkBroken on a protocol violation."""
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
        """Ask the peer to ring the doorbell for its next frame; return False instead if a frame is waiting. Raises LinkBroken."""
        incoming = self._incoming
        incoming.user_word = 1
        # The locked instruction keeps the load below from being reordered before the store above.
        semaphore = incoming.semaphore
        try:
            semaphore.post()
        except SemaphoreOverflow as error:
            raise LinkBroken("the semaphore is at its maximum") from error
        semaphore.take(1)
        if WEAKLY_ORDERED:
            fence()
        # A chunk that is written but not yet posted can be ignored, because its writer will see the flag.
        if not incoming.has_news() or semaphore.value() == 0:
            return True
        incoming.user_word = 0
        return False

    def sleep_cancel(self) -> None:
        """Withdraw ``sleep_prepare``, so that the peer does not ring the doorbell for its next frame."""
        self._incoming.user_word = 0

    def read_doorbell(self) -> None:
        """Consume one doorbell notification. Set ``peer_gone`` at end-of-file."""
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
            pass  # The socket is full, so the reader will wake up anyway.
        except OSError:
            self.peer_gone = True

    def close(self) -> None:
        """Release the ring buffers, the shared memory, their names and the doorbell. Idempotent."""
        if self.doorbell.fileno() < 0:
            return
        self.doorbell.close()
        self.memory_note.release()
        self._segment.unlink()
        self._incoming.close()
        self._outgoing.close()
        self._segment.close()


def segment_bytes(ring_bytes: int) -> int:
    """Return the bytes of shared memory needed for an engine link with ring buffers of this size."""
    return _PAGE + 2 * (_HEADER_BYTES + ring_bytes)


def _ring(segment: Segment, offset: int, size: int, semaphore: Semaphore, create: bool) -> RingBuffer:
    """Return the ring buffer at ``offset`` in the segment. Its header precedes its data."""
    address = ctypes.addressof(segment.characters) + offset
    header = (ctypes.c_char * _HEADER_BYTES).from_address(address)
    data = (ctypes.c_char * size).from_address(address + _HEADER_BYTES)
    return RingBuffer(header, data, semaphore, initialise=create)
