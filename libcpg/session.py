"""A cpg connection without I/O: its events, and the operations of more than one request.

Source: cpg_join(3), cpg_leave(3), cpg_mcast_joined(3), docs/protocol/client-api.md §3.3 and §3.5.
"""

from __future__ import annotations

import os
import threading
import warnings
from collections.abc import Iterator, Sequence
from typing import Any, Final

from coroipc.errors import Busy, CorosyncError, InvalidParameter, NameTooLong, NotExist, Status, TimedOut, TryAgain, error_for
from coroipc.layouts import Buffer, decode_event_of, describe, encode
from coroipc.library import Call, OneWay, Operation, Sleep, call
from coroipc.messages import status_of
from libcpg import messages
from libcpg.assembly import ASSEMBLY_LIMIT, Assembly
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
"""A group's name: bytes, or text that is taken as UTF-8."""

BUSY_RETRIES: Final = 1000
"""How often join and leave are repeated while an earlier one is under way (the C library: for ever)."""
NO_ROOM_RETRIES: Final = 100
"""How often a fragment or the finalize is repeated while the daemon has no room."""
RETRY_SECONDS: Final = 0.01
"""Between two repetitions."""
MCAST_FLOW_LIMIT: Final = 2
"""Multicasts are stopped by either value of the flow-control word, other requests by 1 alone."""

Event = ConfigurationChange | Deliver | TotemConfiguration | TransitionalConfiguration
"""What a program sees: fragments are put together before."""

FLOW_CONTROL_DISABLED: Final = 0
"""The only state that cpg_flow_control_state_get knows."""

_GUARANTEES: Final = tuple(Guarantee)
_WIRE_EVENTS: Final = (Deliver, ConfigurationChange, TotemConfiguration, PartialDeliver, TransitionalConfiguration)


class SafeDeliveryWarning(RuntimeWarning):
    """A message was sent with ``Guarantee.SAFE`` through a daemon that delivers it as AGREED."""


class Session:
    """State of one connection: the flags of its join, and large messages that are not complete."""

    def __init__(
        self, *, initial_totem_configuration: bool = False, assembly_limit: int = ASSEMBLY_LIMIT, pid: int | None = None
    ) -> None:
        """``initial_totem_configuration``: one TotemConfiguration right after the first ConfigurationChange.

        ``pid`` is what groups know this program by, where that is not the process that runs here (a simulated program).
        """
        self._pid = pid
        self.flags = messages.JoinFlag.INITIAL_TOTEM_CONFIGURATION if initial_totem_configuration else 0
        self.assembly = Assembly(assembly_limit)
        self.safe_delivery: bool | None = None
        self._in_group = False
        self._join_unanswered = False
        self._warned = False
        self._transitional: TransitionalConfiguration | None = None
        """The one reported last. The daemon repeats it before each message that it applies to."""
        self._mark_next = False
        # Receivers know the fragments of a message by their sender alone: only one message of a connection may be under way.
        self._fragmenting = threading.Lock()

    def event(self, message: bytes) -> Event | None:
        """None for a fragment that does not complete its message, and for a repeated event. Raises MessageError."""
        event: Event | PartialDeliver = decode_event_of(_WIRE_EVENTS, message)
        if isinstance(event, Deliver) and not self._mark_next:
            return event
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
            for address in event.left:
                self.assembly.discard(address.nodeid, address.pid)
        return event

    def join(self, group: Group) -> Operation[None]:
        """Join a group, once an earlier join or leave of this connection is through."""
        request = messages.JoinRequest(group_name(group), self._pid or os.getpid(), self.flags | SAFE_DELIVERY_FLAG)
        try:
            response = yield from _repeat(request, Busy, BUSY_RETRIES)
        except (TimedOut, GeneratorExit):
            self._join_unanswered = True  # It may still succeed, which the first ConfigurationChange would show.
            raise
        self.safe_delivery = offers_safe_delivery(response)
        self._join_unanswered, self._in_group = False, True

    def warn_unless_safe(self) -> None:
        """Warn the caller of a public method, once per connection, if the daemon does not implement safe delivery."""
        if self.safe_delivery is False and not self._warned:
            text = "this daemon does not implement Guarantee.SAFE, and delivers such messages as AGREED"
            warnings.warn(text, SafeDeliveryWarning, stacklevel=3)
            self._warned = True

    def leave(self, group: Group) -> Operation[None]:
        """Leave a group, once the join is through."""
        yield from _repeat(messages.LeaveRequest(group_name(group), self._pid or os.getpid()), Busy, BUSY_RETRIES)
        self._join_unanswered = self._in_group = False

    def mcast(self, data: Buffer | Sequence[Buffer], guarantee: int = Guarantee.AGREED) -> Operation[None]:
        """Send a message, in fragments where it is longer than ``ATOMIC_MESSAGE_LIMIT``."""
        if guarantee not in _GUARANTEES:
            raise InvalidParameter(f"cpg_mcast_joined: guarantee {guarantee}")
        pieces = [data] if isinstance(data, (bytes, bytearray, memoryview)) else list(data)
        total = sum(map(_length, pieces))
        if total <= ATOMIC_MESSAGE_LIMIT:
            if not self._in_group:
                # The daemon does not answer these: it drops the message, and the C library reports success.
                raise NotExist("cpg_mcast_joined: this connection has not joined a group")
            yield OneWay(encode(messages.McastRequest(b"".join(pieces), guarantee)), MCAST_FLOW_LIMIT)
            return
        if total > 0xFFFFFFFF:
            raise InvalidParameter(f"cpg_mcast_joined: {total} bytes")
        while not self._fragmenting.acquire(blocking=False):
            yield Sleep(RETRY_SECONDS)
        try:
            sent = 0
            for part in _cut(pieces):
                kind = Fragment.FIRST if sent == 0 else Fragment.LAST if sent + len(part) == total else Fragment.CONTINUED
                request = messages.PartialMcastRequest(bytes(part), total, kind, guarantee)
                yield from _repeat(request, TryAgain, NO_ROOM_RETRIES, MCAST_FLOW_LIMIT)
                sent += len(part)
        finally:
            self._fragmenting.release()

    def finalize(self) -> Operation[None]:
        """The last operation: no more events, and everything multicast before is on its way when it is answered."""
        yield from _repeat(messages.FinalizeRequest(), TryAgain, NO_ROOM_RETRIES)


class LocalAnswers:
    """What ``Cpg`` and ``AsyncCpg`` know without asking the daemon."""

    _session: Session

    @property
    def max_atomic_message_size(self) -> int:
        """The largest message, in bytes, that is sent unfragmented (C: cpg_max_atomic_msgsize_get)."""
        return ATOMIC_MESSAGE_LIMIT

    @property
    def flow_control_state(self) -> int:
        """Always 0, disabled: real back pressure is TryAgain (C: cpg_flow_control_state_get)."""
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
    """The bytes of a group's name. Raises NameTooLong past 128."""
    name = group.encode() if isinstance(group, str) else bytes(group)
    if len(name) > messages.GROUP_NAME_LIMIT:
        raise NameTooLong(f"cpg group name of {len(name)} bytes, at most {messages.GROUP_NAME_LIMIT}")
    return name


def open_iteration(kind: int, group: Group) -> Operation[int]:
    """Open a snapshot of all groups and return its handle."""
    if bool(group) != (kind == messages.Iteration.ONE_GROUP):
        raise InvalidParameter("cpg iteration: a group is given for ONE_GROUP and for no other kind")
    return (yield from call(messages.IterationRequest(group_name(group), kind), messages.IterationResponse)).handle


def _length(piece: Buffer) -> int:
    return piece.nbytes if isinstance(piece, memoryview) else len(piece)


def _repeat(request: tuple[Any, ...], error: type[CorosyncError], retries: int, flow_limit: int = 1) -> Operation[bytes]:
    """Send a request, and again as long as that error is its answer. Return the successful response."""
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


def _cut(pieces: list[Buffer]) -> Iterator[memoryview]:
    """Fragments of at most the limit, none of which spans two pieces, as the C library sends them."""
    for piece in pieces:
        view = memoryview(piece).cast("B")
        for start in range(0, len(view), ATOMIC_MESSAGE_LIMIT):
            yield view[start : start + ATOMIC_MESSAGE_LIMIT]
