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
from corosyncd.totem.messages.packing import ROUND_TAG

DEATH_LIMIT: Final = 3
"""Number of deaths within ``DEATH_WINDOW`` after which an engine is disabled or the node stops.

Crashes caused by a client that is then banned do not count.
"""
SYNC_TAG: Final = ROUND_TAG
"""Tag base for sync messages, to which the service id is added. Ordinary messages are tagged with the service id alone."""
BARRIER_TAG: Final = SYNC_TAG + 64
_deliver: Final = maker(Deliver)


class Phase(Enum):
    """The life cycle of an engine's process."""

    ABSENT = auto()
    """Not yet started, or dead and not yet restarted."""
    STARTING = auto()
    """The process has been requested but has not sent a message yet."""
    GREETED = auto()
    """The engine has sent HELLO but not READY. It already receives key changes."""
    RUNNING = auto()
    STOPPING = auto()
    STOPPED = auto()
    """The engine has disconnected its clients and submitted its last messages."""
    DISABLED = auto()
    """The engine kept failing, and the node continues without it."""


@dataclass(slots=True, eq=False)
class EngineState:
    """The state of one engine. The counters ``rx`` and ``tx`` are indexed by ring message function."""

    name: str
    crash_policy: str = "restart"
    """What to do when the engine dies: "restart" restarts it, and "leave" stops the node.

    "auto" restarts it too, but disables it if it has lost messages that no synchronisation will make up for.
    """
    phase: Phase = Phase.ABSENT
    service_id: int = -1
    load_name: str = ""
    title: str = ""
    """The engine's name in the log. Equal to ``name`` until the engine has sent HELLO."""
    functions: int = 0
    requests: int = 0
    synchronised: bool = False
    priority: int = 1
    tracked: tuple[str, ...] = ()
    control_messages: dict[int, int] = field(default_factory=dict)
    pending_messages: list[tuple[RingId, ToEngine]] = field(default_factory=list)
    """Messages for the engine link, each with the ring id at the time it was queued. The driver takes them after each step."""
    ring_id: RingId = NO_RING
    credit_granted: int = 0
    credit_taken: int = 0
    outstanding: deque[tuple[list[RingMessage], int]] = field(default_factory=deque)
    """Unconfirmed batches with their sizes in bytes. They are redelivered after a restart."""
    outstanding_bytes: int = 0
    admission_ring: RingId = NO_RING
    """The ring for which the engine has stopped admitting requests."""
    waiting_since: float | None = None
    """When the oldest unconfirmed work was sent to the engine, or None if everything is confirmed."""
    ping_sent_at: float | None = None
    """When the unanswered ALIVE was sent, or None if there is none."""
    ping_due: float = 0.0
    """When the engine is next pinged, even if it is idle."""
    ready_by: float | None = None
    """The deadline for a new process to become ready, or None once it is ready."""
    cpu_time: float | None = None
    """CPU seconds used at the last check, if the engine was runnable but had not replied."""
    deaths: deque[float] = field(default_factory=lambda: deque(maxlen=DEATH_LIMIT))
    deaths_in_all: int = 0
    saved_state: bytes | None = None
    rx: list[int] = field(default_factory=list)
    tx: list[int] = field(default_factory=list)
    published: dict[str, Value] = field(default_factory=dict)
    """The ``rx`` and ``tx`` keys as last published in the map."""
    sync_data_sent: bool = False
    """Whether the engine has sent sync data in the current round. If so, its death requires another round."""

    def __post_init__(self) -> None:
        self.title = self.name

    @property
    def running(self) -> bool:
        """Whether the engine receives deliveries, key changes and sync steps."""
        return self.phase is Phase.RUNNING or self.phase is Phase.STOPPING

    @property
    def listening(self) -> bool:
        """Whether the engine receives key changes."""
        return self.phase is Phase.GREETED or self.running

    @property
    def admits_clients(self) -> bool:
        """Whether a round waits for the engine to stop admitting requests: true if it serves clients or has a sync step."""
        return bool(self.requests) or self.synchronised

    def describe(self, hello: Hello) -> None:
        """Store the description from an engine's HELLO. Raises ValueError if a number is out of range."""
        if not 0 <= hello.service_id <= 63 or not 0 <= hello.functions <= 64:
            raise ValueError(f"expected service id 0 to 63 and 0 to 64 functions, got {hello.service_id} and {hello.functions}")
        self.service_id = hello.service_id
        self.functions = hello.functions
        self.load_name = hello.load_name
        self.title = hello.title
        self.requests = hello.requests
        self.synchronised = hello.synchronised
        self.priority = hello.priority
        self.tracked = hello.tracked
        self.control_messages = dict(hello.orders)
        if len(self.rx) != hello.functions:
            self.rx = [0] * hello.functions
            self.tx = [0] * hello.functions

    def tracks(self, key: str) -> bool:
        """Return whether the engine tracks this key."""
        return key.startswith(self.tracked)

    def send(self, message: ToEngine) -> None:
        """Queue a message for the engine link."""
        self.pending_messages.append((self.ring_id, message))

    def deliver(self, batch: list[RingMessage], now: float) -> None:
        """Queue a batch of ring messages until ``Consumed`` confirms it. An absent engine gets it after its restart."""
        if self.phase is Phase.DISABLED:
            return
        size = sum(len(body) for _source, _function, body in batch)
        self.outstanding.append((batch, size))
        self.outstanding_bytes += size
        self.expect_reply(now)
        if self.running:
            self.send(_deliver((batch,)))

    def expect_reply(self, now: float) -> None:
        """Start the reply timeout, unless it is already running."""
        if self.waiting_since is None:
            self.waiting_since = now

    def made_progress(self, now: float) -> None:
        """Record a reply. The timeout restarts if deliveries are still unconfirmed."""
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
        """Record that the engine has processed the oldest ``size`` bytes of deliveries."""
        self.waiting_since = now if self.outstanding_bytes > size else None
        self.outstanding_bytes = max(0, self.outstanding_bytes - size)
        while self.outstanding and size >= self.outstanding[0][1]:
            size -= self.outstanding.popleft()[1]
        if size and self.outstanding:
            batch, total = self.outstanding[0]
            self.outstanding[0] = (batch, total - size)

    def reset_link(self) -> list[RingMessage]:
        """Discard everything in flight to a dead process, and return the messages to redeliver after the restart.

        The first unconfirmed batch is dropped, because it may contain the message that crashed the engine.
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
