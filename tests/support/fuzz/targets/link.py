"""Fuzzes the engine link's frame decoder. A frame must raise ValueError or survive a round trip."""

from __future__ import annotations

from collections import Counter

from corosyncd.icmap.changes import KeyChange, Track
from corosyncd.icmap.values import NO_VALUE, uint32, uint64
from corosyncd.link import messages
from corosyncd.link.codec import TO_ENGINE, TO_EXECUTIVE
from corosyncd.link.frames import Frame, decode
from corosyncd.totem.events import RingId
from corosyncd.totem.messages import runs
from tests.support.fuzz.link_frames import entries_of, entry, frame_of
from tests.support.fuzz.target import claim
from tests.support.fuzz.targets.engine_messages import SAID

CODECS = (TO_ENGINE, TO_EXECUTIVE)
TOLD = (
    messages.Deliver([(1, 3, b"12345"), (2, 0, b"678")]),
    messages.ConfigurationChanged((1,), (1, 2)),
    messages.KeysChanged(0, [KeyChange(Track.ADD, "a.b", uint32(1), NO_VALUE)]),
    messages.Credit(1 << 20),
    messages.KeysResult(1, (1, 12)),
    messages.QuorumChanged(True, (1, 2), 1),
    messages.Statistics(1, {"stats.srp.x": uint64(0)}),
)


def unbatched(frame: Frame) -> Frame:
    """Put each multicast in a batch of its own, because a run's boundaries carry no meaning and are not re-encoded."""
    singles = []
    for message in frame.messages:
        if type(message) is messages.Multicast:
            singles += [messages.Multicast(message.kind, [body]) for body in message.bodies]
        else:
            singles.append(message)
    return frame._replace(messages=singles)


class LinkTarget:
    """Input: the direction, then the chunk."""

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        self.seeds = []
        for direction, told in enumerate((TOLD, SAID)):
            entries = [entries_of(CODECS[direction], message) for message in told]
            alone = [frame_of(RingId(1, 4), [each]) for each in entries]
            together = frame_of(RingId(1, 4), entries)
            self.seeds += [bytes((direction,)) + chunk for chunk in (*alone, together)]
        run = runs.join([bytes(16), bytes(17)])
        self.seeds.append(b"\1" + frame_of(RingId(1, 4), 2 * [entry(run, messages.RUN)]))

    def run(self, data: bytes) -> None:
        """Decode and re-encode one chunk."""
        if not data:
            return
        codec = CODECS[data[0] % 2]
        try:
            frame = decode(data[1:], codec)
        except ValueError as error:
            self.dropped[type(error).__name__] += 1
            return
        chunk = frame_of(frame.ring_id, [entries_of(codec, message) for message in frame.messages])
        claim(unbatched(decode(chunk, codec)) == unbatched(frame), "a frame is read as it was written")
