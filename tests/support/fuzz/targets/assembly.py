"""Fuzzes message reassembly. Every frame must yield messages, be counted as dropped, or be buffered within a limit."""

from __future__ import annotations

from collections import Counter

from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.messages.assembly import ASSEMBLY_LIMIT, Assembly
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import MCAST, MalformedFrame, Reason
from tests.support.fuzz import corpus
from tests.support.fuzz.pieces import cut, joined
from tests.support.fuzz.target import claim
from tests.support.totem_frames import decode_packed

FRAMES_EACH = 64
"""Maximum number of frames per input."""


class AssemblyTarget:
    """Feeds ``Assembly.accept``. Input: frames, each prefixed with its length as u16."""

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        frames = [frame for frame in corpus.datagrams() if len(frame) > MCAST.size and frame[3] == 1]
        self.seeds = [joined(frames[start : start + 6]) for start in range(0, len(frames), 3)]

    def run(self, data: bytes) -> None:
        """Process a sequence of frames."""
        effects, statistics = EffectQueue(1), Statistics()
        assembly = Assembly(effects, statistics)
        for frame in cut(data, FRAMES_EACH):
            before = statistics.dropped.copy()
            assembly.accept(frame)
            if _malformed(frame):
                claim(
                    statistics.dropped.get(Reason.PACKING, 0) == before.get(Reason.PACKING, 0) + 1, "a malformed frame is counted"
                )
        size = sum(len(body) for _, _, body in effects.messages)
        claim(size <= len(data), f"{size} bytes of messages came out of {len(data)} bytes of frames")
        claim(size <= FRAMES_EACH * ASSEMBLY_LIMIT, "messages have a limit")
        self.dropped.update({reason.value: count for reason, count in statistics.dropped.items()})


def _malformed(frame: bytes) -> bool:
    """Return whether a frame is truncated or its chunk lengths are inconsistent."""
    if len(frame) < MCAST.size:
        return True
    try:
        decode_packed(frame[MCAST.size :], swapped=frame[0] != 0x70)
    except MalformedFrame:
        return True
    return False
