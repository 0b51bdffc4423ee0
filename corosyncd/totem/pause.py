"""The effect on the ring's deadlines of a scheduling pause, and of a token that waits for a reload.

See docs/reference/failover.md "Scheduling pauses".
"""

from __future__ import annotations

from corosyncd.totem.state import RingState


def resume(state: RingState, gap: float, now: float) -> None:
    """Prepare for the frames that were queued during a pause of ``gap`` seconds.

    The token and consensus deadlines are extended to one retransmit interval from now, so that peers are not failed immediately.
    Queued joins describe an outdated membership and are dropped (docs/protocol/totem.md §3.4).
    """
    timers, config = state.timers, state.config
    grace = now + config.token_retransmit if config.pause_grace else 0.0
    if min(timers.token, timers.heartbeat) <= now:
        # The next token may predate the pause, so only the one after it proves that the ring is intact.
        state.token_may_be_stale = True
    # Stopped timers stay stopped, since STOPPED is infinite.
    timers.token = max(timers.token, grace)
    timers.heartbeat = max(timers.heartbeat, grace)
    timers.consensus = max(timers.consensus, grace)
    timers.overdue = max(timers.overdue, grace)
    state.standstill_since = state.blocked_since = state.lagging_since = now
    state.drop_joins = True
    state.statistics.pauses += 1
    # Always log a pause that exceeds the token timeout: it is the only evidence that the network was not at fault.
    logger = state.effects.logger if gap > config.token else state.effects.logger.throttled(now)
    logger.warning("process_paused", pause_ms=int(gap * 1000), token_ms=int(config.token * 1000))


def wait_begins(state: RingState, now: float) -> None:
    """Restart the token timers for a deliberate wait. A frame that may predate a pause does not extend the timeout."""
    deadline = state.timers.token
    state.start_token_timers(now)
    if state.token_may_be_stale:
        state.timers.token = deadline


def token_forwarded(state: RingState, now: float) -> None:
    """Restart the token timers as a rotation begins. A token that may predate a pause earns only that one rotation."""
    if state.token_has_waited and not state.token_may_be_stale:
        # The other nodes' timeouts ran during the wait. Restarting this one would let it outlast them after a cut.
        state.timers.retransmit = now + state.config.token_retransmit
    else:
        state.start_token_timers(now)
    state.token_has_waited = False
    if state.token_may_be_stale:
        state.token_may_be_stale = False
        timers, config = state.timers, state.config
        rotation = config.token_retransmit + (config.hold if state.ordering.held else 0.0)
        timers.token = min(timers.token, now + rotation) if config.pause_grace else now
