"""The quarantine's frames: notices, reports and probes, with their rates and sizes.

Each is a token hold cancel for ring 0.0 with extra fields appended, which Corosync ignores.
The layout is in docs/internals/quarantine.md.
"""

from __future__ import annotations

from struct import Struct
from typing import Final, NamedTuple

from corosyncd.totem.protections.view import Cause
from corosyncd.totem.wire import MAGIC, MAXIMUM_NODES, TOKEN_HOLD_CANCEL, VERSION, FrameType, MalformedFrame, Reason

TICK: Final = 0.25
"""Seconds between notices, between reports, and between small probes."""
URGENT_TICK: Final = 0.025
"""The same at first, while a lossy node is leaving."""
NOTICE_LIFETIME: Final = 3.0
"""Seconds without a notice after which a node no longer considers itself quarantined."""
LONGEST_TICK: Final = NOTICE_LIFETIME / 3
"""Seconds between the notices and probes for a node that has long been silent."""
SMALL_PROBE: Final = 32
LARGEST_PROBE: Final = 9000
"""One jumbo frame. knet fragments its larger frames to at most that size."""
FAILING: Final = -1.0
"""The value of ``Report.healthy`` while the health check is failing."""
LONGEST_TIME: Final = 2_000_000.0
"""Upper limit in seconds for transmitted times."""


class Notice(NamedTuple):
    """A member's announcement that ``node`` is quarantined, or has been released."""

    sender: int
    ring_sequence: int
    node: int
    quarantined: bool
    cause: Cause
    peer: int
    faults: int
    hold_down: float
    members: tuple[int, ...]


class Report(NamedTuple):
    """A node's uptime, and the time for which it has passed the health check, in seconds."""

    sender: int
    uptime: float
    """Unused, but part of the frame."""
    healthy: float


class Probe(NamedTuple):
    """An echo request of ``size`` bytes, or its reply if ``echo`` is set."""

    sender: int
    echo: bool
    size: int


HealthFrame = Notice | Report | Probe

_KIND_AT: Final[int] = TOKEN_HOLD_CANCEL.size
_RING_AT: Final[int] = TOKEN_HOLD_CANCEL.offsets["ring_representative"]
_NO_RING: Final = bytes(_KIND_AT - _RING_AT)
_NOTICE, _REPORT, _PROBE = 2, 3, 4
_FIELDS: Final = {_NOTICE: Struct("<QI?BIHxiH"), _REPORT: Struct("<ii"), _PROBE: Struct("<?")}
"""The layout of each kind of frame. Times are in milliseconds, and a final ``H`` is the number of node ids that follow."""


def is_health_frame(frame: bytes) -> bool:
    """Return whether a frame of the token hold cancel type is a health frame."""
    return len(frame) > _KIND_AT and frame[_RING_AT:_KIND_AT] == _NO_RING


def encode(frame: HealthFrame) -> bytes:
    """Serialise a health frame."""
    match frame:
        case Notice():
            fields = (*frame[1:6], min(frame.faults, 0xFFFF), _milliseconds(frame.hold_down), len(frame.members))
            return _pack(frame.sender, _NOTICE, fields, frame.members)
        case Report(sender, uptime, healthy):
            return _pack(sender, _REPORT, (_milliseconds(uptime), _milliseconds(healthy)))
        case Probe(sender, echo, size):
            return _pack(sender, _PROBE, (echo,)).ljust(size, b"\0")


def decode(frame: bytes) -> HealthFrame:
    """Parse a health frame. Raises ``MalformedFrame`` for an unknown kind or cause, a short frame or a bad node list."""
    kind = frame[_KIND_AT]
    if kind not in _FIELDS:
        raise MalformedFrame(Reason.TYPE)
    end = _KIND_AT + 1 + _FIELDS[kind].size
    if len(frame) < end:
        raise MalformedFrame(Reason.SHORT_FRAME)
    sender = TOKEN_HOLD_CANCEL.little.unpack_from(frame)[4]
    fields = _FIELDS[kind].unpack_from(frame, _KIND_AT + 1)
    if kind == _PROBE:
        return Probe(sender, fields[0], len(frame))
    if kind == _REPORT:
        return Report(sender, fields[0] / 1000, fields[1] / 1000)
    nodes = _nodes(frame, end, fields[-1])
    sequence, node, quarantined, cause, peer, faults, hold_down, _ = fields
    if cause not in tuple(Cause):
        raise MalformedFrame(Reason.TYPE)
    return Notice(sender, sequence, node, quarantined, Cause(cause), peer, faults, max(hold_down, 0) / 1000, nodes)


def _milliseconds(seconds: float) -> int:
    return int(min(seconds, LONGEST_TIME) * 1000)


def _pack(sender: int, kind: int, fields: tuple[int, ...], nodes: tuple[int, ...] = ()) -> bytes:
    head = TOKEN_HOLD_CANCEL.little.pack(MAGIC, VERSION, FrameType.TOKEN_HOLD_CANCEL, 0, sender, 0, 0, 0)
    return head + bytes((kind,)) + _FIELDS[kind].pack(*fields) + Struct(f"<{len(nodes)}I").pack(*nodes)


def _nodes(frame: bytes, offset: int, count: int) -> tuple[int, ...]:
    if count > MAXIMUM_NODES:
        raise MalformedFrame(Reason.LIST_TOO_LONG)
    if len(frame) < offset + 4 * count:
        raise MalformedFrame(Reason.SHORT_FRAME)
    nodes: tuple[int, ...] = Struct(f"<{count}I").unpack_from(frame, offset)
    if 0 in nodes:
        raise MalformedFrame(Reason.NODE_ID)
    return nodes
