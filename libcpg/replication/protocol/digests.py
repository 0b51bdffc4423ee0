"""A log's checksums at its most recent indexes."""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Sequence
from typing import Final

from libcpg.replication.protocol.wire import Checkpoint

DIGEST_WINDOW: Final = 65536
"""For how many of the last entries the digest is kept, at least."""


class Digests:
    """The digests at consecutive indexes, the last of them at ``index``."""

    def __init__(self, index: int = 0, values: Sequence[int] = (0,)) -> None:
        self._index = index
        self._values = array("I", values)
        self.latest = values[-1]

    def append(self, digest: int) -> None:
        self._index += 1
        self.latest = digest
        self._values.append(digest)
        if len(self._values) > 2 * DIGEST_WINDOW:
            del self._values[:DIGEST_WINDOW]

    def at(self, index: int) -> int | None:
        """Return the digest as of an index; None if that is not applied yet, or too old."""
        age = self._index - index
        return self._values[-1 - age] if 0 <= age < len(self._values) else None

    def contradict(self, checkpoints: Iterable[Checkpoint]) -> bool:
        """Return whether any of another replica's checkpoints is known to differ."""
        return any(self.at(index) not in (None, digest) for index, digest in checkpoints)

    def checkpoints(self, indexes: Iterable[int]) -> list[Checkpoint]:
        """Return the checkpoints at these indexes, as far as they are known."""
        return [(index, digest) for index in indexes if (digest := self.at(index)) is not None]

    def window(self) -> Sequence[int]:
        """Return a copy of the last digests."""
        return self._values[-DIGEST_WINDOW:]
