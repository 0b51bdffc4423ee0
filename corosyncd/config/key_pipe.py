"""Passes the encryption key from the configuration helper to the executive, separately from the rest of the result.

The key stays in the kernel until the executive has forked the fork server, and then exists as one copy that can be erased.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

from corosyncd.knet.key import LARGEST_KEY, erase


class KeyPipe:
    """Holds the key from the latest load. The largest key fits in a pipe's buffer, so the writer never blocks."""

    def __init__(self) -> None:
        self.reader = -1

    @contextmanager
    def writer(self) -> Iterator[int]:
        """Discard any earlier key without reading it, and yield the write descriptor for a new helper. Raises OSError."""
        self.close()
        self.reader, writer = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        try:
            yield writer
        finally:
            os.close(writer)

    def take(self) -> bytearray:
        """Return the key of a helper that has exited; empty if it wrote none."""
        buffer = bytearray(LARGEST_KEY)
        try:
            key = buffer[: os.readv(self.reader, [buffer])]
        except BlockingIOError:  # Another child that is just starting still holds the write end.
            key = bytearray()
        erase(buffer)
        self.close()
        return key

    def close(self) -> None:
        """Discard the key."""
        if self.reader >= 0:
            os.close(self.reader)
            self.reader = -1
