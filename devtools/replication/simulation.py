"""One seeded run: random dictionary operations and locks under random faults, then a quiet phase in which all must recover."""

import math
from collections import Counter
from contextlib import suppress
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

from devtools.replication.linearizability import Operation, token_violations, violations
from devtools.replication.owners import Owners
from devtools.replication.world import FAILURE_TIMEOUT, World
from libcpg import BadOperation
from libcpg.replication import Core, NotApplied, OutcomeUnknown, State, StateLost
from libcpg.replication.state.commands import SUCCEEDED, swap_command, write_command
from libcpg.replication.upkeep.managed_state import ManagedState

FAULTY_SECONDS = 6.0
CALM_SECONDS = 20.0
RESUME_SECONDS = 2.0
FAULTS = ("partition", "heal", "restart", "change sides", "pause", "disconnect", "congestion", "loss", "stall")
FAULTS_WITH_DIRECTORIES = ("power failure", "power failure", "full disk", "lost disks")
MEMORY = "/dev/shm" if Path("/dev/shm").is_dir() else None
"""A directory in which fsync is free, if there is one."""


class Simulation:
    def __init__(self, seed, core_class=Core):
        self.seed, self.core_class = seed, core_class
        self.history = []
        self.counts = Counter()
        self.worst = {}
        self._open = {}
        self._numbers = count()
        self._calm = False
        self._minority = set()
        self._era = 0
        """Counts the losses of a majority's disks. They may lose commands, so each era has its own keys."""

    def run(self):
        """Run the simulation and return its violations."""
        with TemporaryDirectory(dir=MEMORY, prefix="replication-") as directory:
            self._build(directory)
            try:
                return self._run()
            finally:
                for process in self.world.processes.values():
                    process.power_off()

    def _has_directory(self, old):
        return not old and self.seed % 2 == 0

    def _build(self, directory):
        seed = self.seed
        replicas = (3, 5, 3, 4, 3, 5, 2)[seed % 7]
        old = range(1, replicas + 1) if seed % 5 == 0 else ()
        directory = directory if self._has_directory(old) else None
        self.owners = owners = Owners(self.counts)
        options = {"core_class": self.core_class, "machine": ManagedState, "directory": directory, "old": old}
        options["observed"] = owners.observed
        options["strict"] = seed % 3 != 2
        self.world = owners.world = world = World(replicas, seed, **options)
        self.random = random = world.random
        self._faults = [*random.sample(FAULTS, random.randint(2, len(FAULTS))), "partition", "heal"]
        self._faults += (
            ["restart"] * 2 if old else ["power failure", *random.sample(FAULTS_WITH_DIRECTORIES, 2)] if directory else []
        )
        disks = {node: random.choice((0.001, 0.01, 0.05)) for node in world.nodes}
        world.sync_seconds = lambda node: random.uniform(0, 2 * disks[node])
        world.latency = random.choice((0.001, 0.004, 0.015))
        world.fixed_latency = random.random() < 0.3
        world.bandwidth = random.choice((math.inf, math.inf, 200e3))

    def _run(self):
        world, random = self.world, self.random
        if not world.run(CALM_SECONDS, world.ready):
            return ["the group did not form"]
        end, pace = world.now + FAULTY_SECONDS, random.choice((0.1, 0.3, 0.6))
        next_fault, epochs = world.now, len(world.leaders)
        while world.now < end:
            world.run(random.expovariate(1 / 0.025))
            self._call(world[random.choice(world.nodes)])
            self.owners.act(world[random.choice(world.nodes)])
            self._force_if_lost()
            if any(each.core._peers.differing for each in world.processes.values()):
                return ["replicas have found a difference"]
            receivers = [each.node for each in world.processes.values() if self._is_receiving(each)]
            if receivers and random.random() < 0.15:
                self.counts["faults during a transfer"] += 1
                self._inject(random.choice([*receivers, self._leader()]))
            elif len(world.leaders) > epochs and random.random() < 0.5:
                epochs = len(world.leaders)
                if random.random() < 0.5:
                    self.counts["faults early in an epoch"] += 1
                    self._inject(self._leader())
            elif world.now >= next_fault:
                next_fault = world.now + random.expovariate(1 / pace)
                self._inject(random.choice([random.choice(world.nodes), self._leader()]))
        problems = self._settle()
        self.history += self._open.values()
        problems = world.violations + token_violations(self.owners.grants) + problems
        return [f"key {key} is not linearizable" for key in violations(self.history)] + problems

    def _settle(self):
        world = self.world
        world.loss = 0.0
        world.partition()
        world.run(0.05)
        world.run(max(world.busy_until - world.now, 0))
        world.run(max(0, *(each.impaired_until - world.now for each in world.processes.values())))
        healed = world.now
        if not world.run(CALM_SECONDS, lambda: self._force_if_lost() or world.ready()):
            return [f"no recovery: {[world[node].core.status for node in world.nodes]}"]
        self.worst["seconds to resume after overlapping faults"] = world.now - healed
        if world.now - healed > RESUME_SECONDS:
            return [f"the service resumed after {world.now - healed:.1f} s"]
        self._calm = True
        keys = sorted({each.key for each in [*self.history, *self._open.values()] if each.key.startswith(f"{self._era}/")})
        first_read = next(self._numbers)
        for number, key in enumerate(keys):
            self._call(world[world.nodes[number % len(world.nodes)]], "get", key)
        if not world.run(CALM_SECONDS, lambda: max(self._open, default=0) <= first_read):
            return ["reads were not answered"]
        if problems := self.owners.settle(CALM_SECONDS):
            return problems
        first = world[1].state
        if not world.run(CALM_SECONDS, lambda: all(each.state.data == first.data for each in world.processes.values())):
            return ["the replicas differ"]
        return []

    def _force_if_lost(self):
        """Act as the operator. Unless disks were lost, no command may be."""
        for process in self.world.processes.values():
            if process.core.status.state is State.LOST and self._era:
                with suppress(BadOperation):  # The nodes share a directory, and one may still report another's erased files.
                    process.core.force_recovery()
                process.wake()

    def _leader(self):
        return max(
            self.world.nodes, key=lambda node: (self.world[node].core.status.is_leader, self.world[node].core.status.epoch)
        )

    def _is_receiving(self, process):
        transfer = process.core._transfer
        return transfer is not None and bool(transfer.snapshot) and not transfer.has_snapshot

    def _inject(self, node):
        world, random = self.world, self.random
        fault = random.choice(self._faults)
        seconds = random.choice((0.05, 0.4, 1.5)) * FAILURE_TIMEOUT * 2
        match fault:
            case "partition":
                self._minority = {node, *random.sample(world.nodes, random.randrange(len(world.nodes) // 2))}
                world.partition(self._minority, detection=random.choice((0.0, 0.1, 0.5)))
            case "heal":
                world.loss = 0.0
                self._minority = set()
                world.partition()
            case "restart":
                if not self._restart(node):
                    return
            case "change sides":  # A restarted replica meets the stale minority first.
                if not self._minority or node in self._minority or not self._restart(node):
                    return
                self._minority = set(world.nodes) - self._minority - {node}
                world.partition(self._minority, detection=0.0)
            case "pause":
                world.pause(node, seconds)
            case "disconnect":
                world.disconnect(node, seconds)
            case "congestion":
                world[node].congested_until = world.now + seconds
            case "loss":
                world.loss = random.choice((0.02, 0.2))
            case "stall":
                world.stall(seconds)
            case "power failure":
                for each in random.sample(world.nodes, random.randint(1, len(world.nodes))):
                    # If no disk has a trace of the service, create begins a new one.
                    world.start(each, create=world[each].storage.used)
            case "full disk":
                world[node].disk_full_until = world.now + seconds
            case "lost disks":
                self._era += 1
                for each in random.sample(world.nodes, random.randint(len(world.nodes) // 2 + 1, len(world.nodes))):
                    world.erase(each)
                    world.start(each)
        self.counts[fault] += 1

    def _restart(self, node):
        """Restart a replica without its files, unless that would lose the state. An old one is usually upgraded instead."""
        world = self.world
        histories = [each.core._history for each in world.processes.values() if each.core.has_state]
        kept = [each for each in world.processes.values() if self._is_safe(each) and each.node != node]
        if len(set(histories)) > 1 or len(world.nodes) - len(kept) > len(world.nodes) // 2:
            return False
        if node in world.old:
            if world.directory:
                world.stop(node)
            if self.random.random() < 0.8:
                world.old.remove(node)
                self.counts["upgraded replicas"] += 1
        elif world.directory:
            world.erase(node)
        world.start(node)
        return True

    def _is_safe(self, process):
        return process.core.has_state and not process.core._journal.held

    def _call(self, process, kind=None, key=None):
        world, random = self.world, self.random
        kind = kind or random.choice(("get", "get", "set", "set", "cas", "cas", "delete"))
        key = key or f"{self._era}/{int(world.now) + random.randrange(3)}"
        number, era = next(self._numbers), self._era
        expected = process.state.data.get(key)
        value = str(number).encode() if kind in ("set", "cas") else None
        self._open[number] = Operation(kind, key, world.now, math.inf, value, expected)

        def done(outcome):
            operation = self._open.pop(number)
            if isinstance(outcome, bytes) and era == self._era:
                result = {"get": process.state.data.get(key), "set": None}.get(kind, outcome == SUCCEEDED)
                self.history.append(operation._replace(end=world.now, result=result))
            elif isinstance(outcome, (bytes, OutcomeUnknown)):
                self.history.append(operation)
            elif not isinstance(outcome, (NotApplied, StateLost) if self._era else NotApplied):
                world.violations.append(repr(outcome))
            self.counts["confirmed" if isinstance(outcome, bytes) else type(outcome).__name__] += 1

        deadline = math.inf if self._calm else world.now + random.choice((0.05, 1.0, 1.0, 3.0))
        if kind == "get":
            process.core.barrier(done, deadline)
        else:
            process.core.submit(
                swap_command(key, expected, value) if kind == "cas" else write_command(key, value), done, deadline
            )
        process.wake()


class DurableSimulation(Simulation):
    """Every replica has a state directory. In one seed of five, they are upgraded instead of losing power."""

    def _has_directory(self, old):
        return True
