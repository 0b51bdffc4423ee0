"""Generates and injects the faults above the ring, which occur alongside the ring's own faults.

An engine can be killed between turns, between two messages of a frame, or between notifying its clients and notifying the
executive. Engines, clients and whole hosts can stall, and the configuration can be reloaded.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from math import inf
from random import Random
from typing import Final

from corosyncd.icmap.values import uint32
from corosyncsim.model.node import Power
from corosyncsim.plan.faults import DEVICE_CUT, DISTANCES, KILL_ENGINE, MACHINE_PAUSE, PROGRAM_STALL, STALL, Fault, Plan
from corosyncsim.plan.options import BATCHES, Options
from corosyncsim.services.device.qdevice import QuorumDevice
from corosyncsim.services.member import Member
from corosyncsim.services.services import Services
from corosyncsim.services.stack import ENGINES, SETTINGS_PREFIX

KILL_IN_FRAME, KILL_BETWEEN, RELOAD = "kill an engine in a frame", "kill an engine after its events", "reload"
KINDS: Final = (KILL_ENGINE, KILL_IN_FRAME, KILL_BETWEEN, STALL, PROGRAM_STALL, MACHINE_PAUSE, RELOAD)
ROTATE_KEY: Final = "rotate the key"
"""A fault that needs encrypted links."""
STREAM: Final = "stream"
"""A fault that starts a client sending ``STREAM_RATE`` small messages per second."""
STREAM_RATE: Final = 10_000
STREAM_BATCH: Final = 5
NEED_RUNNING_NODE: Final = frozenset(KINDS) - {RELOAD}
"""Faults that have no effect on a node that is down."""
NAMES: Final = tuple(engine.description.name for engine in ENGINES)
WORDS: Final = 12
"""The upper bound (exclusive) on the number of messages that an engine handles before it is killed in the middle of a frame."""
SETTINGS: Final = tuple(SETTINGS_PREFIX + name for name in ("one", "two", "three"))


def with_services(plan: Plan, distance: str = "site") -> Plan:
    """Add services and their faults to a plan, and thin out the ring's faults so that synchronisation can complete.

    The clients' total load stays within the limit for ``distance`` (``corosyncsim.plan.faults.DISTANCES``).
    """
    random = Random(plan.seed * 2_654_435_761 + 2)
    token = plan.timeouts["token"] / 1000
    options = Options(
        wake_delay=10 ** random.uniform(-4.7, -2.7),
        frames_at_once=random.choice((1, 4, 16)),
        start_delay=random.choice((0.01, 0.05, 0.2)),
        restart_delay=token * random.choice((0.5, 2.0)),
        members=random.choice((1, 2, 4)),
        groups=random.choice((1, 2, 4)),
        pause=10 ** random.uniform(-1.2, 0.0),
        largest=random.choice((50, 500, 3000)),
        huge=random.choice((0.0, 0.0, 0.02)),
        watchers=random.random() < 0.7,
        wait_for_all=random.random() < 0.2,
    )
    apart = DISTANCES[distance]
    batch = sum(BATCHES) / len(BATCHES)
    options = replace(
        options,
        pause=max(options.pause, len(plan.node_ids) * options.members * batch / apart.rate),
        huge=options.huge if apart.rate == inf else 0.0,
    )
    kinds = random.sample(KINDS, random.randint(1, 4))
    mean = max(token, 0.5) * random.choice((2.0, 5.0, 15.0))
    faults = [fault for fault in plan.faults if random.random() < 0.3]
    time = random.expovariate(1.0 / mean)
    while time < plan.duration:
        faults.append(_draw(random, random.choice(kinds), time, plan.node_ids))
        time += random.expovariate(1.0 / mean)
    if plan.knet is not None and plan.knet.encrypted:
        rotations = range(random.choice((0, 1, 3)))
        faults += [Fault(random.uniform(0.0, 0.8 * plan.duration), ROTATE_KEY, 0.0, plan.node_ids[:1]) for _ in rotations]
    return replace(plan, services=options, faults=tuple(sorted(faults, key=lambda fault: fault.time)))


def _draw(random: Random, kind: str, time: float, node_ids: tuple[int, ...]) -> Fault:
    """Generate a fault. Its ``number`` encodes the engine and, for a kill within a frame, how many messages are handled first."""
    engine = random.randrange(len(NAMES))
    # Some stalls are long enough for the executive to time out the engine.
    length = 10 ** random.uniform(-2.5, 1.1 if kind == STALL else 0.5)
    return Fault(time, kind, length, (random.choice(node_ids),), engine + len(NAMES) * random.randrange(WORDS))


class ServiceFaultInjector:
    """Injects service faults. ``by_kind`` gives the handlers to ``corosyncsim.injection.injector``."""

    def __init__(self, services: Services, device: QuorumDevice | None) -> None:
        self._routes = device.routes if device else {}
        self._services = services
        self._reloads = 0
        self.by_kind: dict[str, Callable[[Fault], Callable[[], None] | None]] = {
            KILL_ENGINE: self._kill,
            KILL_IN_FRAME: self._kill_in_frame,
            KILL_BETWEEN: self._kill_between,
            STALL: self._stall,
            PROGRAM_STALL: self._stall_programs,
            MACHINE_PAUSE: self._pause_machine,
            RELOAD: self._reload,
            ROTATE_KEY: lambda _fault: services.rotate_key(),
            STREAM: self._stream,
            DEVICE_CUT: self._cut_off_qnetd,
        }

    def _stream(self, fault: Fault) -> Callable[[], None]:
        member = Member(self._services, fault.nodes[0])
        member.join("stream")
        name, sending = f"{member.place} at {self._services.kernel.now}", True

        def send(first: int) -> None:
            if sending:
                for number in range(first, first + STREAM_BATCH):
                    member.mcast(f"{name}: {number}".encode())
                self._services.kernel.after(STREAM_BATCH / STREAM_RATE, send, first + STREAM_BATCH)

        def stop() -> None:
            nonlocal sending
            sending = False

        send(0)
        return stop

    def _cut_off_qnetd(self, fault: Fault) -> Callable[[], None]:
        routes = [self._routes[node_id] for node_id in fault.nodes]
        for route in routes:
            route.cut()

        def mend() -> None:
            for route in routes:
                route.mend()

        return mend

    def _kill(self, fault: Fault) -> None:
        stack = self._services.stacks.get(fault.nodes[0])
        if stack is not None:
            stack.kill(_engine(fault), "killed")

    def _kill_in_frame(self, fault: Fault) -> None:
        stack = self._services.stacks.get(fault.nodes[0])
        link = stack.links.get(_engine(fault)) if stack is not None else None
        if link is not None:
            link.process.dies_after = fault.number // len(NAMES)

    def _kill_between(self, fault: Fault) -> None:
        stack = self._services.stacks.get(fault.nodes[0])
        link = stack.links.get(_engine(fault)) if stack is not None else None
        if link is not None:
            link.process.dies_between = True

    def _stall(self, fault: Fault) -> Callable[[], None]:
        stack = self._services.stacks.get(fault.nodes[0])
        link = stack.links.get(_engine(fault)) if stack is not None else None
        if link is None:
            return lambda: None
        process = link.process
        process.stall(self._services.kernel.now + fault.duration)
        return process.resume

    def _stall_programs(self, fault: Fault) -> Callable[[], None]:
        programs = list(self._services.programs[fault.nodes[0]])
        for program in programs:
            program.stall(self._services.kernel.now + fault.duration)

        def resume() -> None:
            for program in programs:
                program.resume()

        return resume

    def _pause_machine(self, fault: Fault) -> Callable[[], None]:
        """Suspend a host's daemon, engines and clients."""
        services = self._services
        stack = services.stacks.get(fault.nodes[0])
        if stack is None or stack.node.power is not Power.UP:
            return lambda: None
        node, undo = stack.node, [self._stall_programs(fault)]
        node.pause()
        for link in stack.links.values():
            link.process.stall(services.kernel.now + fault.duration)
            undo.append(link.process.resume)

        def resume() -> None:
            node.resume()
            for each in undo:
                each()

        return resume

    def _reload(self, fault: Fault) -> None:
        """Change the values in the configuration file and reload it. Every second version omits one key."""
        self._reloads += 1
        settings = self._services.settings
        settings.clear()
        for name in SETTINGS[: 2 + self._reloads % 2]:
            settings[name] = uint32(self._reloads)
        stack = self._services.stacks.get(fault.nodes[0])
        if stack is not None and stack.node.power is Power.UP:
            stack.reload()


def _engine(fault: Fault) -> str:
    return NAMES[fault.number % len(NAMES)]
