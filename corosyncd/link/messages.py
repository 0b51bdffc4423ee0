"""The messages between the executive and an engine. ``corosyncd.link.codec`` says how they travel.

One FIFO each way. Every frame bears a ring id: "this ring" below is the one of the message's frame. To an engine, most messages
are calls of ``corosyncd.engines.engine.Engine``; to the executive, calls of ``Host`` there. Messages without arguments are no
tuples: empty tuples would all be equal.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import Annotated, Any, Final, NamedTuple

from corosyncd.icmap.changes import KeyChange, KeyOperation
from corosyncd.icmap.values import Value

RingMessage = tuple[int, int, bytes]
"""The node that sent it, its function, and the message with its header."""
FUNCTION_MASK: Final = 0xFF
TRANSITIONAL: Final = 0x100
INTERRUPTED: Final = 0x200
"""Marks in the function of a safe message that some members may lack; see ``corosyncd.totem.events.Group``."""
RUN: Final = 0x400
"""Marks a function or a MulticastClass whose message is a run of several (``corosyncd.totem.runs``)."""
Size = Annotated[int, "bytes, not negative"]
SNAPSHOT_GOES_ON = -1
"""``KeysChanged.confirm`` before the last part of a snapshot."""


class MulticastClass(IntEnum):
    """When a ring message may leave.

    NORMAL waits until the synchronisation round is complete. SYNC is accepted only between this engine's ``sync_process`` and its
    barrier, with the round's ring id, and is dropped otherwise. CURRENT takes whichever queue is in use now. SAFE is like
    NORMAL, and delivered only once every node has it; see ``Engine.deliver_transitional``.
    """

    NORMAL = 0
    SYNC = 1
    CURRENT = 2
    SAFE = 3


class Unconfirmed(IntEnum):
    """How to handle an order that is still unconfirmed when the ring changes."""

    DROPPED = 0
    """The next synchronisation says the same."""
    REPEATED = 1
    """Its sender sends it again."""
    REPEATED_TO_MEMBER = 2
    """As REPEATED, unless the node that the first field names has left: it has obeyed, and may be back already."""


class _Bare:
    """A message without arguments."""

    __slots__ = ()

    def __iter__(self) -> Iterator[Any]:
        return iter(())

    def __eq__(self, other: object) -> bool:
        return type(self) is type(other)

    def __hash__(self) -> int:
        return hash(type(self))

    def __repr__(self) -> str:
        return f"{type(self).__name__}()"


# Both ways.


class Alive(_Bare):
    """To an engine: somebody waits for a message of yours. The answer is the same, whatever the engine itself waits for."""


class RequestStatistics(NamedTuple):
    """``Statistics`` with the token is the answer: from an engine its own counters, from the executive the whole stats map."""

    token: int


class Statistics(NamedTuple):
    """Counters by their keys in the stats map."""

    token: int
    values: dict[str, Value]


class ClearStatistics(NamedTuple):
    """Reset counters; ``what`` as in ``Host.clear_statistics``."""

    what: str


class ConnectionChanged(NamedTuple):
    """A client has connected to some engine, or is gone; its keys in the stats map. The executive passes it on to cmap."""

    added: bool
    values: dict[str, Value]


# To an engine.


class Deliver(NamedTuple):
    """Ring messages in total order; ``Consumed`` is the answer."""

    messages: list[RingMessage]


class ConfigurationChanged(NamedTuple):
    """This ring is installed, and admission of requests closes; ``AdmissionClosed`` is the answer."""

    transitional: tuple[int, ...]
    members: tuple[int, ...]


class TransitionalConfiguration(NamedTuple):
    """The nodes that have the messages marked TRANSITIONAL from here on."""

    members: tuple[int, ...]


class SyncProcess(_Bare):
    """Send this engine's sync data; ``SyncProcessDone`` is the answer."""


class SyncActivate(_Bare):
    """All barriers of this engine's step were delivered; ``SyncActivated`` is the answer."""


class SyncAbort(_Bare):
    """The round is void."""


class SyncComplete(_Bare):
    """All engines have activated: admission opens, and clients may connect; ``AdmissionOpened`` is the answer."""


class Credit(NamedTuple):
    """Room for so many more bytes of NORMAL messages."""

    size: Size


class KeysChanged(NamedTuple):
    """Changes of tracked keys; ``KeysConfirmed`` is the answer where ``confirm`` is not 0.

    Before ``Ready`` they are the snapshot of all tracked keys, in parts: see SNAPSHOT_GOES_ON.
    """

    confirm: int
    changes: list[KeyChange]


class KeysResult(NamedTuple):
    """Answer to ``ChangeKeys``: a status for each operation."""

    token: int
    statuses: tuple[int, ...]


class QuorumChanged(NamedTuple):
    """The quorum decision for this ring; ``QuorumConfirmed`` is the answer where ``confirm`` is set."""

    quorate: bool
    members: tuple[int, ...]
    confirm: int


class Pong(_Bare):
    """Answer to ``Ping``."""


class QuorateConfirmed(_Bare):
    """To votequorum: every engine of this node has its decision."""


class Reloaded(NamedTuple):
    """Answer to ``Reload``."""

    token: int
    status: int


class ReloadRequested(_Bare):
    """To cfg: this node's operator wants every node to read its configuration again."""


class Refuse(NamedTuple):
    """A client has ended another engine through its memory.

    Clients of these users, and those that one of these groups alone lets in, lose their connections and get no new ones.
    """

    users: tuple[int, ...]
    groups: tuple[int, ...]


class Stop(_Bare):
    """Close the clients and hand over the final ring messages; ``Stopped`` is the answer. The process ends with its link."""


# To the executive.


class Hello(NamedTuple):
    """What the executive must know of an engine, and all key prefixes that it tracks. A snapshot of these keys is the answer."""

    service_id: int
    load_name: str
    title: str
    functions: int
    requests: int
    synchronised: bool
    priority: int
    tracked: tuple[str, ...]
    orders: tuple[tuple[int, int], ...]


class Ready(_Bare):
    """The engine has started."""


class Ping(_Bare):
    """Asks for a sign of life; see ``corosyncd.engines.liveness``."""


class Refused(NamedTuple):
    """The engine refuses the configuration, which ends the node's start."""

    reason: str


class Multicast(NamedTuple):
    """Ring messages, headers included; ``kind`` is a MulticastClass."""

    kind: int
    bodies: list[bytes]


class Consumed(NamedTuple):
    """The engine has worked off so many bytes of ``Deliver``."""

    size: Size


class AdmissionClosed(_Bare):
    """No request is admitted before the synchronisation of this ring is complete."""


class AdmissionOpened(_Bare):
    """Clients are served again."""


class SyncProcessDone(_Bare):
    """All sync data of this ring is handed over."""


class SyncActivated(_Bare):
    """The engine has applied the round of this ring."""


class ChangeKeys(NamedTuple):
    """Change the map; ``KeysResult`` is the answer where there is a token."""

    token: int | None
    operations: list[KeyOperation]


class KeysConfirmed(NamedTuple):
    """The changes of that number were applied."""

    confirm: int


class SetQuorate(NamedTuple):
    """votequorum's decision for this ring."""

    quorate: bool
    members: tuple[int, ...]


class SetMajority(NamedTuple):
    """votequorum's (node, votes) pairs, and more than half of the expected votes; 0 without quorum."""

    votes: tuple[tuple[int, int], ...]
    needed: int


class QuorumConfirmed(NamedTuple):
    """This engine's clients know the decision for this ring."""

    confirm: int


class SaveState(NamedTuple):
    """What the engine starts with when its process has died."""

    state: bytes


class Reload(NamedTuple):
    """Read the configuration file again; ``Reloaded`` is the answer."""

    token: int


class ReopenLogs(_Bare):
    """Close and open the log files."""


class RequestShutdown(NamedTuple):
    """Stop this node in order."""

    reason: str


class Fatal(NamedTuple):
    """End this node at once."""

    status: int
    reason: str


class Stopped(_Bare):
    """Answer to ``Stop``."""


ToEngine = (
    Deliver
    | ConfigurationChanged
    | SyncProcess
    | SyncActivate
    | SyncAbort
    | SyncComplete
    | Credit
    | KeysChanged
    | KeysResult
    | QuorumChanged
    | QuorateConfirmed
    | RequestStatistics
    | Statistics
    | Reloaded
    | Stop
    | ClearStatistics
    | ConnectionChanged
    | Alive
    | ReloadRequested
    | Refuse
    | Pong
    | TransitionalConfiguration
)
ToExecutive = (
    Hello
    | Ready
    | Multicast
    | AdmissionClosed
    | SyncProcessDone
    | SyncActivated
    | Consumed
    | ChangeKeys
    | KeysConfirmed
    | SetQuorate
    | QuorumConfirmed
    | SaveState
    | RequestStatistics
    | Statistics
    | ClearStatistics
    | Reload
    | ReopenLogs
    | RequestShutdown
    | Fatal
    | Refused
    | Stopped
    | AdmissionOpened
    | ConnectionChanged
    | Alive
    | Ping
    | SetMajority
)
"""The place of a message, counted from 1, is its number in a frame."""
