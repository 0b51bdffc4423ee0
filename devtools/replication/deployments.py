"""One seeded run in which directories are rolled back, and ``apply`` changes between restarts.

Confirmed commands may be lost, so there is no linearizable history to check. Instead, each state is the list of its commands and
their results, which is compared without the library's digests:

- Replicas that serve under one leader never have different commands.
- Three heartbeats after the network has healed, no two replicas that serve have different commands. If their results differ,
  both report it; strict replicas do not serve then.
- No healthy replica stops.
- A replica that restarts with state has the results that it had before, and after a clean close it replays nothing.
- A start fails only if a command that had a result now raises an exception.
- The remedies in the manual bring back every replica.
"""

from collections import Counter
from itertools import combinations, count
from random import Random
from tempfile import TemporaryDirectory

from devtools.replication.simulation import MEMORY
from devtools.replication.world import FAILURE_TIMEOUT, TINY, World
from libcpg.replication import Core, Diverged, State
from libcpg.replication.protocol.transfer import Sizes

ROUNDS = 2
REMEDIES = 10


def differ(first, second):
    """Return whether neither sequence is a prefix of the other."""
    return first[: len(second)] != second[: len(first)]


class Machine:
    """Nearly all commands have the same result. Those that end in ``!`` depend on the version."""

    def __init__(self, version):
        self.version, self.commands, self.results, self.applied = version, [], [], 0

    def apply(self, command):
        self.applied += 1
        self.commands.append(command)
        self.results.append(b"%d" % self.version if command.endswith(b"!") else b"-")
        if self.results[-1] == b"0":
            raise TypeError("the first version has a bug")
        return self.results[-1]

    def snapshot(self):
        return b" ".join(self.commands + self.results)

    def restore(self, snapshot):
        items = snapshot.split()
        self.commands, self.results = items[: len(items) // 2], items[len(items) // 2 :]


class Deployments:
    def __init__(self, seed, core_class=Core):
        self.seed, self.core_class = seed, core_class
        self.counts, self.worst = Counter(), {}
        self.random = Random(seed)
        self._problems, self._numbers, self._version = [], count(), 0
        self._backups = {}
        """For each node, earlier files and the results that its replica had then."""
        self._results = {}
        """The results with which each node's replica ended."""
        self._closed = set()

    def run(self):
        """Run the simulation and return its violations."""
        with TemporaryDirectory(dir=MEMORY, prefix="replication-") as directory:
            options = {"core_class": self.core_class, "directory": directory, "machine": lambda: Machine(self._version)}
            options["strict"] = self.seed % 3 == 0
            sizes = self.random.choice((TINY._replace(chunk=200, window=600), Sizes()))
            self.world = world = World((3, 3, 5, 3, 2, 4, 3, 1)[self.seed % 8], self.seed, sizes=sizes, **options)
            world.observe, world.on_failure = self._observe, self._stopped
            try:
                return self._run()
            finally:
                for process in world.processes.values():
                    process.power_off()

    def _run(self):
        world, random = self.world, self.random
        if not world.run(FAILURE_TIMEOUT, world.ready):
            return ["the group did not form"]
        for _ in range(ROUNDS):
            self._write(5)
            world.loss = random.choice((0.0, 0.0, 0.05))
            for _ in range(random.randint(1, 3)):
                random.choice((self._fork, self._deploy, self._shuffle))()
            self._start(*world.nodes)
            self._write(random.randrange(4))
            world.loss = 0.0
            world.partition(detection=0)
            world.run(FAILURE_TIMEOUT / 2)
            self._compare_all()
            if not self._repair():
                return [*self._problems, f"no recovery: {[each.core.status.state.name for each in world.processes.values()]}"]
        return self._problems

    def _fork(self):
        """Confirm commands on a bare majority, roll one of it back, and let it continue with the others."""
        world, random = self.world, self.random
        restored, *others = random.sample(world.nodes, len(world.nodes))
        intact, absent = others[: len(world.nodes) // 2], others[len(world.nodes) // 2 :]
        self._start(restored, *intact)
        self._end(*absent)
        self._back_up(restored)
        length = random.randint(1, 5)
        self._write_and_restart(length, restored)
        if random.random() < 0.3:
            world.partition(intact, detection=random.choice((0.0, 0.5)))
        else:
            self._end(*intact)
        self._roll_back(restored)
        self._start(restored, *absent)
        self._write_and_restart(length + random.choice((-3, -1, 0, 0, 1, 3)), restored)
        if random.random() < 0.3:
            self._end(*world.nodes)

    def _write_and_restart(self, commands, node):
        """Restarts decide which side of a fork has the higher epoch."""
        self.world.run(0.1)
        self._write(commands)
        for _ in range(self.random.randrange(3)):
            self._end(node)
            self._start(node)
            self.world.run(0.1)

    def _deploy(self):
        nodes, random = self.world.nodes, self.random
        self._version = random.choice((self._version + 1, max(self._version - 1, 0)))
        self.counts["deployments"] += 1
        traffic = random.choice((0, 2))
        for group in [nodes] if random.random() < 0.4 else [[node] for node in random.sample(nodes, len(nodes))]:
            self._end(*group)
            self._write(traffic)
            self._start(*group)
            self.world.run(0.15)

    def _shuffle(self):
        for _ in range(6):
            action = self.random.choice((self._back_up, self._roll_back, self._end, self._start, self._start, self._isolate))
            action(self.random.choice(self.world.nodes))
            self._write(self.random.randrange(3))

    def _isolate(self, node):
        self.world.partition({node})

    def _back_up(self, node):
        if node in self.world.processes:
            self._backups[node] = self.world.back_up(node), self._stored_results(node)

    def _roll_back(self, node):
        if node in self._backups:
            files, self._results[node] = self._backups[node]
            self.world.roll_back(node, files)
            self._closed.discard(node)
            self.counts["rollbacks"] += 1

    def _stored_results(self, node):
        core = self.world[node].core
        if core._journal.held:  # The disk may have the state from before a transfer, or the one after it.
            return []
        return list(self.world[node].state.results) if core._history else self._results.get(node, [])

    def _end(self, *nodes):
        closes = self.random.random() < 0.5
        for node in sorted(self.world.processes.keys() & nodes):
            self._results[node] = self._stored_results(node)
            if closes and self.world[node].core.has_state:
                self._closed.add(node)
            (self.world.stop if closes else self.world.kill)(node)

    def _start(self, *nodes):
        for node in sorted(set(nodes) - self.world.processes.keys()):
            try:
                self.world.start(node)
            except TypeError:
                self._replay_raised(node)
                continue
            process = self.world[node]
            if process.storage.replay_failure is not None:
                self._replay_raised(node)
            self.counts["replays that differed"] += process.storage.replay_differs
            if process.core.has_state and differ(process.state.results, self._results.get(node, [])):
                self._problems.append(f"node {node} has rewritten its past")
            if node in self._closed and process.state.applied:
                self._problems.append(f"node {node} has replayed commands after a clean close")
            self._closed.discard(node)

    def _replay_raised(self, node):
        self.counts["replays that raised"] += 1
        if (results := self._results.get(node)) and set(results) <= {b"-", b"0"}:
            self._problems.append(f"node {node} has not replayed a command that failed before")

    def _write(self, commands):
        world, random = self.world, self.random
        for _ in range(commands):
            if world.processes:
                process = random.choice(list(world.processes.values()))
                command = b"%d" % next(self._numbers) + b"!" * (random.random() < 0.15)
                process.core.submit(
                    command, lambda outcome: self.counts.update(confirmed=isinstance(outcome, bytes)), world.now + 0.2
                )
                process.wake()
                world.run(random.choice((0.005, 0.04, 0.04)))

    def _serving(self):
        return [each for each in self.world.processes.values() if each.core.status.state is State.READY]

    def _observe(self, process):
        epoch = process.core._leader, process.core._promised
        for other in self._serving() if process.core.status.state is State.READY else ():
            if (other.core._leader, other.core._promised) == epoch and differ(process.state.commands, other.state.commands):
                self._problems.append(f"nodes {process.node} and {other.node} serve different commands in one epoch")

    def _compare_all(self):
        for first, second in combinations(self._serving(), 2):
            self.counts["pairs compared"] += 1
            if differ(first.state.commands, second.state.commands):
                self._problems.append(f"nodes {first.node} and {second.node} serve different commands")
            if differ(first.state.results, second.state.results) and not self._both_report(first, second):
                self._problems.append(f"nodes {first.node} and {second.node} serve different results")

    def _both_report(self, first, second):
        if self.world.strict:
            return False
        return first.node in second.core.status.differing_results and second.node in first.core.status.differing_results

    def _is_healthy(self, process):
        """Return whether a replica has no cause to stop."""
        world = self.world
        if world.strict and self.counts["deployments"]:
            names = ("commands", "results")
        elif self.counts["rollbacks"]:
            names = ("commands",)
        else:
            return True
        alike = [each for each in self._serving() if each.core._leader == process.core._leader]
        for name in names:
            alike = [each for each in alike if getattr(each.state, name) == getattr(process.state, name)]
        return len(alike) > len(world.nodes) // 2

    def _stopped(self, process, error):
        if error is process.core._replay_error:
            self.world.kill(process.node)
            return
        if not isinstance(error, Diverged):
            raise error
        if self._is_healthy(process):
            self._problems.append(f"the healthy replica on node {process.node} has stopped")
        self.counts["replicas stopped"] += 1
        self._results[process.node] = self._stored_results(process.node)
        self.world.kill(process.node)

    def _repair(self):
        """Act as the operator, and return whether all replicas serve."""
        world = self.world
        for _ in range(REMEDIES):
            self._empty(*set(world.nodes) - world.processes.keys())
            if world.run(2 * FAILURE_TIMEOUT, lambda: len(self._serving()) == len(world.nodes)):
                return True
            self._compare_all()
            stuck = [each for each in world.processes.values() if each.core.status.state in (State.LOST, State.DIVERGED)]
            if serving := self._serving():
                self.counts["replicas not admitted"] += len(world.processes) - len(serving)
                self._empty(*world.processes.keys() - {each.node for each in serving})
            elif disputes := [each.core._peers.differing for each in world.processes.values() if each.core._peers.differing]:
                self._empty(*disputes[0])
            elif unreplayed := [each.node for each in world.processes.values() if each.core._replay_error]:
                self._empty(*unreplayed)
            elif stuck:
                self.counts["forced recoveries"] += 1
                stuck[0].core.force_recovery()
                stuck[0].wake()
        return False

    def _empty(self, *nodes):
        for node in nodes:
            self.world.erase(node)
            self._results.pop(node, None)
        self._start(*nodes)
