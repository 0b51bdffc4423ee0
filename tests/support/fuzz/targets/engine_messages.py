"""Fuzzes the executive with messages from a compromised engine.

Claims: a frame is either handled, or rejected with ValueError, after which the engine is killed and the node continues. The
resulting work is bounded.
"""

from __future__ import annotations

from collections import Counter
from typing import Any, Final, cast

from msgpack import ExtraData, unpackb

from corosyncd.icmap.changes import KeyOperation
from corosyncd.icmap.rules import EXPECTED_VOTES_BARRIER
from corosyncd.icmap.values import text, uint32, uint64
from corosyncd.link import messages
from corosyncd.link.codec import TO_EXECUTIVE, pack
from corosyncd.link.frames import decode
from tests.support.executive_cluster import ScriptedNode
from tests.support.fuzz.link_frames import entry, frame_of
from tests.support.fuzz.pieces import cut, joined
from tests.support.fuzz.target import LARGEST_INPUT, claim
from tests.support.fuzz.targets.executive import RING, WORDS_LIMIT, configured_node

IN_A_ROUND, OF_ANOTHER_RING = 1, 2
"""Flags in an input's second byte."""
HEAD: Final = 2
WORDS_EACH: Final = 16
ARGUMENTS_EACH: Final = 8
FOREIGN: Final = RING._replace(sequence=RING.sequence + 4)
BODY: Final = (2 << 16 | 1).to_bytes(16, "little")
"""A CPG ring message."""
KEY: Final = "resources.process.7.state"
COUNTERS: Final = {"stats.ipcs.service2.77.0x1.requests": uint64(0), "stats.ipcs.cpg\0closed": uint64(0)}
SAID: Final[tuple[messages.ToExecutive, ...]] = (
    messages.Hello(2, "corosync_cpg", "groups", 4, 4, True, 1, ("resources.",), ((3, True),)),
    messages.Ready(),
    *(messages.Multicast(kind, [BODY]) for kind in range(3)),
    messages.AdmissionClosed(),
    messages.SyncProcessDone(),
    messages.SyncActivated(),
    messages.Consumed(16),
    *(messages.ChangeKeys(1, [KeyOperation(kind, KEY, uint32(1), 1, False)]) for kind in ("set", "delete", "adjust")),
    messages.ChangeKeys(None, [KeyOperation("set", "runtime.force_gather", text("yes"), permission=False)]),
    messages.ChangeKeys(None, [KeyOperation("set", EXPECTED_VOTES_BARRIER, uint32(1), permission=False)]),
    messages.KeysConfirmed(1),
    messages.Alive(),
    messages.SetQuorate(True, (1, 2)),
    messages.SetMajority(((1, 1), (2, 3)), 3),
    messages.QuorumConfirmed(1),
    messages.SaveState(b"kept"),
    messages.RequestStatistics(1),
    messages.Statistics(1, COUNTERS),
    messages.ClearStatistics("all"),
    messages.Reload(1),
    messages.ReopenLogs(),
    messages.RequestShutdown("reason"),
    messages.Fatal(15, "reason"),
    messages.Refused("reason"),
    messages.Stopped(),
    messages.ConnectionChanged(True, COUNTERS),
    messages.AdmissionOpened(),
)
"""One instance of every message, with realistic arguments."""
READY, MULTICAST = 2, 3


class EngineMessagesTarget:
    """Input: engine, flags, then length-prefixed messages, each a type byte and length-prefixed msgpack arguments.

    Mutation therefore mostly changes values and keeps the framing intact. The ``link`` target covers malformed frames.
    """

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        entries = [_word_of(message) for message in SAID]
        self.seeds = [
            bytes((engine, flags)) + joined(map(_packed, words))
            for engine in range(5)
            for flags in (0, IN_A_ROUND)
            for words in (*([word] for word in entries), entries[-12:-10], entries[:12])
        ]

    def run(self, data: bytes) -> None:
        """Pass one frame to the executive, then let the node run."""
        if len(data) < HEAD:
            return
        words = [_word(piece) for piece in cut(data[HEAD:], WORDS_EACH)]
        ring_id = FOREIGN if data[1] & OF_ANOTHER_RING else RING
        chunk = frame_of(ring_id, map(_entries, words))
        node = configured_node(in_a_round=bool(data[1] & IN_A_ROUND))
        engine = list(node.engines.values())[data[0] % len(node.engines)]
        node.send(node.engines["cmap"], messages.RequestStatistics(1))
        try:
            node.executive.receive(engine.name, decode(chunk, TO_EXECUTIVE), node.now)
        except ValueError as error:
            self.dropped[type(error.__cause__).__name__] += 1
            node.kill(engine)
        _go_on(node)
        self.dropped.update({reason: count for reason, count in node.executive.router.dropped.items() if count})


def _packed(word: list[object]) -> bytes:
    return bytes((cast(int, word[0]),)) + joined(map(pack, word[1:]))


def _word(piece: bytes) -> list[Any]:
    kind = piece[0] if piece else READY
    word = [kind, *map(_argument, cut(piece[1:], ARGUMENTS_EACH))]
    fits = len(word) == 3 and type(word[2]) is list and all(type(size) is int and 0 <= size < LARGEST_INPUT for size in word[2])
    if kind == MULTICAST and not (fits and type(word[1]) is int and 0 <= word[1] < 1 << 31):
        return [kind, 0, []]  # These arguments cannot be encoded as a frame.
    return word


def _argument(piece: bytes) -> Any:
    try:
        return unpackb(piece, unicode_errors="surrogateescape")
    except ExtraData as more:
        return more.unpacked
    except ValueError:
        return None


def _word_of(message: Any) -> Any:
    if isinstance(message, messages.Multicast):
        return [MULTICAST, message.kind, [len(body) for body in message.bodies]]
    return _argument(TO_EXECUTIVE.encode(message))


def _entries(word: list[Any]) -> bytes:
    if word[0] == MULTICAST:
        return b"".join(entry(BODY[:size].ljust(size, b"x"), word[1]) for size in word[2])
    return entry(pack(word))


def _go_on(node: ScriptedNode) -> None:
    """Let the node run: reply for the engines, deliver ring messages, advance the clock and request statistics."""
    executive = node.executive
    for step in range(2, 5):
        words = sum(len(record.pending_messages) for record in executive.engines.values()) + len(node.ring.order)
        claim(words <= WORDS_LIMIT, f"what a frame brings about is bounded: {words} words")
        node.settle()
        running = [node.engines[name] for name, record in executive.engines.items() if record.running]
        for engine in running:
            node.send(engine, messages.Statistics(step - 1, COUNTERS))
        while node.ring.order:
            executive.deliver([node.ring.order.popleft()], node.now)
        executive.ring_advanced(node.now)
        node.now += 1.0
        executive.handle_timer(node.now)
        if node.engines["cmap"] in running:
            node.send(node.engines["cmap"], messages.RequestStatistics(step))
