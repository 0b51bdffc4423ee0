"""A fuzzing harness: one real engine in its real host, started, synchronised and with one client.

The rest of the node is simulated. The engine's multicasts are delivered back to it, and its key changes are applied to a real
map, which notifies it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from coroipc.errors import InvalidParameter
from corosyncd.engines.cfg.engine import CfgEngine
from corosyncd.engines.clients import Clients
from corosyncd.engines.cmap.engine import CmapEngine
from corosyncd.engines.cpg.engine import CpgEngine
from corosyncd.engines.engine import Client, Engine, KeyOperation, SharedFile
from corosyncd.engines.host import EngineHost
from corosyncd.engines.mon.engine import MonEngine
from corosyncd.engines.pload.engine import PloadEngine
from corosyncd.engines.quorum.engine import QuorumEngine
from corosyncd.engines.votequorum.engine import VoteQuorumEngine
from corosyncd.engines.wd.engine import WdEngine
from corosyncd.executive.config_map_owner import ConfigMapOwner
from corosyncd.executive.engine_state import EngineState, Phase
from corosyncd.icmap.config_map import ConfigMap
from corosyncd.icmap.values import text, uint32, uint64
from corosyncd.link import messages
from corosyncd.link.codec import TO_EXECUTIVE
from corosyncd.link.frame_writer import FrameWriter
from corosyncd.link.frames import Frame, decode
from corosyncd.log.event import LogEvent
from corosyncd.totem.events import RingId
from tests.support.fake_machine import FakeMachine

ENGINES: Final[tuple[type[Engine], ...]] = (
    CmapEngine,
    CfgEngine,
    CpgEngine,
    QuorumEngine,
    VoteQuorumEngine,
    PloadEngine,
    MonEngine,
    WdEngine,
)
NODE, MEMBERS, RING = 1, (1, 2, 3), RingId(1, 8)
CREDIT: Final = 4 << 20
WORDS_LIMIT: Final = 10_000
"""Maximum number of messages that an engine may send in response to one input."""
EVENTS_LIMIT: Final = 10_000
ROUNDS: Final = 8
"""Maximum rounds of processing the engine's output, which can trigger further output."""
KEYS: Final = {
    "totem.cluster_name": text("fuzz"),
    "quorum.provider": text("corosync_votequorum"),
    **{f"nodelist.node.{index}.nodeid": uint32(number) for index, number in enumerate(MEMBERS)},
    **{f"nodelist.node.{index}.ring0_addr": text(f"10.0.0.{number}") for index, number in enumerate(MEMBERS)},
    "nodelist.local_node_pos": uint32(0),
    "resources.watchdog_device": text("/dev/watchdog"),
}


class LoneEngine(Clients):
    """Created for each input. ``failures`` holds the logged tracebacks of handlers that raised."""

    def __init__(self, engine: type[Engine]) -> None:
        self.now = 1000.0
        self.responses: list[bytes] = []
        self.events: list[bytes] = []
        self.disconnected: list[str] = []
        self.failures: list[str] = []
        self.refused: list[str] = []
        """The reasons in the engine's Refused and Fatal messages, which make the executive stop the engine or the node."""
        self.said = 0
        self.file = b""
        """The content of any file that the client shares."""
        self._writer = FrameWriter(TO_EXECUTIVE)
        self.record = EngineState(engine.description.name)
        self.keeper = ConfigMapOwner(ConfigMap(), lambda: [self.record], lambda changes: None)
        self.keeper.publish(KEYS.items())
        self.host = EngineHost(engine, NODE, None, self._writer, self, self._log, FakeMachine())
        self.host.at(self.now)
        self.host.hello()
        self.work()
        if engine.description.synchronised:
            self.hear(messages.ConfigurationChanged((), MEMBERS), messages.SyncProcess())
            self.work()
            self.hear(messages.SyncActivate())
        self.hear(messages.QuorumChanged(True, MEMBERS, 0), messages.QuorateConfirmed(), messages.SyncComplete())
        self.client = Client(1, 4242, 0, 0)
        self.host.connected(self.client)
        self.work()
        self.said = 0

    def hear(self, *said: messages.ToEngine) -> None:
        """Pass messages from the executive to the engine."""
        self.host.receive(Frame(RING, list(said)))

    def deliver(self, source: int, function: int, body: bytes) -> None:
        """Deliver a ring message."""
        self.hear(messages.Deliver([(source, function, body)]))

    def change(self, operation: KeyOperation) -> int:
        """Change a key on behalf of a client, and return the status."""
        asked = EngineState("client")
        self.keeper.change(asked, 0, [operation])
        self.work()
        (result,) = [message for _ring_id, message in asked.pending_messages if isinstance(message, messages.KeysResult)]
        return result.statuses[0]

    def expire(self) -> None:
        """Advance the clock to the next timer and fire it."""
        due = self.host.next_timer()
        if due is not None:
            self.now = max(self.now, due)
            self.host.at(self.now)
            self.hear(messages.Pong())
            self.host.handle_timer()
            self.work()

    def work(self) -> None:
        """Process the engine's output: reply to its requests and deliver its multicasts back to it."""
        for _ in range(ROUNDS):
            said = list(self._written())
            self.said += len(said)
            multicasts = [body for message in said if isinstance(message, messages.Multicast) for body in message.bodies]
            if not (said or self.record.pending_messages):
                return
            for message in said:
                self._answer(message)
            pending, self.record.pending_messages = self.record.pending_messages, []
            self.hear(*(message for _ring_id, message in pending))
            for body in multicasts:
                self.deliver(NODE, int.from_bytes(body[:2], "little"), body)

    def _written(self) -> Iterator[messages.ToExecutive]:
        self._writer.seal()
        while (pieces := self._writer.head()) is not None:
            self._writer.pop()
            yield from decode(b"".join(pieces), TO_EXECUTIVE).messages

    def _answer(self, message: messages.ToExecutive) -> None:
        record = self.record
        match message:
            case messages.Hello():
                record.describe(message)
                record.phase = Phase.GREETED
                self.keeper.snapshot(record)
            case messages.Ready():
                record.phase = Phase.RUNNING
                record.send(messages.Credit(CREDIT))
            case messages.ChangeKeys(token, operations):
                self.keeper.change(record, token, operations)
            case messages.KeysConfirmed(confirm):
                self.keeper.confirmed(record, confirm)
            case messages.RequestStatistics(token):
                record.send(messages.Statistics(token, {"stats.srp.token_hold_cancel_rx": uint64(7)}))
            case messages.SetQuorate(quorate, members):
                self.hear(messages.QuorumChanged(quorate, members, 0), messages.QuorateConfirmed())
            case messages.Reload(token):
                record.send(messages.Reloaded(token, 1))
            case messages.Refused(reason) | messages.Fatal(_, reason):
                self.refused.append(reason)

    # The engine's clients.

    def respond(self, client: Client, response: bytes) -> None:
        self.responses.append(response)

    def notify(self, client: Client, event: bytes) -> None:
        self.events.append(event)

    def disconnect(self, client: Client, reason: str) -> None:
        self.disconnected.append(reason)

    def take_file(self, client: Client, path: bytes, prefix: str, size: int) -> SharedFile:
        if not 0 < size <= len(self.file):
            raise InvalidParameter(f"the file has {len(self.file)} bytes, and not {size}")
        return _File(self.file, size)

    def _log(self, event: LogEvent) -> None:
        if "Traceback" in event.text:
            self.failures.append(event.text)


class _File:
    """A fake shared file that the client never truncates."""

    def __init__(self, content: bytes, size: int) -> None:
        self._content = bytearray(content)
        self.size = size

    def read(self, offset: int, length: int) -> bytes:
        self._check(offset, length)
        return bytes(self._content[offset : offset + length])

    def write(self, offset: int, data: bytes) -> None:
        self._check(offset, len(data))
        self._content[offset : offset + len(data)] = data

    def close(self) -> None:
        pass

    def _check(self, offset: int, length: int) -> None:
        if not 0 <= offset <= offset + length <= self.size:
            raise InvalidParameter(f"{length} bytes at {offset} of {self.size}")
