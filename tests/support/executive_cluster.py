"""An in-memory cluster of executives with scripted engines and a shared total order."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from math import inf
from typing import Any

from corosyncd.executive.actions import Action, Exit, KillEngine, SpawnEngine
from corosyncd.executive.engine_state import EngineState
from corosyncd.executive.executive import Executive
from corosyncd.executive.hooks import Hooks
from corosyncd.executive.sync import Phase
from corosyncd.icmap.config_map import ConfigMap
from corosyncd.link.frames import Frame
from corosyncd.link.messages import (
    AdmissionClosed,
    AdmissionOpened,
    Alive,
    ConfigurationChanged,
    Consumed,
    Credit,
    Deliver,
    Hello,
    KeysChanged,
    KeysConfirmed,
    KeysResult,
    Multicast,
    MulticastClass,
    QuorumChanged,
    QuorumConfirmed,
    Ready,
    RequestStatistics,
    Statistics,
    Stop,
    Stopped,
    SyncActivate,
    SyncActivated,
    SyncComplete,
    SyncProcess,
    SyncProcessDone,
    ToEngine,
    ToExecutive,
)
from corosyncd.totem.events import Configuration, ConfigurationKind, Group, Queue, RingId

PROGRESS_LIMIT = 3.65 + 4.38 + 1.0
"""The token timeout of these nodes, their consensus timeout, and the margin."""


class ScriptedRing:
    """A fake ring that queues an executive's messages for the cluster to deliver."""

    def __init__(self, node_id: int, order: deque[tuple[int, Group, bytes]]) -> None:
        self.node_id = node_id
        self.order = order
        self.token_delay = 0.0
        self.waiting: list[tuple[int, Group, bytes]] = []
        self.used_queue = {}
        """The queue to which each message was submitted."""
        self.in_sync = True
        self.gathers = 0
        self.left = False
        self._waits_in: dict[bytes, Queue] = {}
        self.hold_normal = False
        self.hold_sync = False
        self.delivered = 0
        self.proved = True
        """Whether the token has confirmed all delivered messages."""
        self.received_everywhere = True

    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue = Queue.NORMAL, tag: int = 0) -> None:
        for message in messages:
            self.used_queue[message] = queue
            if (queue is Queue.SYNC and not self.hold_sync) or not (self.in_sync or self.hold_normal):
                self.order.append((self.node_id, group, message))
            else:
                self.waiting.append((tag, group, message))
                self._waits_in[message] = queue

    def withdraw(self, tag: int) -> int:
        before = len(self.waiting)
        self.waiting = [entry for entry in self.waiting if entry[0] != tag]
        return before - len(self.waiting)

    def queued_bytes(self, tag: int, queue: Queue = Queue.NORMAL) -> int:
        bodies = [message for other, _group, message in self.waiting if other == tag]
        return sum(len(body) for body in bodies if (self._waits_in[body] is Queue.SYNC) == (queue is Queue.SYNC))

    def confirmed(self, place: int, *, everywhere: bool) -> bool:
        return self.proved and (self.received_everywhere or not everywhere)

    def synchronization_complete(self) -> None:
        self.in_sync = False
        waiting, self.waiting = self.waiting, []
        for _tag, group, message in waiting:
            self.order.append((self.node_id, group, message))

    def set_majority(self, votes, needed, now, fewest, quorate):
        self.majority = (votes, needed)

    def release(self, node, now):
        self.released = node

    def force_gather(self, now: float) -> None:
        self.gathers += 1

    def leave(self, now: float) -> None:
        self.left = True


class ScriptedEngine:
    """A fake engine that replies to every message immediately, except for the types in ``silent``."""

    def __init__(
        self,
        name: str,
        service_id: int,
        *,
        synchronised: bool = True,
        priority: int = 1,
        tracked: Sequence[str] = (),
        orders: Sequence[tuple[int, int]] = (),
    ) -> None:
        self.hello = Hello(
            service_id=service_id,
            load_name=f"corosync_{name}",
            title=f"the {name} engine",
            functions=4,
            requests=4,
            synchronised=synchronised,
            priority=priority,
            tracked=tuple(tracked),
            orders=tuple(orders),
        )
        self.name = name
        self.service_id = service_id
        self.heard: list[Any] = []
        """The messages received from the executive."""
        self.delivered: list[tuple[int, int, bytes]] = []
        self.silent: set[type] = set()
        """The message types that get no reply."""
        self.sync_data: list[bytes] = []
        self.slow_start = False
        self.alive = True
        self.hangs = False
        """If set, the engine replies to nothing until it is restarted."""

    def received(self, kind: type) -> list[Any]:
        """Return the received messages of one type."""
        return [message for message in self.heard if type(message) is kind]

    def message(self, function: int, text: bytes) -> bytes:
        body = text.ljust(16, b".")
        return ((self.service_id << 16) | function).to_bytes(8, "little") + (16 + len(body)).to_bytes(8, "little") + body


class ScriptedHooks:
    """An executive's hooks, which do nothing until a test replaces them."""

    def __init__(self) -> None:
        self.statistics = {}
        self.link_states = lambda _node_id: {}
        self.clear_statistics = {}
        self.cpu_time = lambda _engine: None
        self.links_reliable_until = lambda: inf
        self.read_configuration = lambda _now: ()

    def forwarding(self) -> Hooks:
        return Hooks(
            statistics=lambda: self.statistics,
            link_states=lambda node_id: self.link_states(node_id),
            clear_statistics=self.clear_statistics,
            cpu_time=lambda engine: self.cpu_time(engine),
            links_reliable_until=lambda: self.links_reliable_until(),
            read_configuration=lambda now: self.read_configuration(now),
            watchers=(),
        )


class ScriptedNode:
    """One executive with its engines."""

    def __init__(self, node_id: int, order: deque[tuple[int, Group, bytes]], engines: Sequence[ScriptedEngine]) -> None:
        self.ring = ScriptedRing(node_id, order)
        self.config_map = ConfigMap()
        self.engines = {engine.name: engine for engine in engines}
        records = [EngineState(engine.name) for engine in engines]
        self.hooks = ScriptedHooks()
        addresses = {1: "10.0.0.1", 2: "10.0.0.2"}
        self.executive = Executive(node_id, self.ring, self.config_map, records, addresses, self.hooks.forwarding(), 0.2, 3.65)
        self.actions: list[Action] = []
        self.now = 0.0

    def send(self, engine: ScriptedEngine, message: ToExecutive, ring_id: RingId | None = None) -> None:
        self.executive.receive(engine.name, Frame(ring_id or self.executive.ring_id, [message]), self.now)

    def settle(self) -> bool:
        """Perform the executive's actions and let the engines reply. Return whether anything happened."""
        busy = False
        for action in self.executive.actions():
            busy = True
            self.actions.append(action)
            if isinstance(action, SpawnEngine):
                engine = self.engines[action.name]
                engine.alive = True
                engine.hangs = False
                self.send(engine, engine.hello)
                if not engine.slow_start:
                    self.send(engine, Ready())
            elif isinstance(action, KillEngine):
                self.kill(self.engines[action.name])
        for record in self.executive.engines.values():
            messages, record.pending_messages = record.pending_messages, []
            for ring_id, message in messages:
                busy = True
                self.hear(self.engines[record.name], ring_id, message)
        return busy

    def kill(self, engine: ScriptedEngine, by_client: bool = False) -> None:
        engine.alive = False
        self.executive.engine_died(engine.name, "killed", self.now, by_client)

    def hear(self, engine: ScriptedEngine, ring_id: RingId, message: ToEngine) -> None:
        engine.heard.append(message)
        if isinstance(message, Deliver):
            engine.delivered += message.messages
        if engine.hangs or type(message) in engine.silent:
            return
        answer: ToExecutive | None = None
        match message:
            case Alive():
                answer = Alive()
            case ConfigurationChanged():
                answer = AdmissionClosed()
            case SyncComplete():
                answer = AdmissionOpened()
            case SyncProcess():
                if engine.sync_data:
                    self.send(engine, Multicast(MulticastClass.SYNC, engine.sync_data), ring_id)
                answer = SyncProcessDone()
            case SyncActivate():
                answer = SyncActivated()
            case KeysChanged(confirm) if confirm:
                answer = KeysConfirmed(confirm)
            case QuorumChanged(confirm=confirm) if confirm:
                answer = QuorumConfirmed(confirm)
            case Deliver(messages):
                answer = Consumed(sum(len(body) for _source, _function, body in messages))
            case RequestStatistics(token):
                answer = Statistics(token, {})
            case Stop():
                answer = Stopped()
        if answer is not None:
            self.send(engine, answer, ring_id)

    def exits(self) -> list[Exit]:
        return [action for action in self.actions if isinstance(action, Exit)]


class ScriptedCluster:
    """Nodes that share one total order of messages."""

    def __init__(self, nodes: int = 1, **extra: Any) -> None:
        self.order: deque[tuple[int, Group, bytes]] = deque()
        self.nodes = [
            ScriptedNode(
                number,
                self.order,
                [
                    ScriptedEngine("cmap", 0, tracked=[""]),
                    ScriptedEngine("cfg", 1, synchronised=False),
                    ScriptedEngine("cpg", 2),
                    ScriptedEngine("quorum", 3),
                    ScriptedEngine("votequorum", 5, priority=2, tracked=["quorum."]),
                ],
            )
            for number in range(1, nodes + 1)
        ]
        self.sequence = 1
        for node in self.nodes:
            node.executive.start(0.0)
        self.settle()

    def settle(self, messages: int = 10_000) -> None:
        """Run until the cluster is idle, delivering at most ``messages`` messages."""
        while True:
            busy = False
            for node in self.nodes:
                while node.settle():
                    busy = True
            if self.order and messages > 0:
                messages -= 1
                message = self.order.popleft()
                for node in self.nodes:
                    node.executive.deliver([message], node.now)
                busy = True
            if not busy:
                return

    def configure(self, transitional: Sequence[int] = ()) -> RingId:
        """Install a configuration that contains all nodes, on every node."""
        members = tuple(node.executive.node_id for node in self.nodes)
        self.sequence += 4
        ring_id = RingId(members[0], self.sequence)
        joined = tuple(member for member in members if member not in transitional)
        for node in self.nodes:
            node.ring.in_sync = True
            executive = node.executive
            executive.configuration(Configuration(ConfigurationKind.TRANSITIONAL, ring_id, tuple(transitional), (), ()), node.now)
            executive.configuration(Configuration(ConfigurationKind.REGULAR, ring_id, members, joined, ()), node.now)
        return ring_id


def idle_node() -> tuple[ScriptedCluster, ScriptedNode]:
    """Return a single-node cluster that has completed synchronisation, and its node."""
    cluster = ScriptedCluster()
    cluster.configure()
    cluster.settle()
    return cluster, cluster.nodes[0]


def at_the_end_of_a_round() -> tuple[ScriptedCluster, ScriptedNode, RingId]:
    """Return a cluster in which all sync barriers have been delivered, but votequorum has not yet activated."""
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.engines["votequorum"].silent = {SyncActivate}
    ring_id = cluster.configure()
    cluster.settle()
    assert node.executive.sync.phase is Phase.ACTIVATING
    return cluster, node, ring_id


def let_time_pass(node: ScriptedNode, seconds: float) -> None:
    """Advance the clock, firing the executive's timers as they fall due."""
    end = node.now + seconds
    while (due := node.executive.next_timer()) <= end:
        node.now = due
        node.executive.handle_timer(due)
    node.now = end


def words(engine: ScriptedEngine) -> list[type]:
    """Return the types of the messages that an engine received, omitting key changes, deliveries and credit."""
    return [type(message) for message in engine.heard if type(message) not in (KeysChanged, Deliver, Credit, KeysResult)]
