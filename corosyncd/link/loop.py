"""Runs either end of an engine link in an asyncio event loop, delivering frames to a callback in small batches."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from time import monotonic
from typing import Final

from corosyncd.link.frames import Frame
from corosyncd.link.link import LinkBroken, LinkEnd

TURN_SECONDS: Final = 500e-6
"""Time spent reading frames per loop iteration before yielding to sockets and timers."""
RETRY_SECONDS: Final = 1e-3
"""Delay before retrying a write to a full ring buffer. The writer is not notified when space becomes free."""
FRAMES_AT_ONCE: Final = 4
PEER_ENDED: Final = "the peer has exited"
"""The reason reported when the peer exits without a protocol violation."""


class LinkLoop:
    """Reads frames as they arrive, and retries writes that did not fit in the ring buffer."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        end: LinkEnd,
        frames: Callable[[list[Frame]], None],
        turn_end: Callable[[], None],
        broken: Callable[[str], None],
    ) -> None:
        """Start reading immediately.

        ``frames`` is called with the received frames, and ``turn_end`` after each iteration's work so that the owner can flush.
        ``broken`` is called once, with the reason, after the peer's last frames or on a protocol violation.
        """
        self.end = end
        self._loop = loop
        self._frames = frames
        self._turn_end = turn_end
        self._broken = broken
        self._retry: asyncio.TimerHandle | None = None
        self._scheduled: asyncio.Handle | None = None
        self._polled = False
        self._descriptor = end.fileno()
        loop.add_reader(self._descriptor, self._doorbell)
        self._scheduled = loop.call_soon(self._work)

    def flush(self) -> None:
        """Write the queued frames, and schedule retries for any that do not fit."""
        if self._descriptor < 0:
            return
        try:
            if not self.end.flush() and self._retry is None:
                self._retry = self._loop.call_later(RETRY_SECONDS, self._flush_again)
        except LinkBroken as error:
            self._loop.call_soon(self._end, str(error))

    def set_polled(self, polled: bool) -> None:
        """Switch polling on or off. While it is on, the owner calls ``poll`` regularly and the peer rings no doorbell."""
        self._polled = polled
        if self._descriptor < 0:
            return
        if polled:
            self.end.sleep_cancel()
        else:
            self._schedule()

    def poll(self) -> list[Frame]:
        """Return a batch of waiting frames. Any remaining frames are delivered through the callback."""
        end = self.end
        frames: list[Frame] = []
        if end.has_news():
            try:
                frames = end.receive(FRAMES_AT_ONCE)
            except LinkBroken as error:
                self._loop.call_soon(self._end, str(error))
                return frames
            if end.has_news():
                self._schedule()
        return frames

    def close(self) -> None:
        """Stop without calling ``broken``. The caller must then close the ``LinkEnd``. Idempotent."""
        if self._descriptor >= 0:
            self._loop.remove_reader(self._descriptor)
            self._descriptor = -1
        for handle in (self._retry, self._scheduled):
            if handle is not None:
                handle.cancel()
        self._retry = self._scheduled = None

    def _flush_again(self) -> None:
        self._retry = None
        self.flush()

    def _schedule(self) -> None:
        if self._scheduled is None:
            self._scheduled = self._loop.call_soon(self._work)

    def _doorbell(self) -> None:
        self.end.read_doorbell()
        if self._scheduled is None:
            self._work()

    def _work(self) -> None:
        self._scheduled = None
        end = self.end
        gone = end.peer_gone  # Read the flag before the frames, so that the peer's last frames are not missed.
        try:
            drained = self._read()
            if self._descriptor < 0:
                return  # The callback closed the engine link.
            self._turn_end()  # Flush before preparing to sleep, because clients are waiting.
            if drained and gone:
                self._end(PEER_ENDED)
            elif end.peer_gone or not (drained and (self._polled or end.sleep_prepare())):
                self._schedule()
        except LinkBroken as error:
            self._end(str(error))

    def _read(self) -> bool:
        """Deliver frames for at most TURN_SECONDS, and return whether the ring buffer was drained."""
        deadline = monotonic() + TURN_SECONDS
        while frames := self.end.receive(FRAMES_AT_ONCE):
            self._frames(frames)
            if self._descriptor < 0 or not self.end.has_news():
                break
            if monotonic() >= deadline:
                return False
        return True

    def _end(self, reason: str) -> None:
        if self._descriptor >= 0:
            self.close()
            self._broken(reason)
