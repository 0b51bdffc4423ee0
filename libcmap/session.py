"""The I/O-free part of a cmap connection: trackers, their events and multi-step operations.

Source: cmap_get(3), cmap_track_add(3), docs/protocol/client-api.md §2.1 and §2.3.
"""

from collections.abc import MutableSet
from typing import Final, NamedTuple

from coroipc.errors import InvalidParameter, MessageError, TryAgain
from coroipc.library import Operation, call
from coroipc.map_values import ValueType
from libcmap import messages
from libcmap.messages import Map, Track, decode_event
from libcmap.values import Plain, Value, guess_type, pack_value, unpack_value

ANY_CHANGE: Final = Track.ADD | Track.MODIFY | Track.DELETE

INITIAL_BUFFER_SIZE: Final = 256
"""The initial buffer size for a get. Nearly every value fits, so one request usually suffices."""
GET_ATTEMPTS: Final = 8
"""The maximum number of attempts to get a value that keeps outgrowing the buffer."""


class Tracker(NamedTuple):
    """A subscription, returned by ``track`` and passed to ``untrack``."""

    instance: int
    """Identifies the tracker in its events."""
    key: str
    kind: Track
    handle: int
    """The daemon's handle for the tracker."""


class KeyChange(NamedTuple):
    """A key was added, modified or deleted. ``tracker`` is the ``instance`` of the Tracker that it matched."""

    tracker: int
    key: str
    event: Track
    """ADD, MODIFY or DELETE."""
    new: Value | None
    """The new value; None for a deleted key."""
    old: Value | None
    """The previous value; None for an added key."""


class Session:
    """The state of one connection: its map and its open trackers."""

    def __init__(self, map_id: int) -> None:
        """``map_id`` is a Map."""
        self.map_id = map_id
        self.changes = 0
        """The number of requests that may have changed the map."""
        self._last_instance = 0
        self._open: MutableSet[int] = set()

    def event(self, message: bytes) -> KeyChange | None:
        """Decode an event. Return None for one that was still queued when its tracker was deleted. Raises MessageError."""
        event = decode_event(message)
        if event.instance not in self._open:
            return None
        new, old = _value(event.new_kind, event.new_value), _value(event.old_kind, event.old_value)
        return KeyChange(event.instance, event.key, Track(event.event), new, old)

    def choose_map(self) -> Operation[None]:
        """Select the map after connecting. Raises NotExist."""
        if self.map_id != Map.ICMAP:
            yield from call(messages.SetCurrentMapRequest(self.map_id))

    def get(self, key: str) -> Operation[Value]:
        """Return the value of a key, retrying with a larger buffer if necessary."""
        room = INITIAL_BUFFER_SIZE
        for _ in range(GET_ATTEMPTS):
            try:
                found = yield from call(messages.GetRequest(key, room), messages.GetResponse)
            except InvalidParameter:  # For this request, the error can only mean that the buffer was too small.
                room = (yield from call(messages.GetRequest(key, 0), messages.GetResponse)).length
            else:
                if found.length > len(found.value):
                    raise MessageError(f"cmap_get({key!r}): announces {found.length} bytes, holds {len(found.value)}")
                return Value(found.kind, unpack_value(found.value[: found.length], found.kind))
        raise TryAgain(f"cmap_get({key!r})")

    def set(self, key: str, value: Plain, kind: int | None) -> Operation[None]:
        """Set a key. If ``kind`` is None, infer the type from the value."""
        kind = guess_type(value) if kind is None else kind
        yield from self.change(messages.SetRequest(key, kind, pack_value(value, kind)))

    def change(self, request: messages.SetRequest | messages.DeleteRequest | messages.AdjustRequest) -> Operation[None]:
        """Send a request that changes a key."""
        self.changes += 1
        yield from call(request)

    def track(self, key: str, kind: Track, *, prefix: bool) -> Operation[Tracker]:
        """Add a tracker for a key or a prefix."""
        kind = Track(kind | Track.PREFIX) if prefix else Track(kind)
        self._last_instance += 1
        instance = self._last_instance
        self._open.add(instance)  # Register the tracker first: an event may arrive before the response.
        try:
            answer = yield from call(messages.TrackAddRequest(key, kind, instance), messages.TrackAddResponse)
            return Tracker(instance, key, kind, answer.handle)
        except BaseException:
            self._open.discard(instance)
            raise

    def untrack(self, tracker: Tracker) -> Operation[None]:
        """Delete a tracker."""
        yield from call(messages.TrackDeleteRequest(tracker.handle))
        self._open.discard(tracker.instance)


def _value(kind: int, data: bytes) -> Value | None:
    return None if kind == ValueType.NONE else Value(kind, unpack_value(data, kind))
