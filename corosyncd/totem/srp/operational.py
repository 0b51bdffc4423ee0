"""The regular token's visit in OPERATIONAL and RECOVERY, and the token hold on an idle ring. ``token`` has the deadlines.

Source: Amir et al. 1995, section 5.2; docs/protocol/totem.md §3.7, §3.9.
"""

from __future__ import annotations

from typing import Final

from corosyncd.totem.events import GatherReason, Queue, RingId
from corosyncd.totem.messages.sort_queue import WINDOW, SortQueue
from corosyncd.totem.protections.view import Regather, Visit
from corosyncd.totem.sequence import MASK, precedes
from corosyncd.totem.srp.commit import install
from corosyncd.totem.srp.gather import detect_merge, enter_gather, regather
from corosyncd.totem.srp.mcast import reform_after_forgery
from corosyncd.totem.srp.ordering import QUIET_VISITS, FrameSource
from corosyncd.totem.srp.state import RingState, State
from corosyncd.totem.srp.timers import STOPPED
from corosyncd.totem.traffic.control import Announcement
from corosyncd.totem.wire import (
    OrfToken,
    Reason,
    TokenHoldCancel,
    decode_orf_token,
    decode_token_hold_cancel,
    encode_orf_token,
    encode_token_hold_cancel,
    ring_id,
)

BRIEF_HOLDS: Final = 4
BRIEF_HOLD: Final = 0.1
"""Seconds for each of the first holds while a member lacks frames. By their end, knet has verified the path MTU."""


class _Nothing:
    """An empty frame source, used until the new configuration has been delivered to the application."""

    def backlog(self) -> int:
        return 0

    def take(self, limit: int, seq: int, this_seqno: int, ring: RingId, budget: int) -> list[bytes]:
        return []


NOTHING: Final = _Nothing()


def token(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Receive the token. This is the daemon's hottest path."""
    queue = state.queue if state.recovery is None else state.recovery.queue
    state.statistics.orf_token_rx += 1
    arrived = decode_orf_token(frame, swapped)
    if not _accept(state, arrived, queue, now):
        return
    paced_until = now
    if state.traffic.may_pace(now) and state.recovery is None:
        paced_until = state.traffic.paced_until(bool(arrived.rtr), state.packer.backlog(), state.packer.backlog_bytes())
    if not state.token.defers(arrived, paced_until, now):
        _visit(state, arrived, queue, now)


def visit_deferred(state: RingState, token: OrfToken, now: float) -> None:
    """Visit a token that has waited here. Frames that arrived meanwhile may have made it invalid."""
    queue = state.queue if state.recovery is None else state.recovery.queue
    if _accept(state, token, queue, now):
        _visit(state, token, queue, now)


def _visit(state: RingState, arrived: OrfToken, queue: SortQueue, now: float) -> None:
    advanced = state.ordering.observe_seq(arrived.seq, queue.ring_id[0] == state.node_id)
    state.timers.visited(not advanced, now + state.config.merge)
    leaving = _send_frames(state, arrived, queue, now)
    state.traffic.end_visit(state.ordering.aru_count > 0, state.token.was_late, now)
    if _check_progress(state, arrived, leaving, queue, now):
        _end_visit(state, leaving, queue, now)


def _accept(state: RingState, token: OrfToken, queue: SortQueue, now: float) -> bool:
    """Return whether the token is valid; drop it if it is foreign, a duplicate or out of range."""
    if not queue.is_of(token.ring_representative, token.ring_sequence):
        state.statistics.drop(Reason.TOKEN_FOREIGN)
        return False
    if not precedes(state.ordering.token_seq_seen, token.token_seq):
        state.statistics.drop(Reason.TOKEN_DUPLICATE)
        return False
    if ((token.seq - queue.high_seq) & MASK) >= WINDOW:
        _impossible_seq(state, token, queue, now)
        return False
    return True


def _send_frames(state: RingState, arrived: OrfToken, queue: SortQueue, now: float) -> OrfToken:
    """Multicast retransmits and new frames within the send budget (steps A to H); return the updated token."""
    ordering, recovery, traffic, successor = state.ordering, state.recovery, state.traffic, state.token.successor
    source: FrameSource = recovery if recovery is not None else NOTHING if state.delivery.installing else state.packer
    distorted = bool(arrived.rtr or ordering.missing) or state.token.rested
    budget = traffic.begin_visit(distorted, len(queue.senders), state.delivery.delivered, now)
    if state.packer.backlog_bytes():
        state.packer.resize(traffic.frame_size(budget, now))
    retransmit_budget = traffic.retransmit_budget(budget) if arrived.rtr else 0
    frames, leaving = ordering.visit(arrived, queue, source, successor, recovery is None, budget, retransmit_budget)
    if traffic.adapt_to_loss(bool(arrived.rtr or leaving.rtr), frames, ordering.retransmits, now) and not ordering.standstill:
        ordering.restart_idle_count()
        ordering.wake()
    traffic.space(arrived.rtr, frames, ordering.retransmits, len(queue.members))
    if frames or not ordering.held:
        traffic.sent(ordering.new_bytes, ordering.retransmitted_bytes, now)
    if frames:
        state.statistics.mcast_rx += len(frames)
        if successor == state.node_id and recovery is None:
            _announce_singleton(state, frames, now)
        else:
            state.effects.multicast(frames)
    return leaving


def _announce_singleton(state: RingState, frames: list[bytes], now: float) -> None:
    announcement = state.traffic.announcement(state.ordering.new_bytes, now)
    if announcement is Announcement.FRAMES:
        state.effects.multicast(frames)
    else:
        state.effects.withhold(frames)
    if announcement is Announcement.MERGE_DETECT:
        detect_merge(state)


def _check_progress(state: RingState, arrived: OrfToken, leaving: OrfToken, queue: SortQueue, now: float) -> bool:
    """Diagnose lost frames and stalls; return False if the ring is being re-formed as a result."""
    ordering = state.ordering
    if ordering.missing or state.diagnostics.until > now:
        state.diagnostics.visited(ordering.missing, queue, state.config.token, now)
    if ordering.failed_to_receive:
        return not regather(state, Regather(GatherReason.FAILED_TO_RECEIVE), now)
    recovery = state.recovery
    if ordering.standstill and queue.aru == arrived.seq and recovery is None and not ordering.backlog_reported:
        ordering.excuse_standstill()
    if not ordering.standstill and not ordering.aru_count:
        return True
    visit = Visit(
        arrived,
        leaving,
        queue.members,
        queue.aru,
        ordering.standstill,
        ordering.aru_count,
        ordering.asked,
        transitional=state.membership.members if recovery is None else recovery.transitional,
        ahead=() if recovery is None else recovery.ahead,
        waits_for_all=recovery is None and (state.packer.in_use is Queue.SYNC or state.delivery.awaits_stability(queue)),
    )
    return not regather(state, state.protections.check_stall(state.view(), visit, now), now)


def _end_visit(state: RingState, token: OrfToken, queue: SortQueue, now: float) -> None:
    """Forward the token, then install a recovered ring or start a requested gather."""
    ordering, recovery = state.ordering, state.recovery
    if recovery is not None:
        token = recovery.visit(token)
    elif ordering.held and not ordering.standstill and state.delivery.awaits_stability(queue):
        # The token's aru is advancing again, and a safe message needs another rotation before it can be delivered.
        cancel_hold(state)
    if state.token.forward(encode_orf_token(token), queue.ring_id[0] == state.node_id and ordering.held, now):
        state.statistics.orf_token_tx += 1
        if not ordering.held:
            state.traffic.token_sent(now)
            _expect_token(state, now)
        _rest_if_idle(state, now)
    elif token.aru != token.seq and state.fragmenting and state.config.loss_adaptation:
        holds = ordering.seq_unchanged - state.config.seqno_unchanged_const
        if 0 < holds <= BRIEF_HOLDS:
            state.token.shorten_hold(now + BRIEF_HOLD)
    state.statistics.token_received(ordering.backlog_reported, now)
    if recovery is not None and recovery.complete:
        install(state, recovery, now)
    elif state.protections.token_visited():
        enter_gather(state, GatherReason.INTERFACE_CHANGE, now)


def _rest_if_idle(state: RingState, now: float) -> None:
    """Carry out traffic control's plan for a token that has just been forwarded."""
    ordering, token = state.ordering, state.token
    idle_visits = ordering.seq_unchanged if ordering.is_idle() and state.recovery is None else 0
    rests, holds_soon = state.traffic.plan_rest(idle_visits, token.absence, now - token.lost_at_rest)
    if rests:
        token.rest()
    if holds_soon:
        ordering.end_idle_count()


def request_gather(state: RingState, now: float) -> None:
    """Re-form the ring: now if an early gather is safe, and otherwise after a full rotation."""
    if state.protections.may_gather_early():
        enter_gather(state, GatherReason.INTERFACE_CHANGE, now)
    elif state.protections.request_gather():
        cancel_hold(state)


def _impossible_seq(state: RingState, token: OrfToken, queue: SortQueue, now: float) -> None:
    """Drop a token whose seq is too far ahead, or lower than that of a frame already received.

    If the seq is also lower than at the last visit, the token is forged; otherwise the frame is (§3.7).
    """
    state.statistics.drop(Reason.TOKEN_RANGE)
    last, too_low = queue.frames.get(queue.high_seq), precedes(token.seq, queue.high_seq)
    if last and too_low and state.recovery is None and not precedes(token.seq, state.ordering.last_seq):
        reform_after_forgery(state, last, now)


def _expect_token(state: RingState, now: float) -> None:
    state.token.expect(state.traffic.late_timeout(state.token.successor), now)


def token_late(state: RingState, now: float) -> None:
    """Retransmit a token that has taken much longer than a typical rotation."""
    cancels = state.traffic.token_late(now)
    state.token.retransmit_early()
    _expect_token(state, now)
    # Another member's hold cancel must cause no further one. Over a slow path, two members would keep waking each other.
    if cancels and state.memb_state is State.OPERATIONAL and not state.ordering.held:
        cancel_hold(state)


def token_discarded(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Drop a token that arrives in GATHER or COMMIT, even if its ring id matches."""
    state.statistics.orf_token_rx += 1
    state.statistics.drop(Reason.TOKEN_DISCARDED)


def want_token(state: RingState) -> None:
    """Get the token moving for a new message: now if it is held, and as soon as it is late if a member may let it rest."""
    if state.ordering.held:
        cancel_hold(state)
    elif state.ordering.seq_unchanged >= QUIET_VISITS and state.traffic.may_end_rest():
        state.traffic.token_wanted()
        state.token.end_rest()


def cancel_hold(state: RingState) -> None:
    """Ask the representative, which may be this node, to release the token: there are messages to send."""
    state.ordering.wake()
    state.traffic.token_wanted()
    cancel = TokenHoldCancel(0, state.node_id, 0, *state.ring_id)
    state.effects.multicast_and_loop(encode_token_hold_cancel(cancel))
    state.statistics.token_hold_cancel_tx += 1


def hold_cancel(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Process a hold cancel: reset the count of idle visits, and release the token if this node holds it."""
    if not swapped and state.protections.owns(frame):  # The quarantine's frames have this type, so that Corosync ignores them.
        regather(state, state.protections.receive(state.view(), frame, state.drop_joins, now), now)
        return
    state.statistics.token_hold_cancel_rx += 1
    if state.memb_state is State.GATHER or ring_id(cancel := decode_token_hold_cancel(frame, swapped)) != state.ring_id:
        return
    if cancel.nodeid != state.node_id:
        state.traffic.token_wanted_elsewhere()
    state.ordering.restart_idle_count()
    state.token.end_idle_hold(now)
    if state.traffic.may_end_rest():
        state.token.end_rest()
    if state.token.late_at == STOPPED and state.token.is_away() and state.memb_state is State.OPERATIONAL:
        _expect_token(state, now)
