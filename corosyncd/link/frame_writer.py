"""The send queue of one end of an engine link, which packs messages into frames in order.

A frame ends when the ring id changes or one of the limits in ``frames`` is reached.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any, Final

from corosyncd.link.codec import Codec
from corosyncd.link.frames import (
    CODED,
    ENTRY,
    ENTRY_SIZE,
    FRAME_BYTES,
    FRAME_MESSAGES,
    HEAD,
    HEAD_SIZE,
    LARGEST_CODED_FRAME,
    LARGEST_FRAME,
    Buffer,
    split,
)
from corosyncd.link.messages import Deliver
from corosyncd.totem.events import NO_RING, RingId

BACKLOG_LIMIT: Final = 256 * 1024 * 1024
"""Maximum bytes queued for a peer that is not reading.

This is enough for everything that a throttled ring with the default window delivers before a stalled engine times out.
"""

_pack_entry: Final = ENTRY.pack


class BacklogFull(Exception):
    """The peer reads too slowly: nothing was queued, and it should be treated as dead."""


class FrameWriter:
    """Builds frames, and queues them until ``head`` and ``pop`` move them to the ring buffer.

    Bodies are kept by reference until their frame is written, so the caller must not modify them.
    """

    def __init__(self, codec: Codec, largest_chunk: int = LARGEST_FRAME) -> None:
        """``codec`` encodes the messages. Frames larger than ``largest_chunk`` bytes are split into parts."""
        self._codec = codec
        self._largest_chunk = largest_chunk
        self._ring_id = NO_RING
        self._head = HEAD.pack(*NO_RING)
        self._sealed: deque[tuple[list[Buffer], int]] = deque()
        self._bytes = 0
        self._begin()

    def _begin(self) -> None:
        self._pieces: list[Buffer] = [self._head]
        self._messages = 0
        self._open_bytes = 0

    @property
    def ring_id(self) -> RingId:
        """The ring id that messages queued from now on are stamped with."""
        return self._ring_id

    @ring_id.setter
    def ring_id(self, ring_id: RingId) -> None:
        if ring_id is not self._ring_id and ring_id != self._ring_id:
            self.seal()
            self._ring_id = ring_id
            self._head = HEAD.pack(*ring_id)
            self._begin()

    @property
    def backlog_bytes(self) -> int:
        """Bytes queued but not yet written to the ring buffer."""
        return self._bytes + self._open_bytes

    def send(self, message: Any) -> None:
        """Queue a message from ``corosyncd.link.messages``. Use ``multicast`` for messages bound for the Totem ring.

        Raises ValueError if the message does not fit in a frame, and BacklogFull if the backlog has reached its limit.
        """
        if type(message) is Deliver:
            for source, function, body in message.messages:
                self._begin_entry(len(body), function, source)
                self._pieces.append(body)
        else:
            content = self._codec.encode(message)
            self._begin_entry(len(content), CODED, 0)
            self._pieces.append(content)

    def multicast(self, kind: int, pieces: Sequence[Buffer], length: int) -> None:
        """Queue a ring message of ``length`` bytes, given in ``pieces``. Raises the same errors as ``send``.

        The executive receives it in a ``messages.Multicast``.
        """
        self._begin_entry(length, kind, 0)
        self._pieces.extend(pieces)

    def _begin_entry(self, length: int, kind: int, source: int) -> None:
        """Write an entry's header, starting a new frame if the entry does not fit in the current one."""
        size = ENTRY_SIZE + length
        largest = LARGEST_CODED_FRAME if kind == CODED else LARGEST_FRAME
        if size + HEAD_SIZE > largest:
            raise ValueError(f"a message of {length} bytes does not fit a frame of at most {largest}")
        if self._bytes + self._open_bytes + size > BACKLOG_LIMIT:
            raise BacklogFull(f"{self.backlog_bytes} bytes are already queued on the engine link")
        if self._open_bytes + size > FRAME_BYTES or self._messages >= FRAME_MESSAGES:
            self.seal()
        self._pieces.append(_pack_entry(length, kind, source))
        self._messages += 1
        self._open_bytes += size

    def seal(self) -> None:
        """Finish the current frame. Later messages go into the next one."""
        if self._messages:
            pieces = self._pieces
            if self._open_bytes + HEAD_SIZE > self._largest_chunk:
                *pieces, last = split(b"".join(pieces), self._largest_chunk)
                self._sealed += [([part], 0) for part in pieces]
                pieces = [last]  # The frame counts towards the backlog until its last part is written.
            elif self._open_bytes <= FRAME_BYTES:
                # Joining the pieces first is cheaper than copying each one into the ring buffer.
                pieces = [b"".join(pieces)]
            self._sealed.append((pieces, self._open_bytes))
            self._bytes += self._open_bytes
            self._begin()

    def head(self) -> list[Buffer] | None:
        """Return the pieces of the oldest finished frame or of its next part, or None if there is none."""
        return self._sealed[0][0] if self._sealed else None

    def pop(self) -> None:
        """Remove the pieces that ``head`` returned, once they have been written."""
        self._bytes -= self._sealed.popleft()[1]
