"""Draws faults for an application's test from its seed.

Each of several lanes alternates between a quiet interval and one fault, on a node that no other lane is using. Durations are
log-uniform, so that some faults go unnoticed, and others outlast every timeout.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any, Final, NamedTuple

from corosyncsim.applications.host import SimulatedHost
from corosyncsim.applications.loop import Loop
from corosyncsim.applications.process import Process
from corosyncsim.cluster import Cluster
from corosyncsim.injection.injector import Injector, Undo
from corosyncsim.plan.faults import CRASH, HOST_DOWN, LEAVE, LOSS, MACHINE_PAUSE, PARTITION, Fault
from libcpg.replication.core import FAILURE_TIMEOUT

KILL, PAUSE = "kill", "pause"
SLOW_DISK, FULL_DISK, LOSSY_PORT, PAUSED_HOST = "slow disk", "full disk", "lossy port", "paused host"
_OF_THE_CLUSTER: Final = {"partition": PARTITION, "host down": HOST_DOWN, "daemon crash": CRASH, "daemon restart": LEAVE}
KINDS: Final = (*_OF_THE_CLUSTER, KILL, PAUSE, SLOW_DISK, FULL_DISK, LOSSY_PORT, PAUSED_HOST)
DURATION_EXPONENTS: Final = (-1.0, 0.6)
"""The range of durations, as base-10 logarithms of multiples of the time that it takes to detect a failure."""
SYNC_EXPONENTS: Final = (-1.5, 0.0)
"""The range of a slow disk's time per sync, likewise, in multiples of the fault's duration."""
LOSS_PERCENT: Final = (5, 60)


class Target(NamedTuple):
    """A cluster and its processes. ``note`` logs who did what."""

    cluster: Cluster
    hosts: Mapping[int, SimulatedHost]
    processes: Sequence[Process[Any]]
    loop: Loop
    note: Callable[[str, str], None]


async def strike(target: Target, random: Random, seconds: float, kinds: Collection[str], lanes: int) -> list[Fault]:
    """See ``SimulatedCluster.random_faults``."""
    if not kinds or not set(kinds) <= set(KINDS):
        raise ValueError(f"kinds: expected a collection of {', '.join(map(repr, KINDS))}, got {kinds!r}")
    if not isinstance(lanes, int) or lanes < 1:
        raise ValueError(f"at_once: expected a count of at least 1, got {lanes!r}")
    if not 0 <= seconds < math.inf:
        raise ValueError(f"seconds: expected a finite time that is not negative, got {seconds!r}")
    cluster = target.cluster
    kernel, injector, struck, busy = cluster.kernel, Injector(cluster), list[Fault](), set[int]()
    end = kernel.now + seconds
    detection = max(cluster.parameters.token + cluster.parameters.consensus, FAILURE_TIMEOUT)

    async def lane() -> None:
        while kernel.now + (quiet := random.uniform(0.0, 2 * detection)) < end:
            await asyncio.sleep(quiet)
            if free := [node for node in cluster.nodes if node not in busy and cluster.nodes[node].host_up]:
                duration = min(detection * 10 ** random.uniform(*DURATION_EXPONENTS), end - kernel.now)
                node, kind = random.choice(free), random.choice(sorted(kinds))
                struck.append(fault := Fault(kernel.now, kind, duration, (node,)))
                busy.add(node)
                with _injected(target, injector, random, fault):
                    await asyncio.sleep(duration)
                busy.remove(node)

    await asyncio.gather(asyncio.sleep(seconds), *(lane() for _ in range(min(lanes, len(cluster.nodes)))))
    return struck


@contextmanager
def _injected(target: Target, injector: Injector, random: Random, fault: Fault) -> Iterator[None]:
    """Keep a fault in force, and afterwards restart the processes that it has killed."""
    (node,) = fault.nodes
    victims = [each for each in target.processes if each.node == node and each.running]
    if fault.kind not in (KILL, PAUSE):
        target.note(f"node {node}", f"{fault.kind} for {fault.duration:.3f} s")
        undo = _strike_host(target, injector, random, fault)
    elif victims := random.sample(victims, min(1, len(victims))):
        undo = victims[0].resume
        (victims[0].kill if fault.kind == KILL else victims[0].pause)()
    else:
        undo = _nothing
    killed = [each for each in victims if not each.running]
    try:
        yield
    finally:
        if not target.loop.finished:
            undo()
            if fault.kind == PARTITION:
                target.note(f"node {node}", "is reconnected")
            for process in killed:
                if not process.running and target.cluster.nodes[node].host_up:
                    process.restart()


def _strike_host(target: Target, injector: Injector, random: Random, fault: Fault) -> Undo:
    (node,) = fault.nodes
    host = target.hosts[node]
    if fault.kind == SLOW_DISK:
        latency = fault.duration * 10 ** random.uniform(*SYNC_EXPONENTS)
        target.note(f"node {node}", f"a sync takes {latency:.3f} s")
        host.slow_down_disk(latency, fault.duration)
        return partial(host.slow_down_disk, 0.0, 0.0)
    if fault.kind == FULL_DISK:
        host.disk_is_full = True
        return partial(setattr, host, "disk_is_full", False)
    if fault.kind == LOSSY_PORT:
        percent = random.randint(*LOSS_PERCENT)
        target.note(f"node {node}", f"loses {percent} % of its packets")
        return injector.inject(replace(fault, kind=LOSS, number=percent))
    if fault.kind == PAUSED_HOST:
        return _pause_host(target, injector, fault)
    return injector.inject(replace(fault, kind=_OF_THE_CLUSTER[fault.kind]))


def _pause_host(target: Target, injector: Injector, fault: Fault) -> Undo:
    """Suspend the daemon and the processes, as a hypervisor does. Processes that the test had paused stay so afterwards."""
    (node,) = fault.nodes
    paused_before = {each.pid for each in target.processes if each.paused}
    resume_daemon = injector.inject(replace(fault, kind=MACHINE_PAUSE))
    target.hosts[node].paused = True
    for process in target.processes:
        if process.node == node:
            process.pause()

    def resume() -> None:
        resume_daemon()
        target.hosts[node].paused = False
        for process in target.processes:
            if process.node == node and process.pid not in paused_before:
                process.resume()

    return resume


def _nothing() -> None:
    pass
