"""A cpg connection without I/O: its events, and the operations of more than one request.

Source: cpg_join(3), cpg_leave(3), cpg_mcast_joined(3), docs/protocol/client-api.md §3.3 and §3.5.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator, Sequence
from typing import Any, Final

from coroipc.errors import Busy, CorosyncError, InvalidParameter, NameTooLong, NotExist, TryAgain
from coroipc.layouts import Buffer, encode
from coroipc.library import OneWay, Operation, Sleep, call
from libcpg import messages
from libcpg.assembly import ASSEMBLY_LIMIT, Assembly
from libcpg.messages import ATOMIC_MESSAGE_LIMIT, ConfigurationChange, Deliver, Fragment, Guarantee, TotemConfiguration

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

Event = ConfigurationChange | Deliver | TotemConfiguration
"""What a program sees: fragments are put together before."""

FLOW_CONTROL_DISABLED: Final = 0
"""The only state that cpg_flow_control_state_get knows."""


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
        self._in_group = False
        # Receivers know the fragments of a message by their sender alone: only one message of a connection may be under way.
        self._fragmenting = threading.Lock()

    def event(self, message: bytes) -> Event | None:
        """None for a fragment that does not complete its message. Raises MessageError."""
        event = messages.decode_event(message)
        if isinstance(event, messages.PartialDeliver):
            return self.assembly.add(event)
        if isinstance(event, ConfigurationChange):
            for address in event.left:
                self.assembly.discard(address.nodeid, address.pid)
        return event

    def join(self, group: Group) -> Operation[None]:
        """Join a group, once an earlier join or leave of this connection is through."""
        request = messages.JoinRequest(group_name(group), self._pid or os.getpid(), self.flags)
        yield from _repeat(request, Busy, BUSY_RETRIES)
        self._in_group = True

    def leave(self, group: Group) -> Operation[None]:
        """Leave a group, once the join is through."""
        yield from _repeat(messages.LeaveRequest(group_name(group), self._pid or os.getpid()), Busy, BUSY_RETRIES)
        self._in_group = False

    def mcast(self, data: Buffer | Sequence[Buffer], guarantee: int = Guarantee.AGREED) -> Operation[None]:
        """Send a message, in fragments where it is longer than ``ATOMIC_MESSAGE_LIMIT``."""
        if guarantee not in tuple(Guarantee):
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


def _repeat(request: tuple[Any, ...], error: type[CorosyncError], retries: int, flow_limit: int = 1) -> Operation[None]:
    """Send a request, and again as long as that error is its answer."""
    for _ in range(retries):
        try:
            yield from call(request, flow_limit=flow_limit)
            return
        except error:
            yield Sleep(RETRY_SECONDS)
    yield from call(request, flow_limit=flow_limit)


def _cut(pieces: list[Buffer]) -> Iterator[memoryview]:
    """Fragments of at most the limit, none of which spans two pieces, as the C library sends them."""
    for piece in pieces:
        view = memoryview(piece).cast("B")
        for start in range(0, len(view), ATOMIC_MESSAGE_LIMIT):
            yield view[start : start + ATOMIC_MESSAGE_LIMIT]
