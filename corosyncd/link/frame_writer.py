"""The unwritten messages of one side of a link, joined into frames in order.

Consecutive ring messages become one DELIVER or MULTICAST entry, consecutive entries one frame; a frame ends where the ring id
changes or a limit of ``frames`` is reached.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any, Final

from corosyncd.link.codec import Codec, pack
from corosyncd.link.frames import FRAME_BYTES, FRAME_MESSAGES, LARGEST_FRAME, Buffer, pack_head, split
from corosyncd.link.messages import Deliver, RingMessage
from corosyncd.totem.events import NO_RING, RingId

BACKLOG_LIMIT: Final = 128 * 1024 * 1024
"""More than this is never kept for a peer that does not read."""

_MESSAGE_OVERHEAD: Final = 15
"""Most head bytes that one more ring message can cost: three msgpack integers of up to 32 bits."""
_HEAD_OVERHEAD: Final = 32
"""Most bytes of a frame's head around its entries: the length word, two array headers and the ring id."""


class BacklogFull(Exception):
    """The peer reads too slowly: nothing was queued, and it should be treated as dead."""


class FrameWriter:
    """Frames in the making and frames waiting; ``head`` and ``pop`` hand them to the ring.

    Bodies are kept by reference until their frame is written: their owner must not change them.
    """

    def __init__(self, codec: Codec, largest_chunk: int = LARGEST_FRAME) -> None:
        """``codec`` is that of the frames made here; those above ``largest_chunk`` bytes are handed out in parts."""
        self._codec = codec
        self._largest_chunk = largest_chunk
        self._ring_id = NO_RING
        self._sealed: deque[tuple[list[Buffer], int]] = deque()
        self._bytes = 0
        self._begin()

    def _begin(self) -> None:
        self._entries: list[bytes] = []
        self._open: list[Any] = []
        """The entry that takes ring messages: its last item lists them."""
        self._kind = -1
        """Class of the open entry's messages, 0 towards an engine; -1 without one."""
        self._bodies: list[Buffer] = []
        self._messages = 0
        self._open_bytes = 0

    @property
    def ring_id(self) -> RingId:
        """The ring id that messages queued from now on are stamped with."""
        return self._ring_id

    @ring_id.setter
    def ring_id(self, ring_id: RingId) -> None:
        if ring_id != self._ring_id:
            self.seal()
            self._ring_id = ring_id

    @property
    def backlog_bytes(self) -> int:
        """Bytes queued and not yet written to the ring."""
        return self._bytes + self._open_bytes

    def send(self, message: Any) -> None:
        """Queue a message of ``corosyncd.link.messages``; ``multicast`` takes those for the ring.

        Raises ValueError where it does not fit a frame, BacklogFull where the backlog has reached its limit.
        """
        if type(message) is Deliver:
            self._deliver(message.messages)
            return
        entry = self._codec.encode(message)
        self._make_room(len(entry), 0)
        self._close_entry()
        self._entries.append(entry)
        self._open_bytes += len(entry)

    def multicast(self, kind: int, pieces: Sequence[Buffer], length: int) -> None:
        """Queue one ring message for the executive, which gets it in a ``messages.Multicast``: ``pieces`` make up its ``length``
        bytes. Raises as ``send`` does.
        """
        size = length + _MESSAGE_OVERHEAD
        if self._open_bytes + size > FRAME_BYTES or self._messages >= FRAME_MESSAGES:
            self._make_room(size, 1)
        if self._kind != kind:
            self._close_entry()
            self._open = [self._codec.carrier, kind, []]
            self._kind = kind
        self._open[2].append(length)
        self._bodies += pieces
        self._messages += 1
        self._open_bytes += size

    def _deliver(self, messages: list[RingMessage]) -> None:
        """Take a batch that fits the frame in the making as it is, any other message by message."""
        size = sum(len(body) + _MESSAGE_OVERHEAD for _source, _function, body in messages)
        if self._open_bytes + size > FRAME_BYTES or self._messages + len(messages) > FRAME_MESSAGES:
            if len(messages) > 1:
                for message in messages:
                    self._deliver([message])
                return
            self._make_room(size, 1)
        if self._kind:
            self._close_entry()
            self._open = [self._codec.carrier, []]
            self._kind = 0
        words: list[int] = self._open[1]
        for source, function, body in messages:
            words += (source, function, len(body))
            self._bodies.append(body)
        self._messages += len(messages)
        self._open_bytes += size

    def _make_room(self, size: int, messages: int) -> None:
        """End the current frame if ``size`` more bytes and so many messages do not fit."""
        if size + _HEAD_OVERHEAD > LARGEST_FRAME:
            raise ValueError(f"a message of {size} bytes does not fit a frame of at most {LARGEST_FRAME}")
        if self._bytes + self._open_bytes + size > BACKLOG_LIMIT:
            raise BacklogFull(f"{self.backlog_bytes} bytes wait for the other side of the link")
        if self._open_bytes + size > FRAME_BYTES or self._messages + messages > FRAME_MESSAGES:
            self.seal()

    def _close_entry(self) -> None:
        if self._open:
            self._entries.append(pack(self._open))
            self._open = []
        self._kind = -1

    def seal(self) -> None:
        """End the frame in the making: what is queued later goes into the next one."""
        self._close_entry()
        if self._entries:
            pieces: list[Buffer] = [pack_head(self._ring_id, self._entries), *self._bodies]
            if self._open_bytes + _HEAD_OVERHEAD > self._largest_chunk:
                *pieces, last = split(b"".join(pieces), self._largest_chunk)
                self._sealed += [([part], 0) for part in pieces]
                pieces = [last]  # The whole frame counts until its last part is written.
            elif self._open_bytes <= FRAME_BYTES:
                # Copying once into one piece costs less than copying many pieces into the ring.
                pieces = [b"".join(pieces)]
            self._sealed.append((pieces, self._open_bytes))
            self._bytes += self._open_bytes
            self._begin()

    def head(self) -> list[Buffer] | None:
        """The pieces of the oldest finished frame, or of its next part; None when there is none."""
        return self._sealed[0][0] if self._sealed else None

    def pop(self) -> None:
        """Forget what ``head`` has given: it was written."""
        self._bytes -= self._sealed.popleft()[1]
