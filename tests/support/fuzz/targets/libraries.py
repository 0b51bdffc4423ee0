"""Fuzzes the client libraries' decoders: responses, events, the handshake reply, and the libsam supervisor's commands.

Claims: only CorosyncError is raised, and the supervisor stores no more data than it was sent.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from itertools import product
from types import ModuleType
from typing import Any, Final, cast

import libcfg.api
import libcfg.messages
import libcmap.messages
import libcmap.session
import libcpg.messages
import libcpg.session
import libquorum.api
import libquorum.messages
import libvotequorum.api
import libvotequorum.messages
from coroipc.errors import CorosyncError
from coroipc.handshake import RESPONSE as CONNECTION_RESPONSE
from coroipc.handshake import connection_response, parse_response
from coroipc.layouts import DECLARATIONS, RESPONSE, decode, encode
from coroipc.map_values import ValueType
from corosyncd.engines.cfg.engine import CfgEngine
from corosyncd.engines.cmap.engine import CmapEngine
from corosyncd.engines.cpg.engine import CpgEngine
from corosyncd.engines.engine import Engine
from corosyncd.engines.quorum.engine import QuorumEngine
from corosyncd.engines.votequorum.engine import VoteQuorumEngine
from libcmap.messages import Map, Notification, Track
from libcpg.session import Session
from libsam.pipes import Command, Message, Reader
from tests.support.fuzz.lone_engine import LoneEngine
from tests.support.fuzz.target import LARGEST_INPUT, claim
from tests.support.fuzz.targets.requests import BODIES, as_request

Decoder = Callable[[bytes], Any]
TRACKERS: Final = 4
"""Number of trackers open on the cmap connection, so that its events are not discarded."""
CHANGE: Final = Notification(1, "resources.x.state", Track.MODIFY, ValueType.STRING, b"new\0", ValueType.UINT32, b"\1\0\0\0")
LIBRARIES: Final[dict[type[Engine], tuple[ModuleType, Callable[[], Decoder]]]] = {
    CmapEngine: (libcmap.messages, lambda: _cmap_session().event),
    CfgEngine: (libcfg.messages, lambda: libcfg.messages.decode_event),
    CpgEngine: (libcpg.messages, lambda: Session(assembly_limit=LARGEST_INPUT).event),
    QuorumEngine: (libquorum.messages, lambda: libquorum.messages.decode_event),
    VoteQuorumEngine: (libvotequorum.messages, lambda: libvotequorum.messages.decode_event),
}
"""For each engine, its library's message module and a factory for a new connection's event decoder."""


class LibrariesTarget:
    """Input: decoder index, then the message. Events are decoded twice."""

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        self._decoders: list[Decoder] = []
        self.seeds: list[bytes] = []
        for engine, (messages, connect) in LIBRARIES.items():
            responses, events = _sent(engine)
            changes = [encode(CHANGE)] if engine is CmapEngine else []
            self._add(lambda data, connect=connect: _events(connect(), data), events + changes)  # type: ignore[misc]
            for kind, declared in DECLARATIONS.items():
                if kind.__module__ == messages.__name__ and declared.header == RESPONSE:
                    self._add(lambda data, kind=kind: decode(kind, data), responses)  # type: ignore[misc]
        rings = tuple(f"/dev/shm/qb-1-2-3-abcdef/qb-{kind}-cmap".encode() for kind in ("request", "response", "event"))
        answers = [
            connection_response(0, 1 << 20, 7, cast(Any, rings)),
            connection_response(-11),
            connection_response(-(1 << 31)),
        ]
        self._add(
            lambda data: parse_response(data[: CONNECTION_RESPONSE.size].ljust(CONNECTION_RESPONSE.size, b"\0"), 1), answers
        )
        commands = [Message(Command.START), Message(Command.DATA_STORE, b"data"), Message(Command.WARN_SIGNAL, signal=15)]
        self._add(_supervise, [b"".join(command.encode() for command in commands), Message(Command.DATA_STORE).encode()])

    def _add(self, decoder: Decoder, messages: list[bytes]) -> None:
        self.seeds += [bytes((len(self._decoders),)) + message for message in messages]
        self._decoders.append(decoder)

    def run(self, data: bytes) -> None:
        """Decode one message."""
        if not data:
            return
        try:
            self._decoders[data[0] % len(self._decoders)](data[1:])
        except CorosyncError as error:
            self.dropped[type(error).__name__] += 1


def _sent(engine: type[Engine]) -> tuple[list[bytes], list[bytes]]:
    """Return the distinct responses and events that an engine sends for short sequences of requests of every shape."""
    responses: dict[bytes, None] = {}
    events: dict[bytes, None] = {}
    requests = range(engine.description.requests)
    for first, body in product(requests, BODIES):
        lone = LoneEngine(engine)
        for identifier in (first, *requests[: 1 + first % 3]):
            lone.host.serve(lone.client, as_request(identifier, body))
            lone.work()
        responses.update(dict.fromkeys(lone.responses))
        events.update(dict.fromkeys(lone.events))
    return list(responses), list(events)


def _events(read_event: Decoder, event: bytes) -> None:
    for _ in range(2):
        read_event(event)


def _cmap_session() -> libcmap.session.Session:
    session = libcmap.session.Session(Map.ICMAP)
    session._open.update(range(TRACKERS))
    return session


def _supervise(data: bytes) -> None:
    reader, half = Reader(), len(data) // 2
    for part in (data[:half], data[half:]):
        for message in reader.feed(part):
            claim(len(message.data or b"") <= len(data), "no more is stored than was sent")
