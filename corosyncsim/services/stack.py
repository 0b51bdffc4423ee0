"""The layers above the ring in one incarnation of a node: the executive and its engines.

They exchange real link frames. An engine's death is reported only after all of its frames have been read.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from math import inf
from typing import Final, Protocol

from corosyncd.engines.cfg.engine import CfgEngine
from corosyncd.engines.cmap.engine import CmapEngine
from corosyncd.engines.cpg.engine import CpgEngine
from corosyncd.engines.engine import Engine
from corosyncd.engines.quorum.engine import QuorumEngine
from corosyncd.engines.votequorum.engine import VoteQuorumEngine
from corosyncd.executive.actions import (
    Exit,
    KillEngine,
    Ready,
    ReopenLogs,
    SettingsChanged,
    SpawnEngine,
    StartRing,
)
from corosyncd.executive.driver import dispatch
from corosyncd.executive.engine_state import EngineState
from corosyncd.executive.executive import Executive
from corosyncd.executive.hooks import Hooks
from corosyncd.executive.key_change import CryptoKeyChange
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.config_map import ConfigMap
from corosyncd.icmap.rules import VOTEQUORUM_READ_ONLY_KEYS
from corosyncd.icmap.values import Value
from corosyncd.knet.crypto import Encryption
from corosyncd.link.codec import TO_ENGINE, TO_EXECUTIVE
from corosyncd.link.frame_writer import FrameWriter
from corosyncd.link.frames import decode
from corosyncd.link.messages import KeysChanged, QuorumChanged, Stop, ToEngine
from corosyncd.log.event import LogEvent
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import NO_RING, Configuration, ConfigurationKind, Group, Queue, RingId
from corosyncd.totem.messages.packing import GROUP_HEADERS
from corosyncd.totem.ring import Ring
from corosyncsim.kernel import Kernel
from corosyncsim.model.knet import salts
from corosyncsim.model.node import Power, SimulatedNode
from corosyncsim.model.ring_user import RingCore
from corosyncsim.plan.options import Options
from corosyncsim.record.journal import (
    Death,
    Decided,
    Departed,
    EngineTimedOut,
    Journal,
    KeyChanged,
    NodeEvent,
    Reloaded,
    Synchronised,
)
from corosyncsim.record.mechanisms import Mechanism
from corosyncsim.record.process import Process
from corosyncsim.record.trace import Trace
from corosyncsim.services.connections import Peer
from corosyncsim.services.engine_process import EngineProcess
from corosyncsim.services.round_watch import RoundWatch

ENGINES: Final[tuple[type[Engine], ...]] = (CmapEngine, CfgEngine, CpgEngine, VoteQuorumEngine, QuorumEngine)
"""The engines, in load order."""
PROGRAM_KEYS: Final = "sim."
"""The prefix of the keys that simulated clients set."""
SETTINGS_PREFIX: Final = "nodelist.sim."
"""The prefix of the configuration keys that vary between reloads. It is in a section whose keys a reload may delete."""


class _Link:
    """The executive's end of one engine's link."""

    __slots__ = ("process", "writer")

    def __init__(self, process: EngineProcess) -> None:
        self.process = process
        self.writer = FrameWriter(TO_ENGINE)


def _unfinished(core: RingCore) -> list[bytes]:
    """Return the engine messages that the ring has partly sent, at most one per queue, without their group header."""
    queues = core._state.packer._queues if isinstance(core, Ring) else ()
    return [queue.partial[len(GROUP_HEADERS[Group.ENGINES]) :] for queue in queues if queue.fragment]


class Port:
    """The executive's interface to the ring, instrumented to record submissions."""

    __slots__ = ("_core", "_stack")

    def __init__(self, stack: Stack, core: RingCore) -> None:
        self._stack = stack
        self._core = core

    @property
    def token_delay(self) -> float:
        return self._core.token_delay

    @token_delay.setter
    def token_delay(self, seconds: float) -> None:
        self._core.token_delay = seconds

    @property
    def delivered(self) -> int:
        return self._core.delivered

    def confirmed(self, place: int, *, everywhere: bool) -> bool:
        return self._core.confirmed(place, everywhere=everywhere)

    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue = Queue.NORMAL, tag: int = 0) -> None:
        stack = self._stack
        stack.services.rounds.sent(stack.node.node_id, stack.executive.ring_id, queue, messages)
        if queue is Queue.SAFE:
            stack.services.mechanisms.add(Mechanism.SAFE_DELIVERY)
        self._core.submit(group, messages, queue, tag)

    def withdraw(self, tag: int) -> int:
        return self._core.withdraw(tag)

    def queued_bytes(self, tag: int, queue: Queue = Queue.NORMAL) -> int:
        return self._core.queued_bytes(tag, queue)

    def synchronization_complete(self) -> None:
        self._core.synchronization_complete()

    def set_majority(self, votes: Mapping[int, int], needed: int, now: float, fewest: int = 0, quorate: bool = False) -> None:
        self._core.set_majority(votes, needed, now, fewest, quorate)

    def release(self, node: int, now: float) -> None:
        self._core.release(node, now)

    def force_gather(self, now: float) -> None:
        self._core.force_gather(now)

    def leave(self, now: float) -> None:
        self._core.leave(now)


class StackOwner(Protocol):
    """The part of ``corosyncsim.services.services.Services`` that a stack uses. The members are documented there."""

    kernel: Kernel
    trace: Trace
    parameters: TotemConfig
    options: Options
    journal: Journal
    mechanisms: set[Mechanism]
    rounds: RoundWatch
    addresses: Mapping[int, str]
    engine: Callable[[int, type[Engine]], type[Engine]]

    def keys(self, node_id: int) -> list[tuple[str, Value]]: ...
    def key_file(self) -> Encryption | None: ...
    def delay(self) -> float: ...
    def start_delay(self) -> float: ...
    def happened(self, process: Process, event: NodeEvent) -> None: ...
    def exits(self, stack: Stack, status: int, reason: str) -> None: ...
    def ended(self, stack: Stack, *, machine: bool) -> None: ...


class Stack:
    """The executive and engines of one incarnation of a node. Implements ``corosyncsim.model.ring_user.RingUser``."""

    def __init__(self, services: StackOwner, node: SimulatedNode, core: RingCore) -> None:
        self.node = node
        self.process: Process = node.process
        self.backlogs: dict[str, deque[Peer]] = {engine.description.name: deque() for engine in ENGINES}
        self.links: dict[str, _Link] = {}
        self.alive = True
        self.services = services
        self.core = core
        self._most_seen = 0
        self._heard: deque[tuple[EngineProcess, bytes | None]] = deque()
        """Unread frames from the engines, in order. None marks an engine's exit."""
        self._serials = 0
        parameters = services.parameters
        config_map = ConfigMap(VOTEQUORUM_READ_ONLY_KEYS)
        for name, value in services.keys(node.node_id):
            config_map.set(name, value, client=False)
        for name, value in runtime_keys.triggers():
            config_map.set(name, value, client=False)
        self._synchronised = NO_RING
        self._open: list[bytes] = []
        """The messages that were partly sent at the end of the last step.

        They are saved because a single step can both change the ring and send their remaining fragments.
        """
        self.executive = Executive(
            node.node_id,
            Port(self, core),
            config_map,
            [EngineState(engine.description.name) for engine in ENGINES],
            services.addresses,
            Hooks(
                statistics=dict,
                link_states=lambda _node_id: {},
                clear_statistics={},
                cpu_time=lambda _engine: None,
                links_reliable_until=lambda: inf,
                read_configuration=lambda now: self.read_files(now),
                watchers=[("cfg", self._watch_cfg)],
            ),
            parameters.token_retransmit / 4,
            parameters.token,
        )
        self.key_file = services.key_file()
        """The key that this node read last."""
        self.key_change: CryptoKeyChange | None = None
        if self.key_file is not None and node.links is not None and isinstance(core, Ring):
            random = salts(0, f"{node.process} after a rotation")
            self.key_change = CryptoKeyChange(node.now, random, core, node.links.knet, self.key_file, self.executive.state.logger)

    def _watch_cfg(self, source: int, function: int, message: bytes) -> None:
        if self.key_change is not None:
            self.key_change.delivered(source, function, message)

    # Called by the driver: see RingUser.

    def start(self, now: float) -> None:
        """Spawn the engines. The ring starts when all of them are ready."""
        self.executive.start(now)

    @property
    def synchronising(self) -> bool:
        return self.executive.synchronising

    @property
    def sends_first(self) -> bool:
        return self.executive.sends_first

    @property
    def watches_ring(self) -> bool:
        return self.executive.watches_ring

    def deliver(self, messages: Sequence[tuple[int, Group, bytes]], now: float) -> None:
        """Record deliveries for property 16, and pass them to the executive."""
        executive = self.executive
        in_process = executive.sync.in_process and executive.sync.ring_id != NO_RING
        self.services.rounds.delivered(
            self.services.kernel.now, self.node.node_id, executive.ring_id, messages, in_process=in_process
        )
        executive.deliver(messages, now)

    def configuration(self, configuration: Configuration, now: float) -> None:
        """Pass a configuration to the executive. A transitional one is also recorded as the node's departure from its ring."""
        if configuration.kind is ConfigurationKind.TRANSITIONAL:
            self.services.rounds.departed(self.node.node_id, self._open)
            self.services.happened(self.process, Departed(self.services.kernel.now, self.executive.ring_id))
        self.executive.configuration(configuration, now)

    def ring_advanced(self, now: float) -> None:
        """Notify the executive, and record a completed synchronisation."""
        executive = self.executive
        self._open = _unfinished(self.core)
        executive.ring_advanced(now)
        if not executive.sync.in_process and self._synchronised != executive.ring_id:
            self._synchronised = executive.ring_id
            self.services.happened(self.process, Synchronised(self.services.kernel.now, executive.ring_id))

    def run_actions(self) -> None:
        """Perform the executive's pending actions, and send its messages to the engines."""
        dispatch(self.executive, self._carry_out, self._send)

    def next_timer(self) -> float:
        """Return when the executive's next timer is due."""
        return self.executive.next_timer()

    def handle_timer(self, now: float) -> None:
        """Run the executive's due timers."""
        self.executive.handle_timer(now)

    def has_work(self) -> bool:
        """Return whether any input from an engine is unread."""
        return bool(self._heard)

    def work(self, now: float) -> None:
        """Process one frame from an engine, or an engine's exit."""
        process, chunk = self._heard.popleft()
        if chunk is None:
            del self.links[process.name]
            self.executive.engine_died(process.name, "killed", now)
            return
        self.executive.receive(process.name, decode(chunk, TO_EXECUTIVE), now)

    def end(self, *, machine: bool) -> None:
        """Stop the engines and disconnect their clients after the daemon has exited."""
        self.alive = False
        for link in self.links.values():
            link.process.alive = False
            link.process.connections.die("the daemon has ended")
        for backlog in self.backlogs.values():
            for peer in backlog:
                peer.refused()
            backlog.clear()
        self.services.ended(self, machine=machine)

    def leave(self, now: float) -> None:
        """Shut down cleanly: stop the engines, send their final messages, then leave the ring."""
        self.executive.shutdown("SIGTERM", now)

    # Called by engine processes: see engine_process.Executive.

    def hear(self, process: EngineProcess, chunk: bytes | None) -> None:
        """Queue a frame from an engine, and wake the executive after a scheduling delay."""
        if self.alive:
            self._heard.append((process, chunk))
            self.services.kernel.after(self.services.delay(), self._wake)

    def clock(self) -> float:
        """Return the time on the node's clock."""
        return self.node.now()

    def clock_ahead(self) -> float:
        """Return how far the node's clock is ahead of simulated time."""
        return self.node.clock_ahead

    def replied(self, engine: str, silence: float) -> None:
        """Record a reply to a client."""
        longest, key = self.services.journal.longest_silences, (self.node.node_id, engine)
        longest[key] = max(longest.get(key, (0.0, 0.0)), (silence, self.services.kernel.now))

    def withheld(self) -> None:
        """Record that an engine is withholding a reply because the executive is paused."""
        if self.node.power is Power.PAUSED:
            self.services.mechanisms.add(Mechanism.EXECUTIVE_LIVENESS)

    def note(self, who: str, what: str) -> None:
        """Write a line to the trace."""
        self.services.trace.write(f"{self.process}/{who}", what)

    # Fault injection.

    def kill(self, name: str, reason: str) -> None:
        """Kill an engine's process. The executive notices once the process has been reaped."""
        link = self.links.get(name)
        if link is not None and link.process.alive:
            link.process.die(reason)

    def reload(self) -> None:
        """Apply the configuration file on this node alone."""
        self.services.kernel.after(self.services.start_delay(), self._reload_alone)

    # Performing the executive's actions.

    def _wake(self) -> None:
        if self.alive:
            self.node.wake()

    def _send(self, name: str, messages: Sequence[tuple[RingId, ToEngine]]) -> None:
        """Send messages to an engine. They are discarded if it is dead."""
        link = self.links.get(name)
        if link is None:
            return
        writer = link.writer
        for ring_id, message in messages:
            self._record(link.process.name, ring_id, message)
            writer.ring_id = ring_id
            writer.send(message)
        writer.seal()
        while (pieces := writer.head()) is not None:
            writer.pop()
            if link.process.alive:
                link.process.hear(b"".join(pieces))

    def _record(self, engine: str, ring_id: RingId, message: ToEngine) -> None:
        """Record the decisions sent to the quorum engine, and the changes of client keys sent to the cmap engine."""
        services = self.services
        now = services.kernel.now
        match message:
            case Stop():
                services.journal.stops.append((now, self.node.node_id))
            case QuorumChanged(quorate, members) if engine == "quorum":
                services.happened(self.process, Decided(now, quorate, ring_id, members))
                self._most_seen = max(self._most_seen, len(members))
                if option := services.journal.electorate.deciding_option(members, quorate=quorate, most_seen=self._most_seen):
                    services.mechanisms.add(option)
            case KeysChanged(_, changes) if engine == "cmap" and self.executive.engines[engine].running:
                for _, name, new, old in changes:
                    if name.startswith(PROGRAM_KEYS):
                        services.happened(
                            self.process, KeyChanged(now, name, new if new.type else None, old if old.type else None)
                        )

    def _carry_out(self, action: object) -> None:
        services = self.services
        match action:
            case LogEvent(subsystem=subsystem, level=level, text=text):
                if services.trace.wanted:
                    services.trace.write(str(self.process), f"{subsystem} {level}: {text}")
            case SpawnEngine(name=name):
                services.kernel.after(services.start_delay(), self._spawn, action)
            case KillEngine(name=name, reason=reason):
                self._give_up(name, reason)
            case StartRing():
                self.node.start_ring()
            case Ready():
                services.trace.write(str(self.process), f"serves programs on ring {self.executive.ring_id}")
            case Exit(status=status, reason=reason):
                services.kernel.after(0.0, self._exit, status, reason)
            case ReopenLogs() | SettingsChanged():
                pass

    def _give_up(self, name: str, reason: str) -> None:
        link = self.links.get(name)
        if link is not None:
            self.services.happened(self.process, EngineTimedOut(self.services.kernel.now, name, link.process.ran_at, reason))
            self.services.mechanisms.add(Mechanism.ENGINE_TIMEOUT)
            self.kill(name, reason)

    def _spawn(self, action: SpawnEngine) -> None:
        if not self.alive:
            return
        services = self.services
        self._serials += 1
        if self._serials > len(ENGINES):
            services.mechanisms.add(Mechanism.ENGINE_RESTART)
        engine = next(engine for engine in ENGINES if engine.description.name == action.name)
        process = EngineProcess(
            services.kernel,
            self,
            services.engine(self.node.node_id, engine),
            self.node.node_id,
            action.saved_state,
            self.process.incarnation << 16 | self._serials,
            self.backlogs[action.name],
            services.delay,
            services.options.frames_at_once,
            lambda: self._reap(process),
            serves_later=action.serves_later,
        )
        self.links[action.name] = _Link(process)

    def _reap(self, process: EngineProcess) -> None:
        """Record an engine's death, and report it to the executive after the engine's last frame."""
        services = self.services
        services.happened(self.process, Death(services.kernel.now, process.name, "killed"))
        services.kernel.after(services.start_delay() / 4, self.hear, process, None)

    def _reload_alone(self) -> None:
        if self.alive and self.node.power is Power.UP:
            self._apply_settings(self.clock())
            self.node.step()

    def read_files(self, now: float) -> Sequence[str]:
        self._apply_settings(now)
        if self.key_change is not None:
            self.key_file = self.services.key_file()
            self.key_change.file_read(self.key_file)
        return ()

    def _apply_settings(self, now: float) -> None:
        services, executive = self.services, self.executive
        executive.apply_configuration(services.keys(self.node.node_id), now)
        keys = tuple((name, value.python()) for name, value in executive.keys.config_map.items(SETTINGS_PREFIX))
        services.happened(self.process, Reloaded(services.kernel.now, keys))

    def _exit(self, status: int, reason: str) -> None:
        """Flush the ring's remaining output, including the leave message, and stop the node."""
        if self.alive:
            self.node.step()
            self.services.exits(self, status, reason)
            self.node.stop(f"exits with status {status}: {reason}")
