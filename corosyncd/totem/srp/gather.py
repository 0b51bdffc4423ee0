"""The GATHER state: detecting that the membership must change, and reaching consensus on the next one.

Source: Amir et al. 1995, section 6.2 and figures 3 to 6; docs/protocol/totem.md §3.4.
The proc and failed sets are in ``membership``.
"""

from __future__ import annotations

from math import inf
from typing import Final

from corosyncd.totem import wire
from corosyncd.totem.events import GatherReason, RingId
from corosyncd.totem.protections.view import Regather
from corosyncd.totem.srp.commit import enter_commit
from corosyncd.totem.srp.membership import Verdict
from corosyncd.totem.srp.state import RingState, State
from corosyncd.totem.wire import MembJoin, Reason

CONTINUOUS_GATHER_LIMIT: Final = 3
"""Consecutive gathers without a ring after which the log suggests checking the firewall."""
PARTING_JOINS: Final = 10
"""Join periods after which a node that cannot receive frames forms a ring of its own.

A short wait is enough, because the other members continue without the node as soon as its first join arrives.
"""


def enter_gather(state: RingState, reason: GatherReason, now: float, cause: MembJoin | None = None) -> None:
    """Enter GATHER: send this node's proc and failed sets, and wait for matching joins (§3.4).

    ``cause`` is the join that led here, if any.
    """
    membership, config = state.membership, state.config
    state.close_ring()
    for node in state.protections.gather_began(state.view(), reason, cause, state.token.lost_at(), now):
        membership.add(node)
    _fail_excluded(state)
    timeout = min(config.consensus, PARTING_JOINS * config.join) if membership.failed_to_receive else config.consensus
    state.shift_to_gather(now + timeout)
    schedule_join(state, now)
    state.effects.logger.debug("gather_entered", code=reason.value, reason=reason.name.lower())


def regather(state: RingState, decision: Regather | None, now: float) -> bool:
    """Enter GATHER if the protections have decided to form a new ring, and return whether they have."""
    if decision is None:
        return False
    if decision.reason is GatherReason.FAILED_TO_RECEIVE:
        state.diagnostics.failed_to_receive(state.node_id, now)
        state.membership.fail_to_receive()
    state.membership.add_failed(decision.failed)
    enter_gather(state, decision.reason, now)
    return True


def _fail_excluded(state: RingState, join: MembJoin | None = None) -> bool:
    """Add the nodes that the protections exclude to the failed set; return whether it changed."""
    return state.membership.add_failed(state.protections.failed(state.view(), join))


def schedule_join(state: RingState, now: float) -> None:
    """Send a join, now or after a delay, and restart the Join timeout."""
    if state.timers.schedule_join(state.config, state.protections.no_join_before(), now):
        send_join(state)


def send_join(state: RingState) -> None:
    """Multicast a join with this node's proc and failed sets."""
    membership = state.membership
    join = wire.memb_join(
        sender=state.node_id,
        ring_seq=state.ring_id.sequence,
        proc=tuple(membership.proc),
        failed=tuple(membership.failed),
        marked=state.protections.marks_joins(membership.members),
    )
    # The join is also looped back, so that a lone node reaches consensus when it receives its own join, after any earlier joins
    # from other nodes.
    if state.effects.multicast_join(join):
        state.statistics.memb_join_tx += 1


def send_leave(state: RingState) -> None:
    """Send a leave: a join with this node in its failed set and node id 0 in its header (§3.10)."""
    node, membership = state.node_id, state.membership
    proc = tuple(other for other in membership.proc if other != node)
    failed = (*(other for other in membership.failed if other != node), node)
    leave = wire.memb_leave(sender=node, ring_seq=state.ring_id.sequence, proc=proc, failed=failed)
    state.effects.multicast([wire.encode_memb_join(leave)])
    state.statistics.memb_join_tx += 1


def _suspect_firewall(state: RingState, silent: tuple[int, ...], now: float) -> None:
    """Count a gather that formed no ring. After CONTINUOUS_GATHER_LIMIT in a row, log that a firewall may be the cause."""
    statistics = state.statistics
    statistics.continuous_gather += 1
    if statistics.continuous_gather > CONTINUOUS_GATHER_LIMIT:
        statistics.firewall_enabled_or_nic_failure = 1
        state.diagnostics.no_ring(statistics.continuous_gather, silent, state.protections.heard(silent), now)


def _join(state: RingState, frame: bytes, swapped: bool, now: float) -> MembJoin | None:
    """Decode a join, record its ring sequence number, and return it as the protections admit it, or None if it is to be ignored.

    If the protections decide that this node must withdraw, its sets are also reset, so that it forms a ring of its own.
    """
    if state.config.join_flood_limit and state.protections.is_flood(frame, now):
        state.statistics.drop(Reason.JOIN_FLOOD)
        return None
    decoded = wire.decode_memb_join(frame, swapped)
    state.statistics.memb_join_rx += 1
    membership, view = state.membership, state.view()
    if wire.is_exit_notice(decoded):  # Unlike a join, it is still true after a pause.
        return decoded if state.protections.admits_exit_notice(view, decoded) else None
    if state.drop_joins:
        state.statistics.drop(Reason.STALE_JOIN)
        return None
    join, withdraws = state.protections.check_join(view, decoded, now)
    if withdraws:
        membership.reset_to_self()
        membership.restart()
        state.timers.join_now(now)  # The looped-back join forms a ring of one.
    if join is None:
        return None
    timeout = inf if state.memb_state is State.OPERATIONAL else state.config.token
    if not membership.observe_ring_seq(join.system_from, join.ring_seq, timeout, now):
        state.diagnostics.implausible_sequence(join.system_from, join.ring_seq, membership.ring_sequence_max, now)
    state.diagnostics.joined(join.system_from, now)
    if join.nodeid and join.system_from in join.failed and join.system_from != state.node_id:
        state.diagnostics.failed_to_receive(join.system_from, now)
    return join if state.protections.admits_join(view, join, now) else None


def _defers_merge(state: RingState) -> bool:
    """Return whether to ignore other rings for now, because this ring is so new that its token has not yet returned.

    A node that has just been dropped asks to merge at exactly that time, when some members may not have installed the ring. A
    gather would report those members as failed. This applies only while the quarantine is enforced.
    """
    return state.just_installed() and state.protections.enforces_quarantine()


def join_operational(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Enter GATHER on a join, unless the join is stale or lists this node as failed."""
    join = _join(state, frame, swapped, now)
    if join is None:
        return
    membership = state.membership
    known = join.system_from in membership.members
    # Ignore a leave from a non-member, which changes nothing, and a member's join that predates this ring.
    stale = join.ring_seq < state.ring_id.sequence if known else not join.nodeid or _defers_merge(state)
    if state.node_id in join.failed or stale:
        state.statistics.drop(Reason.JOIN_IGNORED)
        return
    verdict = membership.process_join(join)
    reason = GatherReason.JOIN_CHANGED_SETS if verdict is Verdict.CHANGED else GatherReason.JOIN_OPERATIONAL
    _gather_with(state, join, reason, now)


def join_gather(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Process a join in GATHER: restart the gather if this node's sets change, or else count the join towards consensus."""
    join = _join(state, frame, swapped, now)
    if join is None:
        if _fail_excluded(state):
            enter_gather(state, GatherReason.JOIN_CHANGED_SETS, now)
        return
    if _overtakes_consensus_timeout(state, join, now):
        state.membership.add_failed(state.membership.silent())
    verdict = state.membership.process_join(join)
    if _fail_excluded(state, join) or verdict is Verdict.CHANGED:
        _gather_with(state, join, GatherReason.JOIN_CHANGED_SETS, now)
    else:
        state.protections.follow_mark(join, state.membership.members, state.ring_id.sequence)
        follow(state, verdict, now)


def _overtakes_consensus_timeout(state: RingState, join: MembJoin, now: float) -> bool:
    """Return whether a member's join lists this node as failed just when this node's own consensus timeout is due.

    The caller then fails the silent nodes, as the timeout would have. Both ends of a broken path time out together, so the join
    can arrive just before the timeout and restart it. This node would then keep its quorum for another consensus timeout after
    its eviction.

    A timeout that has been extended also counts as due. The sender's extension has ended, so this node's protects nobody.
    """
    membership, sender = state.membership, join.system_from
    same_ring = sender in membership.members and join.ring_seq == state.ring_id.sequence
    fails_this_node = state.node_id in join.failed and sender not in membership.failed and not membership.failed_to_receive
    return same_ring and fails_this_node and state.timers.unextended_consensus <= now + state.config.join


def _gather_with(state: RingState, join: MembJoin, reason: GatherReason, now: float) -> None:
    """Enter GATHER because of a join, and count it towards consensus if it matches this node's new sets.

    Upstream instead waits one join interval for the join to be repeated.
    """
    enter_gather(state, reason, now, join)
    follow(state, state.membership.process_join(join), now)


def follow(state: RingState, verdict: Verdict, now: float) -> None:
    """Act on the verdict about a join: if it calls for a new ring, create the commit token and enter COMMIT.

    Nothing happens while a failed member may still be using the old ring.
    """
    if verdict is Verdict.CREATE_RING and not state.protections.delays_commit(now):
        if now < state.protections.no_join_before():
            send_join(state)  # Otherwise a node that hears only this one would not learn of its eviction, and keep its quorum.
        if state.membership.failed_to_receive:
            state.membership.reset_to_self()
        enter_commit(state, state.membership.create_commit_token(), now)


def join_forming(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Process a join in COMMIT or RECOVERY: return to GATHER if a member of the forming ring is gathering again."""
    join = _join(state, frame, swapped, now)
    if state.memb_state is State.COMMIT and _fail_excluded(state):
        # The ring that is being formed needs a link that has just been found broken.
        enter_gather(state, GatherReason.JOIN_COMMIT, now)
        return
    if join is None:
        return
    membership = state.membership
    if join.system_from not in state.new_members:
        state.statistics.drop(Reason.JOIN_IGNORED)
        return
    if join.ring_seq >= state.ring_id.sequence:
        membership.merge_restarted_join(join)
    elif state.memb_state is not State.COMMIT or not membership.asks_for_more(join):
        state.statistics.drop(Reason.JOIN_IGNORED)
        return
    membership.process_join(join)
    _fail_excluded(state, join)
    if state.memb_state is State.RECOVERY:
        state.statistics.recovery_token_lost += 1
        enter_gather(state, GatherReason.JOIN_RECOVERY, now, join)
    else:
        enter_gather(state, GatherReason.JOIN_COMMIT, now, join)


def expire_consensus(state: RingState, reason: GatherReason, now: float) -> None:
    """Handle the consensus timeout, or the token timeout in GATHER.

    Usually the silent nodes are failed and the gather restarts. If consensus has already been reached, this node waits for the
    commit token instead. The protections may extend the timeout, to give a silent member time to give up the old ring.
    """
    membership = state.membership
    silent = membership.silent()
    not_before = state.protections.consensus_not_before(membership.members, silent, now)
    if now < not_before and not membership.failed_to_receive:
        state.timers.extend_consensus(not_before, now)
        return
    state.statistics.consensus_timeouts += 1
    agreed = membership.expire_consensus()
    if agreed and reason is GatherReason.CONSENSUS_TIMEOUT:
        # Consensus was reached; wait for the commit token.
        state.token.await_commit_token(now)
    elif membership.failed_to_receive and not membership.candidates():
        # No candidates remain, and a join that lists every node as failed would make an upstream node abort.
        follow(state, Verdict.CREATE_RING, now)
    else:
        state.protections.consensus_expired(state.view(), silent, now)
        enter_gather(state, reason, now)
        if reason is GatherReason.CONSENSUS_TIMEOUT_EXPIRED:
            _suspect_firewall(state, silent, now)


def foreign(state: RingState, node: int, ring: RingId, reason: GatherReason, now: float) -> None:
    """Enter GATHER to merge with ``node``, which has sent a frame of another ring.

    The frame is ignored if it is stale, if the merge is deferred or refused, or if the current gather already includes the
    node.
    """
    membership = state.membership
    if not node:
        state.statistics.drop(Reason.NODE_ID)
    elif node in membership.members and ring.sequence < state.ring_id.sequence:
        # A member's ring sequence numbers only increase, so this is a stale frame from a ring that both nodes have left.
        state.statistics.drop(Reason.STALE_RING)
    elif _defers_merge(state) or not state.protections.admits_foreign(state.view(), node, now):
        return
    elif membership.add(node) or state.memb_state is State.OPERATIONAL:
        # The frame has the effect of a join from its sender.
        enter_gather(state, reason, now, wire.memb_join(sender=node, ring_seq=ring.sequence, proc=(node,)))


def lose_token(state: RingState, now: float) -> None:
    """Handle the token timeout in any state."""
    statistics = state.statistics
    state.token.stop()
    if state.memb_state is State.OPERATIONAL:
        statistics.operational_token_lost += 1
        state.diagnostics.token_lost(state.membership.members)
        token, consensus = state.config.published["token"], state.config.published["consensus"]
        state.effects.logger.notice("token_lost", token_ms=token, consensus_ms=consensus)
        enter_gather(state, GatherReason.TOKEN_LOST_OPERATIONAL, now)
    elif state.memb_state is State.GATHER:
        statistics.gather_token_lost += 1
        expire_consensus(state, GatherReason.CONSENSUS_TIMEOUT_EXPIRED, now)
    elif state.memb_state is State.COMMIT:
        statistics.commit_token_lost += 1
        enter_gather(state, GatherReason.TOKEN_LOST_COMMIT, now)
    else:
        statistics.recovery_token_lost += 1
        state.diagnostics.recovery_failed(state.new_members, now)
        enter_gather(state, GatherReason.TOKEN_LOST_RECOVERY, now)


def detect_merge(state: RingState) -> None:
    """Multicast a merge detect if this node is the representative of an operational ring.

    Other rings normally discover this one by its frames. The merge detect replaces them while the ring is idle or withholds
    them.
    """
    if state.memb_state is State.OPERATIONAL and state.ring_id[0] == state.node_id:
        merge = wire.MergeDetect(0, state.node_id, 0, state.node_id, *state.ring_id)
        state.effects.multicast_and_loop(wire.encode_merge_detect(merge))
        state.statistics.memb_merge_detect_tx += 1


def merge_detect(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Process a merge detect, and gather if it announces a foreign ring."""
    merge = wire.decode_merge_detect(frame, swapped)
    state.statistics.memb_merge_detect_rx += 1
    ring = wire.ring_id(merge)
    if ring != state.ring_id and state.protections.admits_merge_detect(state.view(), merge.system_from, now):
        operational = state.memb_state is State.OPERATIONAL
        reason = GatherReason.MERGE_OPERATIONAL if operational else GatherReason.MERGE_GATHER
        foreign(state, merge.system_from, ring, reason, now)


def ignore_merge_detect(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Count and ignore a merge detect while a ring is being formed."""
    state.statistics.memb_merge_detect_rx += 1
