"""One seeded run with the default sizes and timeouts: single faults under sustained load, each with a budget for its recovery."""

import math
from collections import Counter

from devtools.replication.simulation import RESUME_SECONDS
from devtools.replication.world import World
from libcpg.replication import Core
from libcpg.replication.core import FAILURE_TIMEOUT
from libcpg.replication.protocol.transfer import Sizes
from libcpg.replication.protocol.wire import ENTRY, HEADER, NUMBER, Kind, unpack_list
from libcpg.replication.state.commands import write_command

FAULTS = ("partition", "restart", "disconnect", "pause")
KEYS = 16
LOAD = 0.3
"""The share of the bandwidth that the writers use."""
WRITES_PER_SECOND = 15
"""The combined rate of all writers."""
LIVELOCK = 50
"""Epochs after which a run gives up."""
COPIES = 2.0
"""The budget for repeated bytes, in multiples of what the returning replicas lack."""


class Budgets:
    def __init__(self, seed, core_class=Core):
        options = {"core_class": core_class, "sizes": Sizes(), "failure_timeout": FAILURE_TIMEOUT}
        self.world = world = World((3, 5)[seed % 2], seed, **options)
        world.fixed_latency = world.random.random() < 0.5
        world.latency = world.random.choice((0.001, 0.005))
        world.bandwidth = world.random.choice((0.25e6, 1e6, 10e6))
        world.on_multicast = self._count
        self.counts, self.worst = Counter(), {}
        self._value = bytes(int(LOAD * world.bandwidth / WRITES_PER_SECOND / 2))  # A follower's write is multicast twice.
        self._seen = set()
        self._appended = self._repeated = 0
        self._writing = set()
        self._confirmed = {}
        """When the latest confirmed write of each process began."""

    def run(self):
        """Run the scenario and return its violations."""
        world = self.world
        if not world.run(5, world.ready):
            return ["the group did not form"]
        self._load()
        world.run(1)
        return [problem for fault in world.random.sample(FAULTS, 2) for problem in self._suffer(fault)] + world.violations

    def _suffer(self, fault):
        world, random = self.world, self.world.random
        nodes = random.sample(world.nodes, len(world.nodes) // 2)
        seconds = random.choice((0.5, 4.0))
        epoch, appended, self._repeated = self._epoch(), self._appended, 0
        for node in nodes:
            match fault:
                case "partition":
                    world.partition(nodes, detection=0)
                case "restart":
                    world.kill(node)
                    world.at(world.now + seconds, world.start, node)
                case "disconnect":
                    world.disconnect(node, seconds)
                case "pause":
                    world.pause(node, seconds)
        world.run(seconds)
        if fault == "partition":
            world.partition(detection=0)
        healed = world.now
        missing = KEYS * len(self._value) if fault == "restart" else self._appended - appended
        missing = len(nodes) * (missing + len(world.nodes) * len(self._value))  # Each change resends the batches in flight.
        if not world.run(60, lambda: self._all_serve(healed) or self._epoch() > epoch + LIVELOCK):
            return [f"{fault}: a replica did not catch up"]
        transfer = self._repeated / world.bandwidth / (1 - LOAD)
        self.counts["recoveries under load"] += 1
        # One epoch when a replica leaves, one when it returns, and one for a former leader's failed election.
        figures = {
            f"epochs per fault with {len(world.nodes)} replicas": (self._epoch() - epoch, 2 * len(nodes) + 1),
            "bytes repeated per byte missing": (self._repeated / missing, COPIES),
            "seconds until all serve, beyond the transfer": (world.now - healed - transfer, RESUME_SECONDS),
        }
        for name, (figure, _) in figures.items():
            self.worst[name] = max(figure, self.worst.get(name, -math.inf))
        return [f"{fault}: {name}: {figure:.1f}, over {budget}" for name, (figure, budget) in figures.items() if figure > budget]

    def _epoch(self):
        return max(process.core._promised for process in self.world.processes.values())

    def _all_serve(self, since):
        return all(self._confirmed.get(self.world[node], -math.inf) >= since for node in self.world.nodes)

    def _load(self):
        """Each replica has at most one write in flight."""
        world = self.world
        for process in world.processes.values():
            if process not in self._writing:
                self._write(process)
        world.at(world.now + len(world.nodes) / WRITES_PER_SECOND, self._load)

    def _write(self, process):
        def done(outcome):
            self._writing.remove(process)
            self._confirmed[process] = start

        start = self.world.now
        self._writing.add(process)
        process.core.submit(write_command(str(self.world.random.randrange(KEYS)), self._value), done)
        process.wake()

    def _count(self, data):
        """Count the snapshots, and every request or entry that has been multicast before."""
        kind = HEADER.unpack_from(data)[2]
        if kind == Kind.CHUNK:
            self._repeated += len(data)
        elif kind in (Kind.REQUEST, Kind.APPEND):
            for entry in [data[HEADER.size :]] if kind == Kind.REQUEST else unpack_list(data, HEADER.size + NUMBER.size):
                if (key := (kind, entry[: ENTRY.size])) in self._seen:
                    self._repeated += len(entry)
                elif kind == Kind.APPEND:
                    self._appended += len(entry)
                self._seen.add(key)
