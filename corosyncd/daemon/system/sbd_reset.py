"""Keeps a restarted daemon from cancelling the reset that the other nodes expect of sbd.

Without a disk, Pacemaker assumes that an evicted node is reset by its watchdog. If the node rejoins first, sbd feeds the
watchdog again, and the node's resources run twice. See docs/reference/failover.md, "Restart after a crash".
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from corosyncd import sbd_processes
from corosyncd.daemon.system import pacemaker
from corosyncd.daemon.system.watchdog_marker import WatchdogMarker

LONGEST_TIMEOUT: Final = 120
"""Seconds above any advised watchdog timeout. A node that is still running after them is not about to be reset."""
REASON: Final = "this node was evicted after its daemon failed, so sbd must reset it"


def is_relied_on(instance: str) -> bool:
    """Return whether sbd runs without a disk, beside a Pacemaker that has outlived the previous daemon."""
    sbd = sbd_processes.inquisitor()
    return sbd is not None and not sbd_processes.watched_disks(sbd) and pacemaker.is_running(instance)


class SbdReset:
    """The reset that is expected if the failure before this start has led to an eviction."""

    def __init__(self, marker: WatchdogMarker, now: float) -> None:
        self._marker = marker
        self.expected_until: Final = now + LONGEST_TIMEOUT

    def hold_next_start(self) -> None:
        """Make the next daemon wait for the reset. If that fails, it finds the eviction again."""
        with suppress(OSError):
            self._marker.write(LONGEST_TIMEOUT)
