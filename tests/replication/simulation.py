"""One seeded run: random dictionary operations under random faults, then a calm period in which everything must recover."""

import math
from collections import Counter
from itertools import count

from libcpg.replication import Core, NotApplied, OutcomeUnknown
from libcpg.replication.dictionary_state import SUCCEEDED, swap_command, write_command
from tests.replication.linearizability import Operation, violations
from tests.replication.world import FAILURE_TIMEOUT, World

FAULTY_SECONDS = 6.0
CALM_SECONDS = 20.0
FAULTS = ("partition", "heal", "restart", "change sides", "pause", "disconnect", "congestion", "loss")


class Simulation:
    def __init__(self, seed, core_class=Core):
        self.world = world = World((3, 5, 3, 4, 3, 5, 2)[seed % 7], seed, core_class=core_class)
        self.random = random = world.random
        self.history = []
        self.counts = Counter()
        self._open = {}
        self._numbers = count()
        self._faults = [*random.sample(FAULTS, random.randint(2, len(FAULTS))), "partition", "heal"]
        self._calm = False
        self._minority = set()
        world.latency = random.choice((0.001, 0.004, 0.015))

    def run(self):
        """Return what was wrong."""
        world, random = self.world, self.random
        if not world.run(CALM_SECONDS, world.ready):
            return ["the group did not form"]
        end, pace = world.now + FAULTY_SECONDS, random.choice((0.1, 0.3, 0.6))
        next_fault, epochs = world.now, len(world.leaders)
        while world.now < end:
            world.run(random.expovariate(1 / 0.025))
            self._call(world[random.choice(world.nodes)])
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
        return [f"key {key} is not linearizable" for key in violations(self.history)] + world.violations + problems

    def _settle(self):
        world = self.world
        world.loss = 0.0
        world.partition()
        world.run(3 * FAILURE_TIMEOUT)
        if not world.run(CALM_SECONDS, world.ready):
            return [f"no recovery: {[world[node].core.status for node in world.nodes]}"]
        self._calm = True
        keys = sorted({operation.key for operation in [*self.history, *self._open.values()]})
        first_read = next(self._numbers)
        for number, key in enumerate(keys):
            self._call(world[world.nodes[number % len(world.nodes)]], "get", key)
        if not world.run(CALM_SECONDS, lambda: max(self._open, default=0) <= first_read):
            return ["reads were not answered"]
        first = world[1].state
        if not world.run(CALM_SECONDS, lambda: all(each.state.data == first.data for each in world.processes.values())):
            return ["the replicas differ"]
        return []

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
        self.counts[fault] += 1

    def _restart(self, node):
        """Restart a replica, unless that would lose the state, which has its own tests."""
        processes = self.world.processes.values()
        if sum(each.node == node or not each.core.has_state for each in processes) > len(processes) // 2:
            return False
        self.world.start(node)
        return True

    def _call(self, process, kind=None, key=None):
        world, random = self.world, self.random
        kind = kind or random.choice(("get", "get", "set", "set", "cas", "cas", "delete"))
        key = key or f"k{int(world.now) + random.randrange(3)}"
        number = next(self._numbers)
        expected = process.state.data.get(key)
        value = str(number).encode() if kind in ("set", "cas") else None
        self._open[number] = Operation(kind, key, world.now, math.inf, value, expected)

        def done(outcome):
            operation = self._open.pop(number)
            if isinstance(outcome, bytes):
                result = {"get": process.state.data.get(key), "set": None}.get(kind, outcome == SUCCEEDED)
                self.history.append(operation._replace(end=world.now, result=result))
            elif isinstance(outcome, OutcomeUnknown):
                self.history.append(operation)
            elif not isinstance(outcome, NotApplied):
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
