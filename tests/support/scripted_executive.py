"""A toy engine in a real process, and a test-driven executive connected to it by a real engine link."""

from __future__ import annotations

import faulthandler
import os
import select
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, ClassVar

from coroipc import messages
from coroipc.caller import BlockingCaller
from coroipc.server.listener import listen
from corosyncd.daemon.children.fork_server import ForkServer, NewEngine, Report
from corosyncd.daemon.system.engine_options import EngineOptions
from corosyncd.engines.engine import Client, Description, Engine, MulticastClass
from corosyncd.engines.liveness import VALIDITY
from corosyncd.link.link import LinkEnd
from corosyncd.link.messages import (
    AdmissionClosed,
    AdmissionOpened,
    ConfigurationChanged,
    Credit,
    Deliver,
    Hello,
    KeysChanged,
    Multicast,
    Pong,
    Ready,
    SyncComplete,
    ToEngine,
)
from corosyncd.log.log_relay import log_channel, read_events
from corosyncd.totem.events import RingId
from tests.support.system_section import SYSTEM

TOY = f"{__name__}:ToyEngine"
RING = RingId(1, 4)
LIMIT_SECONDS = 20.0

ECHO, MULTICAST, EVENTS, FAIL, TIMER, DIE = range(6)
"""The toy engine's requests: local reply, one-way multicast, a number of events, handler exception, timer and crash."""


class ToyEngine(Engine):
    """An engine with a request for each case that a host must handle. It forwards deliveries to all its clients as events."""

    description: ClassVar[Description] = Description(
        name="toy",
        service_id=9,
        load_name="corosync_toy",
        title="toy service",
        functions=2,
        requests=6,
        flow_controlled=frozenset({MULTICAST, TIMER}),
        one_way=frozenset({MULTICAST}),
        synchronised=True,
        tracked=("toy.",),
    )
    clients: ClassVar[dict[int, Client]] = {}

    def start(self) -> None:
        faulthandler.disable()  # Inherited from pytest; some tests want this process to crash.
        self.host.log("info", f"started with {len(list(self.host.keys('toy.')))} keys")

    def sync_process(self) -> bool:
        self.host.multicast(0, [b"sync data"], MulticastClass.SYNC)
        return True

    def client_connected(self, client: Client) -> None:
        self.clients[client.identifier] = client

    def client_gone(self, client: Client) -> None:
        del self.clients[client.identifier]
        self.host.multicast(1, [b"left"])

    def request(self, client: Client, request_id: int, body: bytes) -> None:
        match request_id:
            case 0:
                self.host.respond(client, messages.response(ECHO, body=body[16:]))
            case 1:
                self.host.multicast(1, [body[16:]])
            case 2:
                for number in range(int.from_bytes(body[16:20], "little")):
                    self.host.notify(client, messages.response(7, body=number.to_bytes(4, "little")))
                self.host.respond(client, messages.response(EVENTS))
            case 3:
                raise RuntimeError("a bug in a handler")
            case 4:
                self.host.after(0.001, client.identifier)
            case _:
                os.kill(os.getpid(), 9)

    def timer(self, token: Any) -> None:
        self.host.respond(self.clients[token], messages.response(TIMER))

    def deliver(self, source: int, function: int, message: bytes) -> None:
        if message.endswith(b"bug"):
            raise LookupError("a bug in applying")
        for client in self.clients.values():
            self.host.notify(client, messages.response(8, body=message[16:]))

    def stop(self) -> None:
        self.host.multicast(1, [b"final messages"])


class StateEchoEngine(ToyEngine):
    """When stopped, saves the state that it was started with."""

    def __init__(self, host, saved_state=None):
        super().__init__(host, saved_state)
        self._state = saved_state or b""

    def stop(self):
        self.host.save_state(self._state)


class Executive:
    """The executive's end of the link. ``heard`` holds the engine's messages that ``expect`` has not consumed."""

    def __init__(
        self,
        fork_server: ForkServer,
        engine: str = TOY,
        kind: str = "posix",
        saved_state: bytes | None = None,
        realtime: bool = False,
    ) -> None:
        self.fork_server = fork_server
        self.instance = f"test-{os.getpid()}-{os.urandom(3).hex()}"
        self.listener = listen("toy", instance=self.instance)
        self.end, description, doorbell = LinkEnd.create("toy", kind)
        self.log, log = log_channel()
        self.heard: list[tuple[RingId, Any]] = []
        options = EngineOptions(engine, 1, description, SYSTEM, saved_state, daemon_uid=os.getuid())
        fork_server.spawn([NewEngine("toy", options, (doorbell, log, self.listener))], realtime)
        doorbell.close()
        log.close()
        self._sending = threading.Lock()
        self._closing = threading.Event()
        self._heartbeat = threading.Thread(target=self._show_life, daemon=True)

    def _show_life(self) -> None:
        """Send pongs in the background, because the test's thread cannot while it waits for a reply."""
        while not self._closing.wait(VALIDITY / 4):
            self.send(Pong())

    def send(self, *messages: ToEngine) -> None:
        with self._sending:
            for message in messages:
                self.end.writer.send(message)
            while not self.end.flush() and not self.end.peer_gone:
                os.sched_yield()

    def deliver(self, *bodies: bytes) -> None:
        self.send(Deliver([(2, 1, bytes(16) + body) for body in bodies]))

    def expect(self, kind: type) -> Any:
        """Wait for the next message of this type and return it. Other messages remain in ``heard``."""
        position = 0
        while True:
            while position < len(self.heard):
                if type(self.heard[position][1]) is kind:
                    return self.heard.pop(position)[1]
                position += 1
            self.listen()

    def listen(self) -> None:
        """Wait for at least one frame."""
        while not (frames := self.end.receive(8)):
            assert not self.end.peer_gone, f"the engine has gone; its log says {self.lines()}"
            if self.end.sleep_prepare():
                assert select.select([self.end.doorbell], [], [], LIMIT_SECONDS)[0], "the engine says nothing"
                self.end.read_doorbell()
        for frame in frames:
            self.heard += [(frame.ring_id, message) for message in frame.messages]

    def multicasts(self, count: int) -> list[bytes]:
        """Return at least ``count`` further ring messages, without their headers."""
        bodies: list[bytes] = []
        while len(bodies) < count:
            bodies += [body[16:] for body in self.expect(Multicast).bodies]
        return bodies

    def start(self) -> None:
        self.expect(Hello)
        self.send(KeysChanged(0, []))
        self.expect(Ready)

    def serve(self, credit: int = 2 << 20) -> None:
        """Start and synchronise the engine, so that clients can connect."""
        self.start()
        self.end.writer.ring_id = RING
        self._heartbeat.start()
        self.send(Credit(credit), ConfigurationChanged((), (1, 2)))
        self.expect(AdmissionClosed)
        self.complete()

    def complete(self) -> None:
        """Complete the sync round, and wait for the engine's acknowledgement."""
        self.send(SyncComplete())
        self.expect(AdmissionOpened)

    def connect(self) -> BlockingCaller:
        return BlockingCaller("toy", instance=self.instance, timeout=LIMIT_SECONDS)

    def lines(self) -> list[tuple[str, str]]:
        return [(event.level, event.text) for event in read_events(self.log, "TOY") or []]

    def wait_for_end(self) -> list[tuple[str, str]]:
        """Wait until the engine's process closes its doorbell, and return its log lines."""
        while not self.end.peer_gone:
            self.end.receive(8)
            if self.end.sleep_prepare():
                assert select.select([self.end.doorbell], [], [], LIMIT_SECONDS)[0], "the engine does not end"
                self.end.read_doorbell()
        return self.lines()

    def close(self) -> None:
        self._closing.set()
        if self._heartbeat.is_alive():
            self._heartbeat.join()
        self.end.close()
        self.log.close()
        self.listener.close()


def reports(fork_server: ForkServer, count: int) -> list[Report]:
    """Wait for at least ``count`` reports from a fork server, and return them."""
    found: list[Report] = []
    while len(found) < count:
        assert select.select([fork_server], [], [], LIMIT_SECONDS)[0], "the fork server says nothing"
        found += fork_server.read_reports()
        assert not fork_server.closed or len(found) >= count, "the fork server has died"
    return found


@contextmanager
def running_fork_server() -> Iterator[ForkServer]:
    """Run a fork server with the toy engine loaded. On exit, stop it and all its children."""
    server = ForkServer.start()
    try:
        server.load([__name__])
        yield server
    finally:
        assert server.close() == 0
        assert not leftovers(server.pid), "something was left in /dev/shm"


def leftovers(*creators: int) -> list[str]:
    """Return the names in /dev/shm of this process's engine links and of the given processes' IPC files."""
    prefixes = (f"corosyncd-{os.getpid()}-", f"sem.corosyncd-{os.getpid()}-", *(f"qb-{pid}-" for pid in creators))
    return [path.name for path in Path("/dev/shm").iterdir() if path.name.startswith(prefixes)]
