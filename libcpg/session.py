"""The I/O-free part of a cpg connection: event decoding and multi-step operations.

Source: cpg_join(3), cpg_leave(3), cpg_mcast_joined(3), docs/protocol/client-api.md §3.3 and §3.5.
"""

from __future__ import annotations

import threading
import warnings
from collections.abc import Collection, Iterator, Sequence
from itertools import islice
from typing import Any, Final

from coroipc.channel import SEND_BATCH
from coroipc.errors import (
    Busy,
    CorosyncError,
    Exist,
    InvalidParameter,
    NameTooLong,
    NotExist,
    Status,
    TimedOut,
    TooBig,
    TryAgain,
    error_for,
)
from coroipc.layouts import Buffer, decode_event_of, describe, encode
from coroipc.library import Call, Operation, Sleep, call
from coroipc.messages import status_of
from coroipc.system import current_system
from libcpg import messages
from libcpg.assembly import ASSEMBLY_LIMIT, Assembly
from libcpg.fast_codec import decode_deliver, encode_mcast
from libcpg.messages import (
    ATOMIC_MESSAGE_LIMIT,
    ConfigurationChange,
    Deliver,
    Fragment,
    Guarantee,
    PartialDeliver,
    TotemConfiguration,
)
from libcpg.safe_delivery import SAFE_DELIVERY_FLAG, TransitionalConfiguration, offers_safe_delivery

Group = str | bytes
"""A group name. Text is encoded as UTF-8."""

BUSY_RETRIES: Final = 1000
"""The retry limit for a join or leave while an earlier one is in progress. The C library retries indefinitely."""
CONGESTION_RETRIES: Final = 100
"""The retry limit for a fragment or a finalize request while the daemon is congested."""
RETRY_SECONDS: Final = 0.01
"""The pause between retries."""
MCAST_FLOW_LIMIT: Final = 2
"""Flow-control values 1 and 2 both block multicasts. Only 1 blocks other requests."""

Event = ConfigurationChange | Deliver | TotemConfiguration | TransitionalConfiguration
"""The events that an application receives. Fragments have already been reassembled."""

FLOW_CONTROL_DISABLED: Final = 0
"""The only state that cpg_flow_control_state_get returns."""

_SECOND_GROUP: Final = "this connection has already joined a group; leave that, or open one connection per group"
_LEAVE_UNREAD: Final = "read this connection's events up to its own leave first, or open a new connection"
_SAME_PID: Final = (
    "another connection with this pid is in the group on this node; "
    "a process can join only once, and containers that share a daemon need distinct pids (--pid=host)"
)
_GUARANTEES: Final = tuple(Guarantee)
_WIRE_EVENTS: Final = (Deliver, ConfigurationChange, TotemConfiguration, PartialDeliver, TransitionalConfiguration)


class SafeDeliveryWarning(RuntimeWarning):
    """A message was sent with ``Guarantee.SAFE`` through a daemon that delivers it as AGREED."""


class Session:
    """The state of one connection: its join flags, membership and partially received messages."""

    def __init__(
        self, *, initial_totem_configuration: bool = False, assembly_limit: int = ASSEMBLY_LIMIT, pid: int | None = None
    ) -> None:
        """See ``Cpg`` for the parameters. ``pid`` overrides the process id, for simulated clients."""
        self._pid = pid
        self.flags = messages.JoinFlag.INITIAL_TOTEM_CONFIGURATION if initial_totem_configuration else 0
        self.assembly = Assembly(assembly_limit)
        self.safe_delivery: bool | None = None
        self._in_group = False
        self._join_unanswered = False
        self._has_group_events = False
        """Whether events of a group can still come. That holds from a join until the application has read its own leave."""
        self._own_place: tuple[int, int] | None = None
        """The node id and pid of this member, which its first configuration change lists as joined."""
        self._warned = False
        self._transitional: TransitionalConfiguration | None = None
        """The last transitional configuration reported. The daemon repeats it before each message that it applies to."""
        self._mark_next = False
        # Receivers match fragments by sender only, so a connection can send just one fragmented message at a time.
        self._fragmenting = threading.Lock()

    def event(self, message: bytes) -> Event | None:
        """Decode an event. Return None for a non-final fragment or a repeated transitional configuration. Raises MessageError."""
        if not self._mark_next and (deliver := decode_deliver(message)) is not None:
            return deliver
        event: Event | PartialDeliver = decode_event_of(_WIRE_EVENTS, message)
        marked, self._mark_next = self._mark_next, False
        if isinstance(event, (Deliver, PartialDeliver)):
            whole = event if isinstance(event, Deliver) else self.assembly.add(event)
            return messages.TransitionalDeliver(*whole) if marked and whole is not None else whole
        if isinstance(event, TransitionalConfiguration):
            self._mark_next = True
            before, self._transitional = self._transitional, event
            return None if event == before else event
        self._transitional = None
        if isinstance(event, ConfigurationChange):
            if self._join_unanswered:
                self._join_unanswered, self._in_group = False, True
            if self._own_place is None and event.joined:
                self._has_group_events, self._own_place = True, (event.joined[0].nodeid, event.joined[0].pid)
            for address in event.left:
                self.assembly.discard(address.nodeid, address.pid)
                if (address.nodeid, address.pid) == self._own_place:
                    self._has_group_events, self._own_place = False, None
        return event

    def join(self, group: Group) -> Operation[None]:
        """Join a group. Raises Exist while events of an earlier membership are unread.

        The daemon refuses that too, but cannot see the events that the library has read ahead.
        """
        request = messages.JoinRequest(
            group_name(group), self._pid or current_system.get().getpid(), self.flags | SAFE_DELIVERY_FLAG
        )
        if self._has_group_events and not self._in_group:
            raise Exist(f"joining {group!r}", _LEAVE_UNREAD)
        try:
            response = yield from _retry(request, Busy, BUSY_RETRIES)
        except (TimedOut, GeneratorExit):
            self._join_unanswered = True  # The join may still succeed, in which case a ConfigurationChange will confirm it.
            raise
        except Exist:
            raise Exist(f"joining {group!r}", _SECOND_GROUP if self._in_group or self._join_unanswered else _SAME_PID) from None
        self.safe_delivery = offers_safe_delivery(response)
        self._join_unanswered, self._in_group, self._has_group_events = False, True, True

    def warn_unless_safe(self) -> None:
        """Warn the caller of a public method, once per connection, if the daemon does not implement safe delivery."""
        if self.safe_delivery is False and not self._warned:
            text = "this daemon does not implement Guarantee.SAFE, and delivers such messages as AGREED"
            warnings.warn(text, SafeDeliveryWarning, stacklevel=3)
            self._warned = True

    def leave(self, group: Group) -> Operation[None]:
        """Leave a group, retrying while the join is in progress."""
        yield from _retry(
            messages.LeaveRequest(group_name(group), self._pid or current_system.get().getpid()), Busy, BUSY_RETRIES
        )
        self._join_unanswered = self._in_group = False

    def mcast(self, data: Buffer | Sequence[Buffer], guarantee: int = Guarantee.AGREED) -> bytes | Operation[None]:
        """Return the request that multicasts a message or, above ``ATOMIC_MESSAGE_LIMIT``, an operation that fragments it."""
        if guarantee not in _GUARANTEES:
            raise InvalidParameter(f"cpg_mcast_joined: guarantee {guarantee}")
        if type(data) is not bytes or len(data) > ATOMIC_MESSAGE_LIMIT:
            pieces = [data] if isinstance(data, (bytes, bytearray, memoryview)) else list(data)
            if (total := sum(map(_length, pieces))) > ATOMIC_MESSAGE_LIMIT:
                return self._mcast_fragments(pieces, total, guarantee)
            data = b"".join(pieces)
        if not self._in_group:
            # The daemon would silently drop the message. The C library reports success in this case.
            raise NotExist("cpg_mcast_joined: this connection has not joined a group")
        return encode_mcast(data, guarantee)

    def mcast_many(self, messages: Collection[Buffer], guarantee: int = Guarantee.AGREED, limit: int = SEND_BATCH) -> list[bytes]:
        """Return the requests for as many of the first ``messages`` as one send could take, at most ``limit``."""
        if isinstance(messages, (str, bytes, bytearray, memoryview)) or not isinstance(messages, Collection):
            # An iterator would lose the messages that are not accepted.
            raise InvalidParameter(f"mcast_many: expected a collection of messages, got {type(messages).__name__}")
        if guarantee not in _GUARANTEES:
            raise InvalidParameter(f"mcast_many: guarantee {guarantee}")
        if not self._in_group:
            raise NotExist("mcast_many: this connection has not joined a group")
        requests: list[bytes] = []
        room = ATOMIC_MESSAGE_LIMIT
        for message in islice(messages, limit):
            data = message if type(message) is bytes else b"".join((message,))
            room -= len(data)
            if room < 0:
                if not requests:
                    raise TooBig(f"mcast_many: a message of {len(data)} bytes; use mcast above {ATOMIC_MESSAGE_LIMIT}")
                break
            requests.append(encode_mcast(data, guarantee))
        return requests

    def _mcast_fragments(self, pieces: list[Buffer], total: int, guarantee: int) -> Operation[None]:
        if total > 0xFFFFFFFF:
            raise InvalidParameter(f"cpg_mcast_joined: {total} bytes")
        while not self._fragmenting.acquire(blocking=False):
            yield Sleep(RETRY_SECONDS)
        try:
            sent = 0
            for part in _fragments(pieces):
                kind = Fragment.FIRST if sent == 0 else Fragment.LAST if sent + len(part) == total else Fragment.CONTINUED
                request = messages.PartialMcastRequest(bytes(part), total, kind, guarantee)
                yield from _retry(request, TryAgain, CONGESTION_RETRIES, MCAST_FLOW_LIMIT)
                sent += len(part)
        finally:
            self._fragmenting.release()

    def finalize(self) -> Operation[None]:
        """Stop events before disconnecting. The reply confirms that the daemon has accepted all earlier multicasts."""
        yield from _retry(messages.FinalizeRequest(), TryAgain, CONGESTION_RETRIES)


class SessionProperties:
    """The properties of ``Cpg`` and ``AsyncCpg`` that need no request to the daemon."""

    _session: Session

    @property
    def max_atomic_message_size(self) -> int:
        """The largest message, in bytes, that is sent unfragmented (C: cpg_max_atomic_msgsize_get)."""
        return ATOMIC_MESSAGE_LIMIT

    @property
    def flow_control_state(self) -> int:
        """Always 0 (disabled); back pressure is reported as TryAgain instead (C: cpg_flow_control_state_get)."""
        return FLOW_CONTROL_DISABLED

    @property
    def safe_delivery(self) -> bool | None:
        """Whether the daemon implements ``Guarantee.SAFE``. None until ``join`` has returned."""
        return self._session.safe_delivery

    @property
    def dropped_messages(self) -> int:
        """The number of fragmented messages dropped for a wrong length or for exceeding ``assembly_limit``."""
        return self._session.assembly.dropped


def group_name(group: Group) -> bytes:
    """Encode a group name. Raises NameTooLong if it exceeds 128 bytes."""
    name = group.encode() if isinstance(group, str) else bytes(group)
    if len(name) > messages.GROUP_NAME_LIMIT:
        raise NameTooLong(f"cpg group name of {len(name)} bytes, at most {messages.GROUP_NAME_LIMIT}")
    return name


def open_iteration(kind: int, group: Group) -> Operation[int]:
    """Open an iteration over a snapshot of the groups, and return its handle."""
    if bool(group) != (kind == messages.Iteration.ONE_GROUP):
        raise InvalidParameter("cpg iteration: a group is given for ONE_GROUP and for no other kind")
    return (yield from call(messages.IterationRequest(group_name(group), kind), messages.IterationResponse)).handle


def _length(piece: Buffer) -> int:
    return piece.nbytes if isinstance(piece, memoryview) else len(piece)


def _retry(request: tuple[Any, ...], error: type[CorosyncError], retries: int, flow_limit: int = 1) -> Operation[bytes]:
    """Send a request and return its response, retrying up to ``retries`` times on ``error``."""
    step = Call(encode(request), flow_limit)
    while True:
        try:
            response = yield step
            if (status := status_of(response)) != Status.OK:
                raise error_for(status, describe(request))
            return response
        except error:
            if not retries:
                raise
        retries -= 1
        yield Sleep(RETRY_SECONDS)


def _fragments(pieces: list[Buffer]) -> Iterator[memoryview]:
    """Split buffers into fragments of at most ATOMIC_MESSAGE_LIMIT bytes. As in the C library, no fragment spans two buffers."""
    for piece in pieces:
        view = memoryview(piece).cast("B")
        for start in range(0, len(view), ATOMIC_MESSAGE_LIMIT):
            yield view[start : start + ATOMIC_MESSAGE_LIMIT]
