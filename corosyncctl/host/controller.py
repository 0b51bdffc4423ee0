"""Tells a Pacemaker controller that has given up from one that only delays its work. Both say that they are idle."""

from __future__ import annotations

import time
from typing import Final
from xml.etree.ElementTree import Element

from coroipc.library import Deadline
from corosyncctl.guard.sbd import seconds_of
from corosyncctl.host import pacemaker
from corosyncctl.tool import Failed

QUORUM_DELAY_SECONDS: Final = 6
"""How long the controller stays idle after it has gained quorum (``crm_update_quorum``), and a second for rounding."""
_POLL_SECONDS: Final = 0.5


def longest_delay(cib: Element) -> float:
    """Return for how many seconds the controller can be idle although it has work."""
    return QUORUM_DELAY_SECONDS + (seconds_of(pacemaker.properties(cib).get("transition-delay", "")) or 0)


def status_after_idle(dc: str, seconds: float, deadline: Deadline) -> Element | None:
    """Return the status once the controller has been idle for this long, or None as soon as it acts. Raises Failed.

    The status is read again, because the controller may be idle only since it has just finished a fence or a move.
    """
    end = time.monotonic() + seconds
    while pacemaker.is_idle(dc, deadline.left()):
        if time.monotonic() >= end:
            if (status := pacemaker.read_monitor(deadline.left())) is None:
                raise Failed("crm_mon failed")
            return status
        time.sleep(min(_POLL_SECONDS, deadline.left()))
    return None
