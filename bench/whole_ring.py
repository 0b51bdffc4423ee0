"""Processor time a message of a whole ring in one process: executives, cpg engines, links and UDP, but no programs and no process
switches (python -m bench.whole_ring).

Processor time varies less than rates do, so this is what to compare before and after a change; take the best of several rounds.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import os
import socket
import sys
import time
from collections.abc import Callable, Sequence
from typing import Any

from coroipc.layouts import encode
from corosyncd.config.settings import EngineProcessSettings
from corosyncd.daemon.children.engine_links import EngineLinks
from corosyncd.daemon.children.engine_specs import UPSTREAM_ENGINES
from corosyncd.daemon.children.fork_server import ForkServer, NewEngine, Report
from corosyncd.daemon.children.persistent_counter import PersistentCounter
from corosyncd.daemon.engine_process.engine_host import EngineDriver
from corosyncd.daemon.runtime.node import Node, Parts
from corosyncd.daemon.runtime.statistics_keys import Delays
from corosyncd.daemon.system.engine_options import EngineOptions
from corosyncd.daemon.system.event_loop import new_event_loop
from corosyncd.daemon.system.priority import Priority
from corosyncd.engines.engine import Client
from corosyncd.executive.engine_state import EngineState
from corosyncd.executive.executive import Executive
from corosyncd.icmap.config_map import ConfigMap
from corosyncd.knet.config import KnetConfig, LinkConfig
from corosyncd.knet.crypto import Crypto
from corosyncd.knet.knet import ETHERNET_MTU
from corosyncd.log.api import make_logger
from corosyncd.log.event import LogEvent
from corosyncd.totem.config import MAXIMUM_NETMTU, derive
from corosyncd.totem.ring import Ring
from corosyncd.transport.exit_notice import ExitNotice, Route
from corosyncd.transport.knet import KnetTransport
from corosyncd.transport.udpu import UdpuTransport
from libcpg.messages import JoinRequest, McastRequest

MEMBERS = {number: f"127.0.78.{number}" for number in (1, 2, 3)}
FIRST_PORT, PORTS = 20_000, 10_000
LOADS = {"small": (64, 12_000), "64k": (65_536, 150), "1m": (1_000_000, 12)}
"""Size and number of the messages of a round."""
BATCH = 64
"""Requests that an engine takes in one go."""
LIMIT = 20.0
MCAST = 3
"""cpg's function number of a program's message."""


class NoExitNotice(ExitNotice):
    """Stores nothing."""

    def __init__(self) -> None:
        pass

    def prepare(self, routes: Sequence[Route]) -> None:
        """Discard the notice."""


class NoCounter(PersistentCounter):
    """Stores nothing."""

    def __init__(self) -> None:
        pass

    def store(self, number: int) -> None:
        """Forget it."""


class OneProcess(ForkServer):
    """Starts engines in this process, on the same loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._control, self._other = socket.socketpair()
        self._loop = loop
        self.engine: EngineDriver | None = None
        self.pid = os.getpid()
        self.closed = False

    def spawn(self, engines: Sequence[NewEngine], realtime: bool = False) -> None:
        """Make the engine in the next turn of the loop, as its caller goes on with the other end of the link."""
        (engine,) = engines
        doorbell, log = engine.sockets
        self._loop.call_soon(self._start, engine.options, doorbell.dup(), log.dup())

    def _start(self, options: EngineOptions, doorbell: socket.socket, log: socket.socket) -> None:
        self.engine = EngineDriver(self._loop, options, doorbell, log)

    def read_reports(self) -> list[Report]:
        """Nothing is forked."""
        return []


class WholeRing:
    """Three nodes on loopback addresses."""

    def __init__(self, loop: asyncio.AbstractEventLoop, transport: str, totem: dict[str, int]) -> None:
        if transport != "udpu":
            totem = totem | {"netmtu": MAXIMUM_NETMTU}  # knet cuts the ring's frames into fragments
        config = derive(totem, len(MEMBERS))
        port = FIRST_PORT + os.getpid() % PORTS
        cpg = next(spec for spec in UPSTREAM_ENGINES if spec.name == "cpg")
        settings: EngineProcessSettings = {
            "run_dir": "",
            "link_semaphores": "posix",
            "client_queue_limit": None,
            "user_connection_limit": None,
            "sched_rr": "no",
        }
        self.loop = loop
        self.executives: dict[int, Executive] = {}
        self.rings: dict[int, Ring] = {}
        self.forks: dict[int, OneProcess] = {}
        self.programs = {number: Client(number << 32 | 1, number, 0, 0) for number in MEMBERS}
        for number in MEMBERS:
            ring = self.rings[number] = Ring(number, config, 0, loop.time())
            executive = self.executives[number] = Executive(
                number, ring, ConfigMap(), [EngineState("cpg")], MEMBERS, dict, config.token_retransmit / 4, config.token
            )
            self.forks[number] = OneProcess(loop)
            parts = Parts(
                ring=ring,
                executive=executive,
                transport=_transport(transport, number, port),
                ring_store=NoCounter(),
                votes_store=None,
                links=EngineLinks(loop, self.forks[number], [cpg], {}, number, settings, _log),
                priority=Priority("no", None, "no", config.token, _log),
                log=_log,
                reload=None,  # type: ignore[arg-type]  # nobody asks for one
                reopen_logs=lambda: None,
                delays=Delays(config.token, time.time),
                exit_notice=NoExitNotice(),
                key_change=None,
            )
            Node(loop, parts).start()

    async def until(self, probe: Callable[[], bool]) -> None:
        """Wait for something that the ring does."""
        end = time.monotonic() + LIMIT
        while not probe():
            if time.monotonic() > end:
                raise TimeoutError(f"the ring has stopped: {[(ring.members, ring.state) for ring in self.rings.values()]}")
            await asyncio.sleep(0.005)

    async def form(self) -> None:
        """Until all members have completed a synchronisation."""
        members = tuple(MEMBERS)
        await self.until(lambda: all(ring.members == members for ring in self.rings.values()))
        await self.until(lambda: all(each.engine and not each.engine.host.calls.in_sync for each in self.forks.values()))
        for number in MEMBERS:
            self.call(number, encode(JoinRequest(b"bench", number)), connect=True)
        await self.until(lambda: all(self.delivered(number, 0) >= len(MEMBERS) for number in MEMBERS))

    def call(self, number: int, request: bytes, *, connect: bool = False) -> bool:
        """Let the program of a node ask its engine for something; False where it has to wait for room."""
        engine = self.forks[number].engine
        assert engine is not None
        host = engine.begin_turn()
        if connect:
            host.connected(self.programs[number])
        return host.serve(self.programs[number], request)

    def delivered(self, number: int, function: int = MCAST) -> int:
        """Messages that a node's cpg engine has been sent."""
        rx = self.executives[number].engines["cpg"].rx
        return rx[function] if rx else 0

    async def load(self, size: int, count: int) -> tuple[float, float]:
        """Send messages from the first node; processor microseconds a message, and token visits a message."""
        request = encode(McastRequest(bytes(size)))
        before = {number: self.delivered(number) for number in MEMBERS}
        visits, started = self._visits(), time.process_time()
        sent = 0
        while sent < count:
            for _ in range(min(BATCH, count - sent)):
                if not self.call(1, request):
                    break
                sent += 1
            await asyncio.sleep(0)
        await self.until(lambda: all(self.delivered(number) - before[number] >= count for number in MEMBERS))
        return (time.process_time() - started) * 1e6 / count, (self._visits() - visits) / count

    async def round_trips(self, count: int) -> tuple[float, float]:
        """Send messages one by one, each when the one before has come back."""
        request = encode(McastRequest(bytes(64)))
        visits, started = self._visits(), time.process_time()
        for _ in range(count):
            before = self.delivered(1)
            self.call(1, request)
            while self.delivered(1) == before:
                await asyncio.sleep(0)
        return (time.process_time() - started) * 1e6 / count, (self._visits() - visits) / count

    def _visits(self) -> int:
        return sum(ring.statistics.orf_token_rx for ring in self.rings.values())


def _transport(name: str, number: int, port: int) -> Any:
    if name == "udpu":
        return UdpuTransport(number, MEMBERS, port)
    link = LinkConfig(0.2, 1.0, 2, 2048, 1)
    hosts = {other: {0: address} for other, address in MEMBERS.items() if other != number}
    crypto = Crypto("aes256", "sha256", bytes(range(256)), os.urandom) if name == "encrypted" else None
    config = KnetConfig(node_id=number, links={0: link}, hosts=hosts, mtu=ETHERNET_MTU)
    return KnetTransport(config, crypto, {0: MEMBERS[number]}, {0: port}, time.monotonic)


def _print_warning(event: LogEvent) -> None:
    if event.level not in ("debug", "info", "notice"):
        print(f"{event.subsystem} {event.level}: {event.text}", file=sys.stderr)


_log = make_logger(_print_warning)


async def _measure(ring: WholeRing, loads: list[str], rounds: int) -> None:
    await ring.form()
    gc.collect()
    gc.freeze()
    gc.disable()
    for name in loads:
        if name == "trip":
            results = [await ring.round_trips(1000) for _ in range(rounds)]
        else:
            results = [await ring.load(*LOADS[name]) for _ in range(rounds)]
        cost, visits = min(results)
        print(f"{name:6} {cost:10.2f} µs of the processor a message, {visits:.3f} token visits", flush=True)


def main() -> None:
    """Print a line for each load."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("loads", nargs="*", default=[*LOADS, "trip"])
    parser.add_argument("--transport", choices=("udpu", "knet", "encrypted"), default="udpu")
    parser.add_argument("--wide", action="store_true", help="window_size 300, max_messages 150")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    loop = new_event_loop()
    ring = WholeRing(loop, options.transport, {"window_size": 300, "max_messages": 150} if options.wide else {})
    loop.run_until_complete(_measure(ring, options.loads, options.rounds))


if __name__ == "__main__":
    main()
