"""The blocking cmap client.

Source: cmap_overview(8), docs/protocol/client-api.md §2.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TypeVar

from coroipc.handshake import SMALL_MESSAGES
from coroipc.library import BlockingLibrary, Operation, call
from libcmap import messages
from libcmap.listing import Listing
from libcmap.messages import IterationNextResponse, Map, Track
from libcmap.session import ANY_CHANGE, KeyChange, Session, Tracker
from libcmap.values import Plain, Value

R = TypeVar("R")


class Cmap(BlockingLibrary[KeyChange]):
    """A connection to the configuration map or, with ``Map.STATS``, to the statistics."""

    def __init__(
        self,
        map_id: int = Map.ICMAP,
        *,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """Connect to the daemon (C: cmap_initialize, cmap_initialize_map).

        Raises LibraryError (no daemon), SecurityError (untrusted server), TryAgain (the daemon is starting), TimedOut,
        AccessDenied, NotExist (unknown map).

        :param map_id: The Map to access.
        :param timeout: Time limit for connecting and for each later call, in seconds. Default: none.
        :param instance: Name of the daemon instance. Default: ``COROSYNC_INSTANCE``, or the unnamed instance.
        :param socket_directory: Directory of the daemon's sockets, if they are in the file system. Default:
            ``COROSYNC_SOCKET_DIRECTORY``.
        :param server_user: Name or uid of the daemon's user, if neither root nor the caller. Default: ``COROSYNC_SERVER_USER``.
        :param max_message_size: Size limit for requests, replies and events, in bytes. Default: 64 KiB.
        """
        session = self._session = Session(map_id)
        super().__init__(
            "cmap",
            session.event,
            session.choose_map,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
            max_message_size=max_message_size,
        )

    def get(self, key: str) -> Plain:
        """Return the value of a key as a Python object: a number, text, or bytes.

        C: cmap_get, cmap_get_string … Raises NotExist, NameTooLong, LibraryError.
        """
        return self._run(self._session.get(key)).value

    def get_typed(self, key: str) -> Value:
        """Return the value of a key with its type.

        C: cmap_get. Raises NotExist, NameTooLong, LibraryError, TryAgain (the value kept growing).
        """
        return self._run(self._session.get(key))

    def set(self, key: str, value: Plain, kind: int | None = None) -> None:
        """Set a key. ``kind`` is a ValueType, by default inferred from the value.

        Integers use the first of u32, i32, u64 and i64 that fits, booleans u8, and floats double. Setting an unchanged value does
        not notify trackers.

        C: cmap_set and its typed variants. Raises AccessDenied (read-only), NameTooLong (invalid key), InvalidParameter (invalid
        value, or over 16384 bytes), NotSupported, LibraryError.
        """
        self._run(self._session.set(key, value, kind))

    def delete(self, key: str) -> None:
        """Remove a key.

        C: cmap_delete. Raises NotExist, AccessDenied, NameTooLong, LibraryError.
        """
        self._run(self._session.change(messages.DeleteRequest(key)))

    def adjust(self, key: str, step: int) -> None:
        """Add ``step`` (32 bits, signed) to an integer, wrapping at its type's width.

        C: the request behind cmap_inc and cmap_dec. Raises NotExist, InvalidParameter (not an integer, or the step),
        AccessDenied, NameTooLong, LibraryError.
        """
        self._run(self._session.change(messages.AdjustRequest(key, step)))

    def increment(self, key: str) -> None:
        """Add 1 to an integer, wrapping at its type's width.

        C: cmap_inc. Raises NotExist, InvalidParameter (not an integer), AccessDenied, NameTooLong, LibraryError.
        """
        self._run(self._session.change(messages.AdjustRequest(key, 1)))

    def decrement(self, key: str) -> None:
        """Subtract 1 from an integer, wrapping at its type's width.

        C: cmap_dec. Raises NotExist, InvalidParameter (not an integer), AccessDenied, NameTooLong, LibraryError.
        """
        self._run(self._session.change(messages.AdjustRequest(key, -1)))

    def iteration_initialize(self, prefix: str = "") -> int:
        """Open an iteration over the keys that start with ``prefix``, in byte order, and return its handle.

        C: cmap_iter_init. Raises NameTooLong, LibraryError.
        """
        return self._run(call(messages.IterationRequest(prefix), messages.IterationResponse)).handle

    def iteration_next(self, handle: int) -> IterationNextResponse:
        """Return the next key with its value's length and type. Concurrent changes may or may not be visible.

        C: cmap_iter_next. Raises NoSections at the end, BadHandle, LibraryError.
        """
        return self._run(call(messages.IterationNextRequest(handle), IterationNextResponse))

    def iteration_finalize(self, handle: int) -> None:
        """Free an iteration.

        C: cmap_iter_finalize. Raises BadHandle, LibraryError.
        """
        self._run(call(messages.IterationFinalizeRequest(handle)))

    def set_current_map(self, map_id: int) -> None:
        """Switch this connection to another Map.

        C: part of cmap_initialize_map. Raises NotExist, Busy (iterations or trackers are open), LibraryError.
        """
        self._run(call(messages.SetCurrentMapRequest(map_id)))

    def track(self, key: str = "", kind: Track = ANY_CHANGE, *, prefix: bool = False) -> Tracker:
        """Subscribe to changes of a key or, with ``prefix``, of all keys that start with it.

        Changes arrive as KeyChange events, including those made by this connection.

        C: cmap_track_add. Raises InvalidParameter (kind), NotSupported (statistics prefixes allow only ADD and DELETE),
        NameTooLong, LibraryError.
        """
        return self._run(self._session.track(key, kind, prefix=prefix))

    def untrack(self, tracker: Tracker) -> None:
        """Cancel a tracker and discard its pending events.

        C: cmap_track_delete. Raises BadHandle, LibraryError.
        """
        self._run(self._session.untrack(tracker))

    def iterate(self, prefix: str = "") -> Iterator[IterationNextResponse]:
        """Yield the keys that start with ``prefix``, in byte order, each with its value's length and type.

        C: cmap_iter_init, _next, _finalize. Raises NameTooLong, LibraryError.
        """
        return self._list(prefix, Listing(self._session).next_keys)

    def items(self, prefix: str = "") -> Iterator[tuple[str, Value]]:
        """Yield (key, value) for each key that starts with ``prefix``, in byte order.

        corosyncd sends the items in batches, so another client's concurrent changes may or may not be visible. A key that is
        deleted before its value is read is skipped.

        C: cmap_iter_next and cmap_get. Raises NameTooLong, LibraryError.
        """
        return self._list(prefix, Listing(self._session).next_items)

    def _list(self, prefix: str, follow: Callable[[int], Operation[Iterable[R]]]) -> Iterator[R]:
        start = partial(self.iteration_initialize, prefix)
        for batch in self._iterate(start, lambda handle: self._run(follow(handle)), self.iteration_finalize):
            yield from batch
