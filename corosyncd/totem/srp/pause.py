"""Catching up after a scheduling pause. See docs/reference/failover.md "Scheduling pauses"."""

from __future__ import annotations

from typing import Final

from corosyncd.totem.srp.gather import lose_token
from corosyncd.totem.srp.state import RingState, State

STALE_FRACTION: Final = 0.5
"""Joins are stale after a pause of this fraction of the token timeout, as upstream (docs/protocol/totem.md §3.4).

With a lower limit, a starved node would drop nearly every join, and miss a consensus that Corosync reaches.
"""


def resume(state: RingState, gap: float, now: float) -> None:
    """Prepare for the frames that were queued during a pause of ``gap`` seconds.

    No deadline is extended: the other members' timers kept running, and they rely on this node giving up in time.
    """
    config = state.config
    state.protections.resumed(now)
    gathering = state.memb_state is State.GATHER
    # In a gather, the others wait a consensus timeout for this node. Until then, their joins are the answers that it waits for.
    state.set_drop_joins(gap > (config.consensus if gathering else STALE_FRACTION * config.token))
    state.statistics.pauses += 1
    # Always log a pause that can take the links down: it is the only evidence that the network was not at fault.
    long = gap > STALE_FRACTION * config.token
    logger = state.effects.logger if long else state.effects.logger.throttled(now)
    logger.notice("process_paused", pause_ms=int(gap * 1000), token_ms=int(config.token * 1000), long=long)
    if not gathering and state.token.lost_at() <= now:
        lose_token(state, now)  # A queued token would otherwise renew the expired timeout.
