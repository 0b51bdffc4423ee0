"""Keeps a restarted daemon from cancelling the reset that the other nodes expect of sbd.

Without a disk, Pacemaker assumes that an evicted node is reset by its watchdog. If the node rejoins first, sbd feeds the
watchdog again, and the node's resources run twice. See docs/reference/failover.md, "Restart after a crash".
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from corosyncd import sbd_processes, sbd_settings
from corosyncd.daemon.system import pacemaker
from corosyncd.daemon.system.watchdog_marker import WatchdogMarker
from corosyncd.engines.votequorum import wire
from corosyncd.engines.votequorum.votes import NodeFlag
from corosyncd.engines.wire import decode
from corosyncd.totem.ring import Ring

LONGEST_TIMEOUT: Final = 120
"""Seconds above any advised watchdog timeout. A node that is still running after them is not about to be reset."""
REASON: Final = "this node was evicted after its daemon failed, so sbd must reset it"


def is_relied_on(instance: str) -> bool:
    """Return whether sbd runs without a disk, beside a Pacemaker that has outlived the previous daemon.

    If hidepid hides sbd, only its configuration shows a disk. Ask first before the executive is confined, since it can then
    see neither.
    """
    if (sbd := sbd_processes.inquisitor()) is None:
        return False
    has_disk = sbd_settings.names_a_disk() if sbd_processes.is_hidden(sbd) else sbd_processes.watched_disks(sbd) > 0
    return not has_disk and pacemaker.is_running(instance)


class SbdReset:
    """Decides whether the failure before this start has led to an eviction by nodes that can fence."""

    def __init__(
        self, ring: Ring, instance: str, marker: WatchdogMarker, clock: Callable[[], float], on_due: Callable[[], object]
    ) -> None:
        """``on_due`` is called when the daemon must exit."""
        self._ring = ring
        self._instance = instance
        self._marker = marker
        self._clock = clock
        self._expected_until = clock() + LONGEST_TIMEOUT
        self._heard: set[int] = set()
        self._on_due = on_due

    def delivered(self, source: int, function: int, message: bytes) -> None:
        """Handle a message of the votequorum service.

        A node's first NODEINFO after the merge shows whether it reports quorum without this node. If not, it has fenced
        nobody, and sbd will reset it too unless this node stays. While it waits for a quorum device, it reports its old quorum.
        """
        if function != wire.Function.NODE_INFO or source not in self._ring.evicted_by or source in self._heard:
            return
        try:
            info = decode(wire.NodeInfo, message)
        except struct.error:
            return  # The votequorum engine reports the error.
        if info.node_id != source:
            return
        self._heard.add(source)
        if info.flags & NodeFlag.QUORATE and self._clock() < self._expected_until and is_relied_on(self._instance):
            with suppress(OSError):  # Then the next daemon does not wait, but finds the eviction again.
                self._marker.write(LONGEST_TIMEOUT)
            self._on_due()
