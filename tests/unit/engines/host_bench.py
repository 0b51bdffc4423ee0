"""An engine host with a toy engine and fake clients, whose link the test controls."""

from __future__ import annotations

import struct
from collections.abc import Hashable, Sequence
from typing import Any, ClassVar

from corosyncd.engines.clients import Clients
from corosyncd.engines.engine import (
    Client,
    ConfigurationError,
    Description,
    Engine,
    Host,
    KeyChange,
    MulticastClass,
    SharedFile,
)
from corosyncd.engines.host import EngineHost
from corosyncd.icmap.values import Value, uint64
from corosyncd.link.codec import TO_EXECUTIVE
from corosyncd.link.frame_writer import FrameWriter
from corosyncd.link.frames import Frame, decode
from corosyncd.link.messages import (
    ConfigurationChanged,
    Credit,
    KeysChanged,
    SyncComplete,
    ToEngine,
)
from corosyncd.totem.events import NO_RING, RingId

RING = RingId(1, 4)
CLIENT = Client(7, 4711, 1000, 1000)


class ToyEngine(Engine):
    """Writes down what it is told."""

    description: ClassVar[Description] = Description(
        name="toy",
        service_id=9,
        load_name="corosync_toy",
        title="toy service",
        functions=3,
        requests=4,
        flow_controlled=frozenset({1, 2}),
        one_way=frozenset({2}),
        synchronised=True,
        tracked=("toy.",),
    )
    refuse: ClassVar[str] = ""

    def __init__(self, host: Host, saved_state: bytes | None = None) -> None:
        super().__init__(host, saved_state)
        self.told: list[Any] = []
        self.step_result = True
        self.activate_result = True
        self.events_of_a_message = 0

    def start(self) -> None:
        if self.host.key("toy.refuse") is not None:
            raise ConfigurationError("toy.refuse is set")
        self.told.append("start")

    def configuration_changed(self, transitional: tuple[int, ...], members: tuple[int, ...], ring_id: RingId) -> None:
        self.told.append(("configuration", transitional, members, ring_id))

    def sync_process(self) -> bool:
        self.host.multicast(0, [b"sync data"], MulticastClass.SYNC)
        return self.step_result

    def sync_activate(self) -> bool:
        return self.activate_result

    def sync_abort(self) -> None:
        self.told.append("abort")

    def sync_complete(self) -> None:
        self.told.append("complete")

    def deliver(self, source: int, function: int, message: bytes) -> None:
        if message == b"short":
            raise struct.error("too short")
        if message.startswith(b"bad"):
            raise ValueError(message.decode())
        if message == b"bug":
            raise KeyError("bug")
        self.told.append((source, function, message))
        for _ in range(self.events_of_a_message):
            self.host.notify(CLIENT, message)

    def request(self, client: Client, request_id: int, body: bytes) -> None:
        if body.endswith(b"fail"):
            raise RuntimeError("a bug in a handler")
        self.told.append((client.pid, request_id, len(body)))
        if request_id == 2:
            self.host.multicast(1, [body])
        else:
            self.host.respond(client, b"served")

    def client_gone(self, client: Client) -> None:
        self.host.multicast(2, [b"left"])

    def keys_changed(self, changes: list[KeyChange]) -> None:
        self.told.append([(change.event, change.name) for change in changes])

    def keys_changed_result(self, token: Hashable, statuses: list[int]) -> None:
        self.told.append(("result", token, statuses))

    def quorum_changed(self, quorate: bool, members: tuple[int, ...], ring_id: RingId) -> None:
        self.told.append(("quorum", quorate, members, ring_id))

    def timer(self, token: Hashable) -> None:
        self.told.append(("timer", token))

    def stop(self) -> None:
        self.host.multicast(2, [b"final messages"])


class FakeClients(Clients):
    """Stands where the IPC server does."""

    def __init__(self) -> None:
        self.resumes = 0
        self.responses: list[bytes] = []
        self.events = 0
        self.refusals: list[int] = []
        self.disconnected: list[tuple[int, str]] = []
        self.admission: list[int] = []
        self.accepting: list[bool] = []
        self.clients: list[Client] = []

    def respond(self, client: Client, response: bytes) -> None:
        self.responses.append(response)

    def count_refusal(self, client: Client, status: int) -> None:
        self.refusals.append(status)

    def notify(self, client: Client, event: bytes) -> None:
        self.events += 1

    def disconnect(self, client: Client, reason: str) -> None:
        self.disconnected.append((client.pid, reason))

    def take_file(self, client: Client, path: bytes, prefix: str, size: int) -> SharedFile:
        raise AssertionError("the toy engine takes no files")

    def set_flow_control(self, client: Client, value: int) -> None:
        raise AssertionError("the toy engine leaves flow control alone")

    def set_admission(self, flow: int) -> None:
        self.admission.append(flow)

    def accept(self, accepting: bool) -> None:
        self.accepting.append(accepting)

    def refuse(self, users: Sequence[int], groups: Sequence[int]) -> None:
        raise AssertionError("the toy engine refuses nobody")

    def close_all(self) -> list[Client]:
        return self.clients

    def statistics(self, key: str | None = None) -> dict[str, Value]:
        return {"stats.ipcs.toy": uint64(7)}

    def clear_statistics(self) -> None:
        self.accepting.clear()

    def resume(self):
        self.resumes += 1


class Bench:
    """An engine host with its far end in the test's hands."""

    def __init__(self, engine: type[ToyEngine] = ToyEngine) -> None:
        self.writer = FrameWriter(TO_EXECUTIVE)
        self.programs = FakeClients()
        self.lines: list[tuple[str, str]] = []
        self.host = EngineHost(
            engine, 1, None, self.writer, self.programs, lambda event: self.lines.append((event.level, event.text))
        )
        self.engine: ToyEngine = self.host._engine  # type: ignore[assignment]
        self.ring_id = NO_RING

    def send(self, *messages: ToEngine) -> list[Frame]:
        self.host.receive(Frame(self.ring_id, list(messages)))
        return self.said()

    def said(self) -> list[Frame]:
        self.writer.seal()
        frames = []
        while (pieces := self.writer.head()) is not None:
            frames.append(decode(b"".join(pieces), TO_EXECUTIVE))
            self.writer.pop()
        return frames

    def answers(self, *messages: ToEngine) -> list[type]:
        return [type(message) for frame in self.send(*messages) for message in frame.messages]

    def run(self, credit: int = 1 << 20) -> Bench:
        """Bring the engine to where it serves."""
        self.send(KeysChanged(0, []), Credit(credit))
        self.ring_id = RING
        self.send(ConfigurationChanged((), (1, 2)))
        self.send(SyncComplete())
        self.engine.told.clear()
        return self
