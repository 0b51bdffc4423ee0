"""Reads an iteration in batches, without I/O.

corosyncd replies to ``cmap_iter_next`` with many keys and their values if the request asks for that. Corosync
replies with one key, as does corosyncd for a value that is larger than a batch. The value then needs a request of its own.

If the connection changes the map during a listing, the rest of the batch is read again, key by key. A loop that deletes or
overwrites later keys thus sees its own changes.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final

from coroipc.errors import NotExist
from coroipc.library import Operation, call
from libcmap import messages
from libcmap.messages import BATCH_BYTES, IterationNextResponse, Row
from libcmap.session import Session
from libcmap.values import Value, unpack_value

_ROOM: Final = BATCH_BYTES.to_bytes(8, "little")


class Listing:
    """The client's side of one iteration. Each operation returns the next results, or raises NoSections at the end."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._rows: deque[Row] = deque()
        self._changes = 0
        """The session's count of changes when the rows were requested."""

    def next_keys(self, handle: int) -> Operation[Iterable[IterationNextResponse]]:
        if not self._rows:
            single = yield from self._fetch(handle)
            return [single] if single else (IterationNextResponse(key, len(data), kind) for key, kind, data in self._current())
        key = self._rows.popleft()[0]
        try:
            found = yield from call(messages.GetRequest(key, 0), messages.GetResponse)
        except NotExist:
            return []
        return [IterationNextResponse(key, found.length, found.kind)]

    def next_items(self, handle: int) -> Operation[Iterable[tuple[str, Value]]]:
        if self._rows:
            key = self._rows.popleft()[0]
        elif single := (yield from self._fetch(handle)):
            key = single.key
        else:
            return ((key, Value(kind, unpack_value(data, kind))) for key, kind, data in self._current())
        try:
            return [(key, (yield from self._session.get(key)))]
        except NotExist:
            return []

    def _fetch(self, handle: int) -> Operation[IterationNextResponse | None]:
        """Request the next rows. Return the reply instead if it has only a key."""
        self._changes = self._session.changes
        found = yield from call(messages.BatchRequest(handle, _ROOM), messages.BatchResponse)
        self._rows += messages.unpack_rows(found.rows)
        return None if found.rows else IterationNextResponse(found.key, found.length, found.kind)

    def _current(self) -> Iterator[Row]:
        """Take rows until the connection changes the map."""
        while self._rows and self._changes == self._session.changes:
            yield self._rows.popleft()
