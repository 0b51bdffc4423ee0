"""One seeded run of an ordinary program through restarts, upgrades, network faults and power failures.

No directory is rolled back, so every replica is healthy:

- None stops, and none ignores another.
- None reports different results if the program's are stable, or in a strict service if only their JSON encoding varies.
- The service resumes by itself. Only after a replay that differed may it need the forced recovery that the error advises.
- In the end all replicas have the same commands, and every confirmed one exactly once.
"""

from collections import Counter
from itertools import count
from random import Random
from tempfile import TemporaryDirectory

from devtools.replication.programs import PROGRAMS, STABLE, SortedSnapshot
from devtools.replication.simulation import MEMORY, RESUME_SECONDS
from devtools.replication.world import DEFAULT, FAILURE_TIMEOUT, TINY, World
from libcpg.replication import CommandFailed, Core, Diverged, State
from libcpg.replication.protocol.transfer import Sizes

ROUNDS = 3


class Healthy:
    def __init__(self, seed, core_class=Core):
        self.seed, self.core_class = seed, core_class
        self.counts, self.worst = Counter(), {}
        self.random = Random(seed)
        self._program = PROGRAMS[seed % len(PROGRAMS)]
        self._problems, self._confirmed, self._numbers = [], set(), count()

    def run(self):
        """Run the simulation and return its violations."""
        random = self.random
        replicas, upgrades = random.choice((3, 3, 3, 5, 4, 2, 1)), random.choice((False, False, True, True))
        is_strict = random.random() < 0.5 and self._program in (*STABLE, SortedSnapshot)
        self._is_stable = is_strict or self._program in STABLE
        with TemporaryDirectory(dir=MEMORY, prefix="replication-") as directory:
            self.world = world = World(
                replicas,
                self.seed,
                core_class=self.core_class,
                machine=lambda: self._program(next(self._numbers)),
                sizes=random.choice((TINY._replace(chunk=4000, window=12000, part=400), Sizes())),
                directory=directory,
                old=range(1, replicas + 1) if upgrades else (),
                strict=DEFAULT if is_strict else False,
            )
            world.observe, world.on_failure = self._observe, self._stopped
            try:
                return self._run()
            finally:
                for process in world.processes.values():
                    process.power_off()

    def _run(self):
        world, random = self.world, self.random
        if not world.run(RESUME_SECONDS, world.ready):
            return ["the group did not form"]
        for _ in range(ROUNDS):
            self._write(4)
            world.loss = random.choice((0.0, 0.0, 0.1))
            for node in random.sample(sorted(world.old), len(world.old)):
                self._restart(node)
            for _ in range(3):
                fault = random.choice((self._restart, self._restart, self._cut_power, self._isolate, self._pause))
                fault(random.choice(world.nodes))
            if not self._resume():
                return [*self._problems, f"no recovery: {[each.core.status.state.name for each in world.processes.values()]}"]
        world.run(FAILURE_TIMEOUT)
        commands, *others = (each.state.data for each in world.processes.values())
        if any(each != commands for each in others):
            self._problems.append("the replicas differ")
        if any(commands.count(each) != 1 for each in self._confirmed):
            self._problems.append("a confirmed command was lost or repeated")
        return self._problems

    def _restart(self, node):
        world = self.world
        if node in world.processes:
            self.random.choice((world.stop, world.stop, world.kill))(node)
        self._write(self.random.randrange(3))
        self.counts["upgraded replicas"] += node in world.old
        world.old.discard(node)
        world.start(node)
        self._write(self.random.randrange(5))

    def _cut_power(self, _node):
        self.counts["power failure"] += 1
        for node in self.world.nodes:
            self.world.start(node)
        self._write(2)

    def _isolate(self, node):
        self.world.partition({node}, detection=self.random.choice((0.0, 0.1)))
        self._write(4)

    def _pause(self, node):
        if node in self.world.processes:
            self.world.pause(node, self.random.choice((0.2, 1.2)) * FAILURE_TIMEOUT)
        self._write(3)

    def _write(self, commands):
        world = self.world
        for _ in range(commands if world.processes else 0):
            self._submit(self.random.choice(list(world.processes.values())), b"%d" % next(self._numbers))
            world.run(self.random.choice((0.005, 0.04, 0.04)))

    def _submit(self, process, command):
        def done(outcome):
            if isinstance(outcome, (bytes, CommandFailed)):
                self._confirmed.add(command)
                self.counts["confirmed"] += 1

        process.core.submit(command, done, self.world.now + 0.2)
        process.wake()

    def _resume(self):
        """End all faults, act as the operator, and return whether all replicas serve."""
        world = self.world
        world.loss = 0.0
        world.partition(detection=0)
        if world.run(RESUME_SECONDS, self._all_serve):
            return True
        if self._problems or self._is_stable:
            return False
        if not any(each.storage.replay_differs for each in world.processes.values()):
            return False
        self.counts["forced recoveries"] += 1
        process = self.random.choice(list(world.processes.values()))
        process.core.force_recovery()
        process.wake()
        return world.run(RESUME_SECONDS, self._all_serve)

    def _all_serve(self):
        world = self.world
        running = [each for each in world.processes.values() if each.paused_until < world.now]
        return len(running) == len(world.nodes) and world.ready()

    def _observe(self, process):
        core = process.core
        for node, report in core._peers.differing.items():
            other = self.world.processes.get(node)
            if other and other.core._incarnation == report.incarnation:
                self._problems.append(f"node {process.node} ignores the healthy replica on node {node}")
        if self._is_stable and (core.status.differing_results or core.status.state is State.DIVERGED):
            self._problems.append(f"node {process.node} reports a difference in equal results")

    def _stopped(self, process, error):
        if not isinstance(error, Diverged):
            raise error
        self._problems.append(f"the healthy replica on node {process.node} has stopped")
        self.world.kill(process.node)
