"""Observes whether frames are still being lost. The daemon's counters run from its start, so they cannot tell."""

from __future__ import annotations

import select
from typing import Final

from corosyncctl.cluster.snapshot import ANSWER_SECONDS, Snapshot, time_limit
from libcmap import Cmap, Map

LOST_SHARE: Final = 0.01
FEW_RETRANSMITS: Final = 10
"""The number of retransmits that can occur even on a healthy network, for example while nodes join."""
WATCH_SECONDS: Final = 5.0


def are_many(snapshot: Snapshot) -> bool:
    """Return whether the totals show packet loss at some time since the daemon's start."""
    return (snapshot.frames_resent or 0) > max(FEW_RETRANSMITS, LOST_SHARE * (snapshot.frames_sent or 0))


def watch(snapshot: Snapshot) -> tuple[int, int]:
    """Wait, and return the frames retransmitted and sent since the snapshot. Raises CorosyncError, Failed."""
    select.select([], [], [], WATCH_SECONDS)  # time.sleep fails under libfaketime, with which clock steps are tested.
    with time_limit(ANSWER_SECONDS), Cmap(Map.STATS) as statistics:
        now = {key: int(value.value) for key, value in statistics.items("stats.srp.mcast_")}
    return now["stats.srp.mcast_retx"] - (snapshot.frames_resent or 0), now["stats.srp.mcast_tx"] - (snapshot.frames_sent or 0)
