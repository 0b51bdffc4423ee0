"""The COMMIT and RECOVERY states: nodes that have reached consensus close the old ring and install the new one.

Source: Amir et al. 1995, sections 6.2 and 7.2; docs/protocol/totem.md §3.5, §3.6, §3.8.
"""

from __future__ import annotations

from corosyncd.totem import capabilities, wire
from corosyncd.totem.events import Configuration, ConfigurationKind
from corosyncd.totem.sequence import MASK, precedes
from corosyncd.totem.srp.membership import fill_entry
from corosyncd.totem.srp.recovery import Recovery
from corosyncd.totem.srp.state import RingState
from corosyncd.totem.wire import CommitToken, Reason


def enter_commit(state: RingState, token: CommitToken, now: float) -> None:
    """Enter COMMIT: add this node's old-ring state to the commit token and forward it (§3.5)."""
    queue = state.queue
    received = int(queue.aru == queue.high_seq)
    token = fill_entry(token, wire.CommitEntry(*queue.ring_id, queue.aru, queue.high_delivered, received))
    token = capabilities.count(capabilities.own(state.config), token)
    state.protections.committing(token)
    if state.membership.is_plausible(token.ring_sequence):
        state.membership.adopt_sequence(token.ring_sequence)
        state.effects.store(token.ring_sequence)
    state.shift_to_commit(token)
    _send_commit_token(state, token, token.addresses[token.memb_index % len(token.addresses)], now)
    state.traffic.token_sent(now)


def _send_commit_token(state: RingState, token: CommitToken, successor: int, now: float) -> None:
    token = token._replace(nodeid=state.node_id, target_nodeid=successor, token_seq=(token.token_seq + 1) & MASK)
    state.token.send(wire.encode_commit_token(token), successor, now)
    state.statistics.memb_commit_token_tx += 1


def _commit_token(state: RingState, frame: bytes, swapped: bool) -> CommitToken:
    token = wire.decode_commit_token(frame, swapped)
    state.statistics.memb_commit_token_rx += 1
    return token


def commit_token_operational(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Drop a commit token that arrives in OPERATIONAL: no gather preceded it, so it is stale."""
    _commit_token(state, frame, swapped)
    state.statistics.drop(Reason.COMMIT_TOKEN)


def commit_token_gather(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Handle the commit token's first rotation: enter COMMIT if it proposes the same ring as this node."""
    token = _commit_token(state, frame, swapped)
    if state.protections.admits_commit_token(token.nodeid, now) and state.membership.accepts(token, state.ring_id):
        enter_commit(state, token, now)
    else:
        state.statistics.drop(Reason.COMMIT_TOKEN)


def commit_token_commit(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """Handle the commit token's second rotation: enter RECOVERY if all entries are filled in."""
    token = _commit_token(state, frame, swapped)
    complete = token.memb_index == len(token.addresses) and token.addresses == state.new_members
    if complete and state.ring_id == wire.ring_id(token):
        _enter_recovery(state, token, now)
    else:
        state.statistics.drop(Reason.COMMIT_TOKEN)


def commit_token_recovery(state: RingState, frame: bytes, swapped: bool, now: float) -> None:
    """At the representative, originate the ring's token once the commit token has completed its second rotation.

    A retransmission from the first rotation must not be mistaken for the end of the second: the ring would start while a
    member still waits for a lost commit token that is no longer retransmitted.
    """
    token = _commit_token(state, frame, swapped)
    recovery = state.recovery
    if recovery is None or recovery.started or state.ring_id != wire.ring_id(token) or state.ring_id[0] != state.node_id:
        state.statistics.drop(Reason.COMMIT_TOKEN)
        return
    if not precedes(recovery.commit_token.token_seq, token.token_seq):
        state.statistics.drop(Reason.TOKEN_DUPLICATE)
        return
    successor = state.token.successor
    state.token.send(wire.encode_orf_token(recovery.first_token(successor)), successor, now)
    state.statistics.orf_token_tx += 1


def _enter_recovery(state: RingState, token: CommitToken, now: float) -> None:
    """Enter RECOVERY (§3.6). The commit token is forwarded first, since the other members are waiting for it."""
    _send_commit_token(state, token, state.token.successor, now)
    state.traffic.commit_token_returned(now)
    state.shift_to_recovery(token)


def install(state: RingState, recovery: Recovery, now: float) -> None:
    """Deliver the rest of the old ring's messages, install the new ring and enter OPERATIONAL (§3.8)."""
    membership, ring = state.membership, state.ring_id
    if ring.sequence > membership.ring_sequence_max:
        # Adopt even an implausibly high ring sequence number here, since all members have now used it.
        membership.adopt_sequence(ring.sequence)
        state.effects.store(ring.sequence)
    first, rest = recovery.restore(state.queue)
    transitional, members = recovery.transitional, recovery.members
    left = tuple(node for node in membership.members if node not in transitional)
    joined = tuple(node for node in members if node not in transitional)
    state.delivery.install(
        first,
        recovery.stable_frames,
        Configuration(ConfigurationKind.TRANSITIONAL, ring, transitional, (), left),
        rest,
        Configuration(ConfigurationKind.REGULAR, ring, members, joined, ()),
    )
    unannounced = [node for node in left if node not in membership.left_on_purpose]
    state.effects.logger.notice("membership_formed", ring=str(ring), joined=joined, left=left)
    if unannounced:
        state.effects.logger.notice("leave_not_received", nodes=unannounced)
    state.protections.installed(state.view(), recovery.commit_token, unannounced, now)
    state.diagnostics.installed(members, now)
    state.shift_to_operational(recovery)
