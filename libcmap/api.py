"""The cmap library: ``Cmap`` blocks, ``AsyncCmap`` is for asyncio.

Source: cmap_overview(8), docs/protocol/client-api.md §2.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Unpack

from coroipc.errors import NotExist
from coroipc.handshake import Daemon
from coroipc.library import BlockingLibrary, call
from libcmap import messages
from libcmap.messages import IterationNextResponse, Map, Track
from libcmap.session import ANY_CHANGE, KeyChange, Session, Tracker, set_value
from libcmap.values import Plain, Value


class Cmap(BlockingLibrary[KeyChange]):
    """One connection to the configuration map or, with ``Map.STATS``, to the statistics."""

    def __init__(self, map_id: int = Map.ICMAP, **daemon: Unpack[Daemon]) -> None:
        """Connect (C: cmap_initialize, cmap_initialize_map).

        ``instance`` names the daemon (default: COROSYNC_INSTANCE), ``server_user`` its user where that is neither root nor the
        caller (default: COROSYNC_SERVER_USER). Raises LibraryError, SecurityError (another user listens there), TryAgain
        (no first synchronisation yet), AccessDenied, NotExist (unknown map).
        """
        session = self._session = Session(map_id)
        super().__init__("cmap", session.event, session.choose_map, **daemon)

    def get(self, key: str) -> Plain:
        """Return the value of a key as a Python object: a number, text, or bytes.

        C: cmap_get, cmap_get_string … Raises NotExist, NameTooLong, LibraryError.
        """
        return self._run(self._session.get(key)).value

    def get_typed(self, key: str) -> Value:
        """Return the value of a key with its type.

        C: cmap_get. Raises NotExist, NameTooLong, LibraryError, TryAgain (it grew at every attempt).
        """
        return self._run(self._session.get(key))

    def set(self, key: str, value: Plain, kind: int | None = None) -> None:
        """Store a value under a key, as ``kind`` (a ValueType) or as the type that its Python type suggests.

        Integers become the narrowest of u32, i32, u64, i64; booleans u8; floats double. Storing what is there already
        notifies nobody. C: cmap_set, cmap_set_uint32 … Raises AccessDenied (read-only), NameTooLong (length or characters
        of the key), InvalidParameter (value or its size, at most 16384 bytes), NotSupported, LibraryError.
        """
        self._run(set_value(key, value, kind))

    def delete(self, key: str) -> None:
        """Remove a key.

        C: cmap_delete. Raises NotExist, AccessDenied, NameTooLong, LibraryError.
        """
        self._run(call(messages.DeleteRequest(key)))

    def adjust(self, key: str, step: int) -> None:
        """Add ``step`` (32 bits, signed) to an integer, wrapping at its type's width.

        C: the request behind cmap_inc and cmap_dec. Raises NotExist, InvalidParameter (no integer, or the step),
        AccessDenied, NameTooLong, LibraryError.
        """
        self._run(call(messages.AdjustRequest(key, step)))

    def increment(self, key: str) -> None:
        """Add 1 to an integer, wrapping at its type's width.

        C: cmap_inc. Raises NotExist, InvalidParameter (no integer), AccessDenied, NameTooLong, LibraryError.
        """
        self._run(call(messages.AdjustRequest(key, 1)))

    def decrement(self, key: str) -> None:
        """Subtract 1 from an integer, wrapping at its type's width.

        C: cmap_dec. Raises NotExist, InvalidParameter (no integer), AccessDenied, NameTooLong, LibraryError.
        """
        self._run(call(messages.AdjustRequest(key, -1)))

    def iteration_initialize(self, prefix: str = "") -> int:
        """Open an iteration over the keys that start with ``prefix``, in byte order, and return its handle.

        C: cmap_iter_init. Raises NameTooLong, LibraryError.
        """
        return self._run(call(messages.IterationRequest(prefix), messages.IterationResponse)).handle

    def iteration_next(self, handle: int) -> IterationNextResponse:
        """Return the next key with its value's length and type. Keys set or deleted meanwhile are seen, or not.

        C: cmap_iter_next. Raises NoSections at the end, BadHandle, LibraryError.
        """
        return self._run(call(messages.IterationNextRequest(handle), IterationNextResponse))

    def iteration_finalize(self, handle: int) -> None:
        """Free an iteration.

        C: cmap_iter_finalize. Raises BadHandle, LibraryError.
        """
        self._run(call(messages.IterationFinalizeRequest(handle)))

    def set_current_map(self, map_id: int) -> None:
        """Choose the map that this connection looks at (a Map).

        C: part of cmap_initialize_map. Raises NotExist, Busy (iterations or trackers are open), LibraryError.
        """
        self._run(call(messages.SetCurrentMapRequest(map_id)))

    def track(self, key: str = "", kind: Track = ANY_CHANGE, *, prefix: bool = False) -> Tracker:
        """Ask for changes to one key, or with ``prefix`` to every key that starts so (the empty one: all).

        The changes come as KeyChange events, this connection's own among them. C: cmap_track_add. Raises
        InvalidParameter (kind), NotSupported (stats map: a prefix goes with ADD and DELETE alone), NameTooLong,
        LibraryError.
        """
        return self._run(self._session.track(key, kind, prefix=prefix))

    def untrack(self, tracker: Tracker) -> None:
        """End a tracker; its events that are under way are dropped.

        C: cmap_track_delete. Raises BadHandle, LibraryError.
        """
        self._run(self._session.untrack(tracker))

    def iterate(self, prefix: str = "") -> Iterator[IterationNextResponse]:
        """Yield the keys that start with ``prefix``, in byte order, each with its value's length and type.

        C: cmap_iter_init, _next, _finalize. Raises NameTooLong, LibraryError.
        """
        return self._iterate(partial(self.iteration_initialize, prefix), self.iteration_next, self.iteration_finalize)

    def items(self, prefix: str = "") -> Iterator[tuple[str, Value]]:
        """Yield the keys that start with ``prefix`` with their values; a key deleted meanwhile is left out.

        C: cmap_iter_next and cmap_get. Raises NameTooLong, LibraryError.
        """
        for entry in self.iterate(prefix):
            try:
                value = self.get_typed(entry.key)
            except NotExist:
                continue
            yield entry.key, value
