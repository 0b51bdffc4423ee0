"""The soak test: five encrypted two-link nodes, one of them upstream, under C clients, packet loss and kills.

It is a chaos trial with its own faults and load. Each round is checked and then discarded, which bounds the checker's memory.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Final

from corosynclab import Lab, Node
from devtools.campaigns.chaos import memory
from devtools.campaigns.chaos.trial import ROUND_SECONDS, SMALL_NETMTU, TOTEM, WARM_UP_SECONDS, Plan, Round, Trial
from devtools.campaigns.plan import Fault, Kind

CYCLES_PER_HOUR: Final = 20
"""knet sequence cycles that every node must complete."""
CYCLES_AHEAD: Final = 1.5
"""The load keeps each node this far ahead of schedule, since a kill discards up to one cycle."""
LOSS_PERMILLE: Final = (5.0, 0.1)
LOSS_PHASE_ROUNDS: Final = 5
"""The loss rates alternate. A phase outlasts a cycle, and the low rate is too low to displace stale fragments meanwhile."""
SURVIVORS: Final = (1, 2)
"""Nodes that are never killed, so that their memory can be compared over the whole run."""
VICTIMS: Final = (3, 5, 4)
KILL_ROUNDS: Final = 4
"""Rounds between two kills of a daemon. A client is killed in every round."""
REPORTED_STEP_KIB: Final = 128
"""Growth of one process in one round that is reported."""


class Soak(Trial):
    """Sends only as much as the required number of cycles needs."""

    client_kinds = ("c",)

    def __init__(self, plan: Plan, results: Path, say: Callable[[str], None]) -> None:
        super().__init__(plan, results, say)
        self._required_cycles = math.ceil(plan.minutes * CYCLES_PER_HOUR / 60)
        self._memory: dict[int, list[memory.Usage]] = {number: [] for number in SURVIVORS}
        self._last_usage: dict[int, memory.Usage] = {}
        """The latest sample of each process, by pid."""

    def _totem(self) -> dict[str, object]:
        # With the default token_retransmit, the ring would spend most of the run waiting for lost tokens.
        timeouts = {"token": 5000, "token_retransmit": 100}
        return TOTEM["knet"] | timeouts | {"netmtu": SMALL_NETMTU, "window_size": 300, "max_messages": 100}

    def _rounds(self, lab: Lab) -> Iterator[Round]:
        yield Round(WARM_UP_SECONDS, floods=self._is_behind)
        for index, seconds in enumerate(self._round_lengths()):
            yield Round(seconds, self._faults(index, seconds, tuple(lab.nodes)), floods=self._is_behind)
            self._say(f"  knet cycles: {' '.join(f'{counter.cycles:.1f}' for counter in self._cycles.values())}")
            for number in SURVIVORS:
                try:
                    self._sample_memory(lab[number])
                except OSError as error:
                    self.outcome.violations.append(f"node {number}: cannot measure its memory: {error}")
        self._check_cycles()
        self._check_memory()

    def _round_lengths(self) -> Iterator[float]:
        """A host that is too slow for the required cycles and memory samples gets up to twice the time."""
        yield from super()._round_lengths()
        for _ in range(int(self._plan.minutes)):
            has_samples = all(len(samples) >= memory.MINIMUM_SAMPLES for samples in self._memory.values())
            if has_samples and all(counter.cycles >= self._required_cycles for counter in self._cycles.values()):
                return
            yield ROUND_SECONDS

    def _faults(self, index: int, seconds: float, nodes: tuple[int, ...]) -> list[Fault]:
        random = Random(f"{self._plan.seed}/{index}")
        faults = [
            Fault(0.0, Kind.LOSS, nodes, seconds, LOSS_PERMILLE[index // LOSS_PHASE_ROUNDS % len(LOSS_PERMILLE)]),
            Fault(random.uniform(0, seconds), Kind.KILL_PROGRAM, (random.choice(nodes),), 0.0, "c"),
        ]
        if index % KILL_ROUNDS == 0:
            victim = VICTIMS[index // KILL_ROUNDS % len(VICTIMS)]
            faults.append(Fault(random.uniform(0, seconds / 2), Kind.KILL_NODE, (victim,), random.uniform(0.2, 8.0)))
        elif index % KILL_ROUNDS == KILL_ROUNDS // 2:  # Otherwise the second link would carry only pings.
            faults.append(Fault(0.0, Kind.CUT_LINK, nodes, seconds / 2, 1000, link=0))
        return faults

    def _is_behind(self, number: int) -> bool:
        hours = (time.monotonic() - self._origin) / 3600
        return self._cycles[number].cycles < hours * CYCLES_PER_HOUR + CYCLES_AHEAD

    def _check_cycles(self) -> None:
        required = self._required_cycles
        for number, counter in self._cycles.items():
            if counter.cycles < required:
                self.outcome.violations.append(f"node {number}: expected {required} knet cycles, got {counter.cycles:.1f}")

    def _sample_memory(self, node: Node) -> None:
        resident = in_use = 0
        for pid, role in node.processes().items():
            usage = memory.measure(pid)
            before = self._last_usage.get(pid, usage)
            self._last_usage[pid] = usage
            step = memory.Usage(usage.resident - before.resident, usage.in_use - before.in_use)
            if max(step) >= REPORTED_STEP_KIB:
                self._say(f"  node {node.number}, {role}: {step.resident:+} KiB resident, {step.in_use:+} KiB in use")
            resident += usage.resident
            in_use += usage.in_use
        self._memory[node.number].append(memory.Usage(resident, in_use))
        self._say(f"  node {node.number}: {resident} KiB resident, {in_use} KiB in use")

    def _check_memory(self) -> None:
        for number, samples in self._memory.items():
            if len(samples) < memory.MINIMUM_SAMPLES:
                self.outcome.violations.append(
                    f"node {number}: the memory trend needs {memory.MINIMUM_SAMPLES} rounds, got {len(samples)}"
                )
                continue
            grown = memory.growth(samples)
            self._say(f"node {number}: growth per quarter: {grown.resident:+} KiB resident, {grown.in_use:+} KiB in use")
            self.outcome.violations += [f"node {number}: {text}" for text in memory.violations(samples)]
