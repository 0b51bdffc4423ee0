"""Tells a Pacemaker controller that has given up from one that only delays its work. Both say that they are idle."""

from __future__ import annotations

import time
from typing import Final

from coroipc.library import Deadline
from corosyncctl.guard.sbd import seconds_of
from corosyncctl.pacemaker import tools
from corosyncctl.pacemaker.state import State
from corosyncctl.tool import Failed

QUORUM_DELAY_SECONDS: Final = 6
"""How long the controller stays idle after it has gained quorum (``crm_update_quorum``), and a second for rounding."""
_POLL_SECONDS: Final = 0.5


def longest_delay(state: State) -> float:
    """Return for how many seconds the controller can be idle although it has work."""
    return QUORUM_DELAY_SECONDS + (seconds_of(state.properties.get("transition-delay", "")) or 0)


def after_idle(state: State, seconds: float, deadline: Deadline) -> State | None:
    """Return the state once the controller has been idle for this long, or None as soon as it acts. Raises Failed.

    The status is read again, because the controller may be idle only since it has just finished a fence or a move.
    """
    end = time.monotonic() + seconds
    while tools.is_idle(state.dc, deadline.left()):
        if time.monotonic() >= end:
            if (monitor := tools.read_monitor(deadline.left())) is None:
                raise Failed("crm_mon failed")
            return State(state.cib, monitor)
        time.sleep(min(_POLL_SECONDS, deadline.left()))
    return None
