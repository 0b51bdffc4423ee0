"""The executive's state of one engine: its description, the phase of its process, and unconfirmed messages."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

from corosyncd.icmap.values import Value
from corosyncd.link.messages import Deliver, Hello, RingMessage, ToEngine
from corosyncd.named_tuples import maker
from corosyncd.totem.events import NO_RING, RingId
from corosyncd.totem.packing import ROUND_TAG

DEATH_LIMIT: Final = 3
"""Deaths of one engine within ``DEATH_WINDOW`` (supervision) that disable it or stop the node; refused clients do not count."""
SYNC_TAG: Final = ROUND_TAG
"""Tags of queued messages: a service id for ordinary ones, this plus the service id for those of a round."""
BARRIER_TAG: Final = SYNC_TAG + 64
_deliver: Final = maker(Deliver)


class Phase(Enum):
    """The life of an engine's process."""

    ABSENT = auto()
    """Not started yet, or dead and not started again."""
    STARTING = auto()
    """Its process was requested; no message has come from it yet."""
    GREETED = auto()
    """It has sent HELLO but not READY; key changes go to it already."""
    RUNNING = auto()
    STOPPING = auto()
    STOPPED = auto()
    """It has closed its clients and handed over its last messages."""
    DISABLED = auto()
    """It kept failing, and the node continues without it."""


@dataclass(slots=True, eq=False)
class EngineState:
    """One engine. The counters ``rx`` and ``tx`` are by ring message function."""

    name: str
    crash_policy: str = "restart"
    """"restart" starts the engine again, "leave" stops the node."""
    phase: Phase = Phase.ABSENT
    service_id: int = -1
    load_name: str = ""
    title: str = ""
    """What the log calls it, which is its name until it has said HELLO."""
    functions: int = 0
    requests: int = 0
    synchronised: bool = False
    priority: int = 1
    tracked: tuple[str, ...] = ()
    orders: dict[int, int] = field(default_factory=dict)
    pending_messages: list[tuple[RingId, ToEngine]] = field(default_factory=list)
    """For the link, in order, each with the ring id as this node saw it then; the driver takes them after each step."""
    ring_id: RingId = NO_RING
    credit_granted: int = 0
    credit_taken: int = 0
    outstanding: deque[tuple[list[RingMessage], int]] = field(default_factory=deque)
    """Unconfirmed batches, each with its bytes. The restarted engine gets them again."""
    outstanding_bytes: int = 0
    admission_ring: RingId = NO_RING
    """The ring for which it admits no requests."""
    waiting_since: float | None = None
    """When its oldest unconfirmed work was sent; None when nothing is unconfirmed."""
    ping_sent_at: float | None = None
    """When ALIVE was sent; None when it has answered."""
    ping_due: float = 0.0
    """When it is pinged even if it is idle."""
    ready_by: float | None = None
    """The time by which its new process must be ready; None when it is."""
    cpu_time: float | None = None
    """CPU seconds used at the last check, if the engine was runnable but had not replied."""
    deaths: deque[float] = field(default_factory=lambda: deque(maxlen=DEATH_LIMIT))
    deaths_in_all: int = 0
    saved_state: bytes | None = None
    rx: list[int] = field(default_factory=list)
    tx: list[int] = field(default_factory=list)
    published: dict[str, Value] = field(default_factory=dict)
    """The keys of these counters as the map shows them."""
    sync_data_sent: bool = False
    """Whether it sent sync data in the open round: if it dies now, another round is needed."""

    def __post_init__(self) -> None:
        self.title = self.name

    @property
    def running(self) -> bool:
        """Whether it takes part: deliveries, key changes and sync steps go to it."""
        return self.phase is Phase.RUNNING or self.phase is Phase.STOPPING

    @property
    def listening(self) -> bool:
        """Whether key changes go to it."""
        return self.phase is Phase.GREETED or self.running

    @property
    def admits_clients(self) -> bool:
        """Whether a round waits for it to stop admitting requests: it serves programs, or has a sync step of its own."""
        return bool(self.requests) or self.synchronised

    def describe(self, hello: Hello) -> None:
        """Take over what an engine says of itself. Raises ValueError for impossible numbers."""
        if not 0 <= hello.service_id <= 63 or not 0 <= hello.functions <= 64:
            raise ValueError(f"service id {hello.service_id} (0 to 63) or {hello.functions} functions (0 to 64)")
        self.service_id = hello.service_id
        self.functions = hello.functions
        self.load_name = hello.load_name
        self.title = hello.title
        self.requests = hello.requests
        self.synchronised = hello.synchronised
        self.priority = hello.priority
        self.tracked = hello.tracked
        self.orders = dict(hello.orders)
        if len(self.rx) != hello.functions:
            self.rx = [0] * hello.functions
            self.tx = [0] * hello.functions

    def tracks(self, key: str) -> bool:
        """Whether it tracks that key."""
        return key.startswith(self.tracked)

    def send(self, message: ToEngine) -> None:
        """Queue one message for its link."""
        self.pending_messages.append((self.ring_id, message))

    def deliver(self, batch: list[RingMessage], now: float) -> None:
        """Queue deliveries on the engine's link, to be confirmed by ``Consumed``; an absent engine gets them when it is back."""
        if self.phase is Phase.DISABLED:
            return
        size = sum(len(body) for _source, _function, body in batch)
        self.outstanding.append((batch, size))
        self.outstanding_bytes += size
        self.expect_reply(now)
        if self.running:
            self.send(_deliver((batch,)))

    def expect_reply(self, now: float) -> None:
        """An answer is expected from it, soon."""
        if self.waiting_since is None:
            self.waiting_since = now

    def made_progress(self, now: float) -> None:
        """It has answered; deliveries may still be unconfirmed."""
        self.waiting_since = now if self.outstanding_bytes else None

    def extend_deadlines(self, seconds: float, now: float) -> None:
        """Extend the engine's reply deadlines by ``seconds``."""
        if self.waiting_since is not None:
            self.waiting_since = min(now, self.waiting_since + seconds)
        if self.ping_sent_at is not None:
            self.ping_sent_at = min(now, self.ping_sent_at + seconds)
        if self.ready_by is not None:
            self.ready_by += seconds

    def consumed(self, size: int, now: float) -> None:
        """The engine has worked off that many bytes of deliveries, in order."""
        self.waiting_since = now if self.outstanding_bytes > size else None
        self.outstanding_bytes = max(0, self.outstanding_bytes - size)
        while self.outstanding and size >= self.outstanding[0][1]:
            size -= self.outstanding.popleft()[1]
        if size and self.outstanding:
            batch, total = self.outstanding[0]
            self.outstanding[0] = (batch, total - size)

    def reset_link(self) -> list[RingMessage]:
        """Forget what was under way to a dead process; return the deliveries that the restarted engine gets again.

        The first unconfirmed batch may hold the message that killed it, so it is dropped.
        """
        self.pending_messages.clear()
        batches = list(self.outstanding)[1:]
        self.outstanding.clear()
        self.outstanding_bytes = 0
        self.credit_granted = 0
        self.credit_taken = 0
        self.admission_ring = NO_RING
        self.waiting_since = self.ping_sent_at = self.cpu_time = None
        return [message for batch, _size in batches for message in batch]
