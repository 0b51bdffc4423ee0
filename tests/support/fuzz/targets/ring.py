"""Fuzzes the Totem core with datagrams in each of its states, and runs the timers that follow.

Claims: nothing raises; a malformed datagram is counted, by reason, or by type if the state ignores that type; the data sent,
delivered and retained because of one input is bounded.
"""

from __future__ import annotations

import copyreg
import pickle
from collections import Counter
from collections.abc import Callable
from functools import partial
from types import MappingProxyType
from typing import Any, Final, cast

from corosyncd.totem import wire
from corosyncd.totem.events import Deliver, Multicast, Unicast
from corosyncd.totem.ring import Ring, State
from corosyncd.totem.statistics import COUNTERS
from tests.support.fuzz import build, corpus
from tests.support.fuzz.recording import Recording
from tests.support.fuzz.target import claim
from tests.support.totem_cluster import Cluster
from tests.support.totem_frames import decode

OWN: Final = 2
"""The node under test. Node 1 is the representative, and node 3 the third member."""
FRAMES_OUT: Final = 4096
"""Maximum number of frames sent for one input, including those sent by timers."""
BYTES_OUT: Final = 8 << 20
KEPT_BYTES: Final = 2 << 20
"""Maximum growth of the core's pickled state for one input."""
TIMERS: Final = 3
"""Number of timers fired after an input with MORE_TIMERS."""
MORE_TIMERS, IN_A_TRAIN = 1, 2
"""Flags in an input's second byte."""


class RingTarget:
    """Input: state index, flags, then one datagram, or two halves received as one GRO batch."""

    def __init__(self) -> None:
        copyreg.pickle(MappingProxyType, _reduce_proxy)
        self.dropped: Counter[str] = Counter()
        states, frames = _history()
        self._states = [(state, restore, _size(restore()), now) for state, (restore, now) in sorted(states.items())]
        self.seeds = [
            bytes((number, flags)) + frame
            for number in range(len(self._states))
            for flags, frame in zip((0, MORE_TIMERS, IN_A_TRAIN) * len(frames), frames, strict=False)
        ]

    def run(self, data: bytes) -> None:
        """Feed the datagram to a copy of the selected state."""
        if len(data) < 2:
            return
        state, restore, size, now = self._states[data[0] % len(self._states)]
        ring = restore()
        flags, frame = data[1], data[2:]
        before, counted = dict(ring.statistics.dropped), _counted(ring)
        ring.receive(frame, (len(frame) + 1) // 2 if flags & IN_A_TRAIN else 0, now)
        if not flags & IN_A_TRAIN:
            claim(_counted(ring) > counted or not _malformed(frame), "a malformed frame is counted")
        sent = self._spend(ring)
        for _ in range(TIMERS if flags & MORE_TIMERS else 0):
            due = ring.next_timer()
            if due is None:
                break
            now = max(now, due)
            ring.handle_timer(now)
            sent = [sum(pair) for pair in zip(sent, self._spend(ring), strict=True)]
        claim(sent[0] <= FRAMES_OUT and sent[1] <= BYTES_OUT, f"{sent[0]} frames of {sent[1]} bytes were sent in {state.name}")
        if len(frame) > 256 or flags & MORE_TIMERS:
            grown = _size(ring) - size
            claim(grown <= KEPT_BYTES, f"the state in {state.name} has grown by {grown} bytes")
        for reason, count in ring.statistics.dropped.items():
            self.dropped[reason.value] += count - before.get(reason, 0)

    def _spend(self, ring: Ring) -> list[int]:
        frames = size = 0
        for output in ring.outputs():
            match output:
                case Multicast(sent):
                    frames += len(sent)
                    size += sum(map(len, sent))
                case Unicast(_, sent_to):
                    frames += 1
                    size += len(sent_to)
                case Deliver(messages):
                    size += sum(len(body) for _, _, body in messages)
                case _:
                    pass
        return [frames, size]


def _snapshot(recording: Recording[Ring]) -> Callable[[], Ring]:
    """Prefer unpickling where it works, because a replay takes over ten times as long."""
    replay = recording.snapshot()
    return replay if build.COMPILED else partial(pickle.loads, pickle.dumps(replay(), 5))


def _size(ring: Ring) -> int:
    return len(pickle.dumps(ring, 5))


def _counted(ring: Ring) -> int:
    """Return the sum of the drop and receive counters."""
    statistics = ring.statistics
    received: int = sum(getattr(statistics, name) for name in COUNTERS if name.endswith("_rx"))
    return received + sum(statistics.dropped.values())


def _malformed(frame: bytes) -> bool:
    try:
        decode(frame)
    except wire.MalformedFrame:
        return True
    return False


def _history() -> tuple[dict[State, tuple[Callable[[], Ring], float]], list[bytes]]:
    """Fail and restart one of three nodes under load. Return node OWN's snapshot in each state, and sample frames."""
    cluster = Cluster(3)
    recording = Recording(partial(Ring, OWN, cluster.parameters, 0, cluster.now))
    cluster[OWN].ring = cast(Ring, recording)
    states: dict[State, tuple[Callable[[], Ring], float]] = {}
    frames: dict[bytes, None] = {}

    def look() -> bool:
        node = cluster[OWN]
        state = node.ring.state
        if state is not State.OPERATIONAL or node.ring.ring_id.sequence > 8:
            states.setdefault(state, (_snapshot(recording), cluster.now))
        return False

    cluster.form()
    for number in (1, 2, 3):
        cluster[number].send(*(bytes([number]) * (200 * piece) for piece in range(20)))
    cluster.run(0.01)
    states[State.OPERATIONAL] = _snapshot(recording), cluster.now
    cluster.passes = lambda sender, receiver, frame: sender != 3
    for number in (1, 2):
        cluster[number].send(*(bytes([number]) * 900 for _ in range(30)))
    cluster.kill(3)
    cluster.run_until(lambda: look() or cluster.formed((1, 2)))
    cluster.passes = lambda sender, receiver, frame: True
    cluster.restart(3)
    cluster.run_until(lambda: look() or cluster.formed((1, 2, 3)))
    for node in cluster.nodes.values():
        frames.update(dict.fromkeys(frame for _, _, frame in node.sent[:: max(1, len(node.sent) // 120)]))
    frames.update(dict.fromkeys(corpus.datagrams()[::20]))
    return states, list(frames)


def _reduce_proxy(proxy: MappingProxyType[Any, Any]) -> tuple[Any, ...]:
    return _proxy, (dict(proxy),)


def _proxy(content: dict[Any, Any]) -> MappingProxyType[Any, Any]:
    return MappingProxyType(content)
