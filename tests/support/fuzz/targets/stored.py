"""Fuzzes the files that persist the ring sequence number and the expected votes.

Claims: loading returns a number or raises a StoreError that names the file; a node can form a ring from any accepted sequence
number.
"""

from __future__ import annotations

import os
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Final

from coroipc.syscalls import memfd_create
from corosyncd.config.ring_parameters import derive
from corosyncd.daemon.children.persistent_counter import StoreError, highest_expected_votes, ring_sequence
from corosyncd.totem.events import Multicast, Unicast
from corosyncd.totem.ring import Ring, State
from corosyncd.totem.wire import MAXIMUM_RING_SEQUENCE
from tests.support.fuzz.target import claim

NODE: Final = 1
STEPS: Final = 12
"""Steps within which a single node must form its ring."""


class StoredTarget:
    """Input: a byte that selects the file, then its content."""

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        # Use a memfd: some file systems flush an existing file when it is truncated.
        self._file = memfd_create("stored number")
        path = Path(f"/proc/self/fd/{self._file}")
        self._files = tuple(replace(stored, path=path) for stored in (ring_sequence(path, NODE), highest_expected_votes(path)))
        self._parameters = derive({}, 1)
        boundary = range(MAXIMUM_RING_SEQUENCE - 2, MAXIMUM_RING_SEQUENCE + 2)
        numbers = (0, 8, 1 << 32, (1 << 62) - 5, (1 << 62) - 4, 1 << 62, 1 << 63, *boundary, (1 << 64) - 1)
        self.seeds = [b"\0" + number.to_bytes(8, "little") for number in numbers] + [
            b"\1" + bytes((5, 0, 0, 0)),
            b"\1\xff\xff\xff\xff",
        ]

    def run(self, data: bytes) -> None:
        """Load the file, as a starting daemon would."""
        if not data:
            return
        stored = self._files[data[0] % 2]
        os.ftruncate(self._file, 0)
        os.pwrite(self._file, data[1:], 0)
        try:
            number = stored.load()
        except StoreError as error:
            claim(str(stored.path) in str(error), "the file is named")
            self.dropped["impossible number"] += 1
            return
        self.dropped["number" if number else "counts as none"] += 1
        if stored is self._files[0]:
            claim(self._forms_a_ring(number), f"a node that starts with ring id {number} forms a ring")

    def _forms_a_ring(self, number: int) -> bool:
        ring, now = Ring(NODE, self._parameters, number, 0.0), 0.0
        ring.start(now)
        for _ in range(STEPS):
            frames = [frame for output in ring.outputs() for frame in _frames(output)]
            for frame in frames:
                ring.receive(frame, 0, now)
            if ring.state is State.OPERATIONAL:
                return True
            due = ring.next_timer()
            if not frames and due is not None:
                now = max(now, due)
                ring.handle_timer(now)
        return False


def _frames(output: object) -> list[bytes]:
    match output:
        case Multicast(frames):
            return list(frames)
        case Unicast(_, frame):
            return [frame]
    return []
