"""Observes whether frames are still being lost. The daemon's counters run from its start, so they cannot tell."""

from __future__ import annotations

import select
import time
from contextlib import closing, suppress
from typing import Final

from coroipc.errors import CorosyncError
from corosyncctl.cluster.probe import Probe
from corosyncctl.cluster.snapshot import ANSWER_SECONDS, Hung, Snapshot, time_limit
from libcmap import Cmap, Map

LOST_SHARE: Final = 0.01
FEW_RETRANSMITS: Final = 10
"""The number of retransmits that can occur even on a healthy network, for example while nodes join."""
WATCH_SECONDS: Final = 5.0
_PAUSE_SECONDS: Final = 0.02


def are_many(snapshot: Snapshot) -> bool:
    """Return whether the totals show packet loss at some time since the daemon's start."""
    return (snapshot.frames_resent or 0) > max(FEW_RETRANSMITS, LOST_SHARE * (snapshot.frames_sent or 0))


def _send_test_messages() -> None:
    """An idle ring has no frames to lose. One message is in flight at a time."""
    deadline = time.monotonic() + WATCH_SECONDS
    with suppress(CorosyncError), closing(Probe()) as probe:
        while (remaining := deadline - time.monotonic()) > 0:
            probe.start()
            probe.waiting(remaining)
            _pause(_PAUSE_SECONDS)
    _pause(max(deadline - time.monotonic(), 0))


def _pause(seconds: float) -> None:
    select.select([], [], [], seconds)  # time.sleep fails under libfaketime, with which clock steps are tested.


def watch(snapshot: Snapshot) -> tuple[int, int] | None:
    """Wait, and return the frames retransmitted and sent since the snapshot; None if the daemon no longer responds."""
    _send_test_messages()
    try:
        with time_limit(ANSWER_SECONDS), Cmap(Map.STATS) as statistics:
            now = {key: int(value.value) for key, value in statistics.items("stats.srp.mcast_")}
    except (CorosyncError, Hung):
        return None
    return now["stats.srp.mcast_retx"] - (snapshot.frames_resent or 0), now["stats.srp.mcast_tx"] - (snapshot.frames_sent or 0)
