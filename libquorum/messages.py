"""The IPC requests, responses and events of the quorum service.

Source: quorum_overview(3), docs/protocol/client-api.md §4 and §11.
"""

from enum import IntEnum, IntFlag
from typing import NamedTuple

from coroipc.layouts import (
    REQUEST,
    RESPONSE,
    U32,
    U64,
    Buffer,
    Flag,
    PackedWords,
    Words,
    decode,
    decode_event_of,
    encode,
    message,
)


class Request(IntEnum):
    """Request ids."""

    GETQUORATE = 0
    TRACKSTART = 1
    TRACKSTOP = 2
    GETTYPE = 3
    MODEL_GETTYPE = 4


class Response(IntEnum):
    """Response and event ids."""

    GETQUORATE = 0
    TRACKSTART = 1
    TRACKSTOP = 2
    NOTIFICATION_V0 = 3
    GETTYPE = 4
    MODEL_GETTYPE = 5
    NOTIFICATION_V1 = 6
    NODELIST = 7


class Model(IntEnum):
    """The event model. Version 1 adds full ring ids and node lists."""

    V0 = 0
    V1 = 1


class Provider(IntEnum):
    """Whether a quorum provider is configured."""

    FREE = 0
    SET = 1


class Track(IntFlag):
    """Flags for ``trackstart``: the current state, the state and later changes, or changes only."""

    CURRENT = 1
    CHANGES = 2
    CHANGES_ONLY = 4


@message(REQUEST, Request.GETQUORATE, "quorum_getquorate")
class GetquorateRequest(NamedTuple):
    """Ask whether the local partition is quorate."""


@message(RESPONSE, Response.GETQUORATE, "quorum_getquorate")
class GetquorateResponse(NamedTuple):
    """The latest quorum decision."""

    quorate: Flag = False


@message(REQUEST, Request.TRACKSTART, "quorum_trackstart")
class TrackstartRequest(NamedTuple):
    """Subscribe to events. ``flags`` are Track bits."""

    flags: U32


@message(REQUEST, Request.TRACKSTOP, "quorum_trackstop")
class TrackstopRequest(NamedTuple):
    """Unsubscribe from events."""


@message(REQUEST, Request.GETTYPE, "quorum_initialize")
class GettypeRequest(NamedTuple):
    """Request the provider type, and select event model 0."""


@message(RESPONSE, Response.GETTYPE, "quorum_initialize")
class GettypeResponse(NamedTuple):
    """The Provider value, which shows whether a quorum provider is configured."""

    provider: U32 = 0


@message(REQUEST, Request.MODEL_GETTYPE, "quorum_model_initialize")
class ModelGettypeRequest(NamedTuple):
    """Request the provider type, and select the event Model."""

    model: U32


@message(RESPONSE, Response.MODEL_GETTYPE, "quorum_model_initialize")
class ModelGettypeResponse(NamedTuple):
    """The Provider value, which shows whether a quorum provider is configured."""

    provider: U32 = 0


@message(RESPONSE, Response.NOTIFICATION_V0, "quorum notification", size=48)
class QuorumNotificationV0(NamedTuple):
    """Model 0: the quorum decision for a ring."""

    quorate: Flag
    ring_sequence: U64
    members: PackedWords

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(self)

    @classmethod
    def decode(cls, message: Buffer) -> "QuorumNotificationV0":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(RESPONSE, Response.NOTIFICATION_V1, "quorum notification", size=56)
class QuorumNotification(NamedTuple):
    """Model 1: the quorum decision for a ring."""

    quorate: Flag
    ring_nodeid: U32
    ring_sequence: U64
    members: PackedWords

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(self)

    @classmethod
    def decode(cls, message: Buffer) -> "QuorumNotification":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


@message(RESPONSE, Response.NODELIST, "quorum nodelist", size=64)
class NodeListNotification(NamedTuple):
    """Model 1: a ring's members, sent before its quorum decision."""

    ring_nodeid: U32
    ring_sequence: U64
    members: Words
    joined: Words
    left: PackedWords

    def encode(self) -> bytes:
        """Return the IPC message."""
        return encode(self)

    @classmethod
    def decode(cls, message: Buffer) -> "NodeListNotification":
        """Parse an IPC message. Raises MessageError."""
        return decode(cls, message)


Event = QuorumNotificationV0 | QuorumNotification | NodeListNotification


def decode_event(octets: Buffer) -> Event:
    """Decode an event. Raises MessageError if its id is unknown or it is truncated."""
    event: Event = decode_event_of((QuorumNotificationV0, QuorumNotification, NodeListNotification), octets)
    return event
