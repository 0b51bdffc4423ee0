"""The services of a simulated cluster: every node's executive, engines and clients.

A run has one ``Services`` object. It builds a node's stack at each start, launches clients, and keeps the journal against which
the properties above the ring are checked.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final

from corosyncd.engines.engine import Engine
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.values import Value, text, uint8, uint32
from corosyncd.knet.crypto import Encryption
from corosyncsim.model.knet import encryption
from corosyncsim.model.node import Power, SimulatedNode
from corosyncsim.model.ring_user import RingCore
from corosyncsim.model.world import World
from corosyncsim.plan.options import SYNC_TIMEOUT, Options
from corosyncsim.record.electorate import Electorate
from corosyncsim.record.journal import ClientJournal, Journal, NodeEvent
from corosyncsim.record.process import Process
from corosyncsim.services.connections import Peer
from corosyncsim.services.program import Program, ReadEvent, Script
from corosyncsim.services.round_watch import RoundWatch
from corosyncsim.services.stack import Stack

FIRST_PID: Final = 1000
PIDS: Final = 40
"""Size of each host's pid range. When allocation wraps around, free pids are reused."""


class Services:
    """The stacks of all running nodes, and all clients of a run."""

    def __init__(self, cluster: World, options: Options) -> None:
        self.kernel = cluster.kernel
        self.trace = cluster.trace
        self.parameters = cluster.parameters
        self.options = options
        self._cluster = cluster
        self._rotations = 0
        self.journal = cluster.recorder.history.services = Journal(electorate=Electorate(cluster.plan.node_ids, options))
        self.mechanisms = cluster.recorder.history.mechanisms
        self.rounds = RoundWatch(self.journal)
        self.stacks: dict[int, Stack] = {}
        self.programs: dict[int, list[Program]] = {node_id: [] for node_id in cluster.plan.node_ids}
        """Running clients, by node."""
        self.addresses: Mapping[int, str] = {node_id: f"10.0.0.{node_id}" for node_id in cluster.plan.node_ids}
        self.settings: dict[str, Value] = {}
        """Extra keys in the configuration file, which take effect on reload."""
        self.engine: Callable[[int, type[Engine]], type[Engine]] = lambda node_id, engine: engine
        """Chooses the engine class that a node starts. Tests of the checkers use it to substitute defective engines."""
        self.on_stack: Callable[[Stack], None] = lambda stack: None
        """Called with each stack before it starts, so that tests can inject defects."""
        self._next_pid = dict.fromkeys(cluster.plan.node_ids, 0)

    def upper(self, node: SimulatedNode, core: RingCore) -> Stack:
        """Create the stack for a node that is starting."""
        stack = Stack(self, node, core)
        self.on_stack(stack)
        self.stacks[node.node_id] = stack
        self.journal.nodes[node.process] = []
        return stack

    def keys(self, node_id: int) -> list[tuple[str, Value]]:
        """Return the keys that the configuration file puts into a node's map."""
        keys = {"totem.cluster_name": text("simulated"), "quorum.provider": text("corosync_votequorum")}
        # allow_downscale never goes below the votes of a nodelist, so it takes effect only without one.
        listed = {} if self.options.allow_downscale and self.options.expected_votes else self.addresses
        for position, (member, address) in enumerate(listed.items()):
            keys[f"nodelist.node.{position}.nodeid"] = uint32(member)
            keys[f"nodelist.node.{position}.name"] = text(f"node{member}")
            keys[f"nodelist.node.{position}.ring0_addr"] = text(address)
            if self.options.votes:
                keys[f"nodelist.node.{position}.quorum_votes"] = uint32(self.journal.electorate.votes[member])
            if member == node_id:
                keys["nodelist.local_node_pos"] = uint32(position)
        keys |= {f"quorum.{name}": value for name, value in self._quorum_section().items()}
        published = {"block_unlisted_ips": 1, **self.parameters.published}
        return [*keys.items(), *self.settings.items(), *runtime_keys.totem_parameters(published)]

    def _quorum_section(self) -> dict[str, Value]:
        options = self.options
        flags = {
            "wait_for_all": options.wait_for_all,
            "two_node": options.two_node,
            "auto_tie_breaker": options.tie_breaker,
            "last_man_standing": options.last_man_standing,
            "allow_downscale": options.allow_downscale,
        }
        section = {name: uint8(1) for name, on in flags.items() if on}
        if options.tie_breaker:
            section["auto_tie_breaker_node"] = text(options.tie_breaker)
        if options.last_man_standing:
            section["last_man_standing_window"] = uint32(round(1000 * options.last_man_standing))
        if options.expected_votes:
            section["expected_votes"] = uint32(options.expected_votes)
        if options.device:
            section["device.model"] = text("net")
            section["device.timeout"] = uint32(round(1000 * options.device_timeout))
            section["device.sync_timeout"] = uint32(round(1000 * SYNC_TIMEOUT * options.device_timeout))
        if options.device == "ffsplit":
            section["device.votes"] = uint32(1)
        return section

    def key_file(self) -> Encryption | None:
        """Return the current key, or None if the run is unencrypted."""
        return self._cluster.key_file

    def rotate_key(self) -> None:
        """Replace the key file on every node, and request reloads until all nodes have read it."""
        self._rotations += 1
        self._cluster.key_file = encryption(self._cluster.plan.seed, self._rotations)
        self._reload_until_read(self._rotations)

    def _reload_until_read(self, rotation: int) -> None:
        late = [stack for stack in self.stacks.values() if stack.key_change is not None and stack.key_file != self.key_file()]
        if late and rotation == self._rotations:
            stack = self.kernel.random.choice(late)
            if stack.node.power is Power.UP:
                stack.executive.request_reload(stack.clock())
                stack.node.step()
            self.kernel.after(self.parameters.token / 2, self._reload_until_read, rotation)

    # Starting clients.

    def program(
        self,
        node_id: int,
        service: str,
        script: Callable[[ClientJournal], tuple[ReadEvent, Script]],
        on_event: Callable[[Any], None] = lambda event: None,
    ) -> Program:
        """Start a client on a host, even if its daemon is down. ``script`` returns the client's event decoder and script."""
        journal = ClientJournal(self.kernel, self.trace, node_id, len(self.journal.clients) + 1, self._free_pid(node_id), service)
        self.journal.clients.append(journal)
        session, incarnation = script(journal)
        program = Program(self.kernel, self, journal, self.delay, node_id, session, incarnation, on_event)
        self.programs[node_id] = [other for other in self.programs[node_id] if not other.over]
        self.programs[node_id].append(program)
        self.kernel.after(self.delay(), program.start)
        return program

    def backlog(self, node_id: int, service: str) -> tuple[Process, deque[Peer], Callable[[], None]] | None:
        stack = self.stacks.get(node_id)
        if stack is None or not stack.alive:
            return None
        return stack.process, stack.backlogs[service], lambda: self.wake_engine(stack, service)

    def wake_engine(self, stack: Stack, service: str) -> None:
        link = stack.links.get(service)
        if link is not None:
            link.process.wake()

    def _free_pid(self, node_id: int) -> int:
        taken = {program.pid for program in self.programs[node_id] if not program.over}
        pid = self._next_pid[node_id]
        while FIRST_PID + pid % PIDS in taken and pid < self._next_pid[node_id] + PIDS:
            pid += 1
        self._next_pid[node_id] = pid + 1
        return FIRST_PID + pid % PIDS

    # Random delays.

    def delay(self) -> float:
        """Return a random scheduling delay for a process that has input."""
        return self.kernel.random.expovariate(1.0 / self.options.wake_delay)

    def start_delay(self) -> float:
        """Return a random delay from spawning an engine to its first message."""
        return self.options.start_delay * self.kernel.random.uniform(0.5, 2.0)

    # Callbacks from the stacks.

    def happened(self, process: Process, event: NodeEvent) -> None:
        """Record a node event in the journal."""
        self.journal.nodes[process].append(event)

    def exits(self, stack: Stack, status: int, reason: str) -> None:
        """Record that a daemon exited by itself, and schedule its restart by the init system."""
        self.journal.exits.append((self.kernel.now, stack.node.node_id, f"status {status}: {reason}"))
        self.kernel.after(self.options.restart_delay, stack.node.start)

    def ended(self, stack: Stack, *, machine: bool) -> None:
        """Remove a stopped node's stack. If the whole host went down, kill its clients too."""
        if self.stacks.get(stack.node.node_id) is stack:
            del self.stacks[stack.node.node_id]
        if machine:
            for program in self.programs[stack.node.node_id]:
                program.die()

    # Conditions that a run waits for.

    def asking(self) -> bool:
        """Return whether any running client is waiting for a response."""
        return any(program.asking for programs in self.programs.values() for program in programs)

    def still_apart(self) -> list[str]:
        """Return the reasons why the running nodes have not all synchronised."""
        reasons = []
        for node_id, stack in self.stacks.items():
            executive = stack.executive
            if executive.sync.in_process:
                reasons.append(f"node {node_id} is synchronising {executive.ring_id}: {executive.sync.phase.name.lower()}")
            missing = [engine.name for engine in executive.engines.values() if not engine.running]
            if missing:
                reasons.append(f"node {node_id} lacks {', '.join(missing)}")
            if stack.key_change is not None and not stack.key_change.complete:
                reasons.append(f"node {node_id} is still changing its key")
            if stack.node.power is not Power.UP:
                reasons.append(f"node {node_id} is {stack.node.power.value}")
        return reasons
