"""Applies the quarantine to the membership protocol, and reports the faults that the protocol reveals.

Joins, merge detects and frames from a *held* (quarantined) node are dropped. If a gather includes such a node, it is added to the
failed set immediately.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from math import inf
from typing import Final

from corosyncd.totem import health_wire, roll_call
from corosyncd.totem.connectivity import NodePair, PairRecord
from corosyncd.totem.health_wire import FAILING, Cause, Report
from corosyncd.totem.quarantine import FIRST_HOLD
from corosyncd.totem.state import RingState, State
from corosyncd.totem.wire import MembJoin, Reason

IDLE_MARGIN: Final = 0.1
"""Margin, as a fraction of the token timeout, between an idle ring's ``hold`` time and the start of a roll call."""
INVITATION_JOINS: Final = 10
"""Join periods for which a gather waits for a quarantined node whose vote is needed.

The wait is short, since quorum may already be lost.
"""
ACCUSATION_JOINS: Final = 4
"""Join periods for which a member delays its reply when another member excludes it."""
WINDOW_ROUNDS: Final = 2
"""Two suspicions are consecutive if they are at most this many rounds (see ``_round``) apart."""


def _round(state: RingState) -> float:
    """Return the longest time, in seconds, that rings in contact with each other take to merge."""
    config = state.config
    return config.token + config.consensus + config.hold + config.merge


def _window(state: RingState) -> float:
    return WINDOW_ROUNDS * _round(state)


def _ignores(state: RingState, node: int, now: float) -> bool:
    """Return whether to drop a node's frame, because either that node or this one is quarantined."""
    operational = state.memb_state is State.OPERATIONAL
    if state.health_check is not None and node not in state.membership.proc and (operational or state.effects.parked):
        return True
    if state.quarantine.holds(node):
        state.quarantine.records[node].heard_at = now
        if operational:
            state.broken_pairs.release(_round(state), now)
    return state.quarantine.holds(node)


def observe(state: RingState, join: MembJoin, now: float) -> bool:
    """Record what a join reveals about connectivity; return False if its sender is ignored."""
    if not state.config.quarantine:
        return True
    quarantine, sender, node = state.quarantine, join.system_from, state.node_id
    suspected = state.suspicions.observe(join, state.config, now)
    if suspected:
        # Delay this node's join, which repeats the suspicion, so that other nodes receive the original reporter's join first.
        state.no_join_before = now + state.config.join
        _report(state, state.broken_pairs.suspected(sender, suspected, _window(state), now))
    member = sender in state.membership.members
    late = member and join.ring_seq < state.queue.ring_id.sequence
    asked_for = set(join.proc).difference(join.failed) if join.nodeid and not late else set()
    if node not in asked_for:
        asked_for = set()
    elif sender != node:
        quarantine.answered(sender, _window(state), now)
        state.invited.pop(sender, None)
        if not member and state.health_check is not None and sender in state.health_check.notice.members:
            end_health_check(state, now)
    if _ignores(state, sender, now):
        state.statistics.drop(Reason.IGNORED_NODE)
        return False
    accused = join.nodeid and member and not late and node in join.failed and state.memb_state is not State.GATHER
    if accused and quarantine.enforcing:
        # This node's reply will list the accuser as failed, and a member that missed the accusation would then fail the accuser
        # too. Delay the reply until the accuser has repeated its join.
        state.no_join_before = now + ACCUSATION_JOINS * state.config.join
    if join.nodeid and sender in join.failed and not late:
        blame(state, (sender,), now)  # A node lists itself as failed when it cannot receive frames.
    quarantine.proposed(asked_for - {sender}, sender, now)
    return True


def observe_frame(state: RingState, node: int, now: float) -> bool:
    """Record a frame from another ring; return False if its sender is ignored."""
    if _ignores(state, node, now):
        return False
    state.suspicions.heard(node)
    return True


def end_health_check(state: RingState, now: float) -> None:
    """End the health check because the members have readmitted this node."""
    if state.effects.parked:
        state.suspicions.forget()  # Nodes heard before the quarantine may have failed since.
    state.health_check, state.effects.parked, state.noticed_at = None, False, -inf
    state.effects.logger.throttled(now).notice("local_node_readmitted", node=state.node_id)


def begin_gather(state: RingState, now: float) -> None:
    """Decide which nodes the next ring excludes, and which held nodes it needs for quorum."""
    quarantine, membership = state.quarantine, state.membership
    running = set(membership.candidates())
    # Count members that are already in the failed set: another member's join may have put them there just before this node would
    # have.
    if state.memb_state is State.OPERATIONAL:
        running.update(set(membership.members) - membership.left_on_purpose - membership.exited)
    if state.memb_state is not State.GATHER:
        blame_for_token(state, running, now)
    candidates, had_majority = membership.candidates(), quarantine.majority.held_by(membership.members)
    needed = quarantine.review(candidates, now)
    if had_majority and not quarantine.majority.held_by(candidates):
        needed += state.broken_pairs.release_without(membership.failed.keys() & set(membership.members), now)
    for node in needed:
        if membership.add(node):
            state.invited[node] = now + INVITATION_JOINS * state.config.join
    for node in quarantine.held().intersection(running, membership.members):
        # A node of a broken pair has already left its peer's ring, so there is no need to wait for it.
        if quarantine.records[node].cause is not Cause.UNREACHABLE:
            state.early_gather.accuse(node, now + state.config.consensus)
    fail_unreachable(state, now)


def blame_for_token(state: RingState, running: Collection[int], now: float) -> None:
    """Apply the roll call's verdict, if any, when this node stops waiting for a token or commit token."""
    blamed = verdict(state, running, now)
    state.roll_call.forget()
    if state.node_id in blamed:
        state.general_fault = True
    else:
        state.quarantine.lost_token(blamed, now - state.config.token, now)


def verdict(state: RingState, candidates: Collection[int], now: float) -> list[int]:
    """Return the nodes that the roll call blames, if they can be excluded. If this node is blamed, return it alone."""
    quarantine = state.quarantine
    blamed = state.roll_call.verdict(candidates, now)
    if state.node_id in blamed:
        return [state.node_id]
    return sorted(blamed) if quarantine.can_exclude(blamed, candidates) and blamed <= quarantine.testable else []


def blame(state: RingState, nodes: Collection[int], now: float) -> None:
    """Count a fault for members that stall the ring, and quarantine those that have done so before."""
    quarantine, members = state.quarantine, set(state.membership.members)
    culprits = members.intersection(nodes) - {state.node_id}
    if quarantine.can_exclude(culprits.union(state.membership.failed), members):
        for node in sorted(culprits):
            if quarantine.fault(node, Cause.STALLED, now).hold:
                quarantine.confine(node, now)


def installed(state: RingState, members: tuple[int, ...], departed: Mapping[int, bool], now: float) -> None:
    """Update the quarantine for a newly installed ring; see ``Quarantine.installed``."""
    quarantine = state.quarantine
    blameless = state.general_fault or not quarantine.supported
    state.general_fault = False
    state.invited.clear()
    state.suspicions.forget()
    state.broken_pairs.installed(members, now)
    quarantine.installed(members, {} if blameless else departed, state.new_members_quarantine, now)
    if state.health_check is not None and not set(members).isdisjoint(state.health_check.notice.members):
        end_health_check(state, now)
    review(state, now)


def review(state: RingState, now: float) -> None:
    """Apply or suspend hold-downs after a change of the ring, the votes or the settings."""
    quarantine, config, uptime = state.quarantine, state.config, now - state.started_at
    quarantine.review(state.membership.members, now)
    state.roll_call_after = max(roll_call.START, config.hold / config.token + IDLE_MARGIN) if quarantine.enforcing else inf
    if quarantine.enforcing and uptime < quarantine.longest_hold:
        # Tell members that have a fault record of this node that it has restarted.
        state.effects.multicast([health_wire.encode(Report(state.node_id, uptime, FAILING))])


def fail_unreachable(state: RingState, now: float, join: MembJoin | None = None) -> bool:
    """Add quarantined, unlisted and unresponsive invited nodes to the failed set; return whether the set changed.

    Also add nodes that ``join`` reports as failed and that this node has never heard, even if the sender is not a member: this
    node's own consensus timeout would fail them anyway.
    """
    membership, suspected = state.membership, state.quarantine.held()
    suspected.update(state.node_list.lacks(membership.proc), (node for node, until in state.invited.items() if until <= now))
    trusted = join is not None and join.nodeid and state.node_id not in join.failed and join.system_from not in membership.failed
    if join is not None and trusted and state.config.quarantine:
        suspected.update(state.suspicions.never_heard(set(join.failed).difference(membership.members)))
    return membership.add_failed(suspected)


def report_silent(state: RingState, silent: Sequence[int], now: float) -> None:
    """Record the nodes that missed the consensus timeout, unless this node is itself quarantined."""
    if not state.config.quarantine or now < state.noticed_at + state.config.quarantine_hold:
        return
    suspicions = state.suspicions
    outsiders = [node for node in silent if node not in state.membership.members]
    # Suspect a broken link between this node and each node that only the others can hear.
    _report(state, state.broken_pairs.suspected(state.node_id, suspicions.never_heard(outsiders), _window(state), now))
    for node in suspicions.unanswered(outsiders):
        if (record := state.quarantine.unanswered(node, now)) is not None:
            state.effects.logger.warning("node_not_responding", node=node, local_node=state.node_id, seconds=record.backoff)


def _report(state: RingState, broken: Mapping[NodePair, PairRecord]) -> None:
    for (low, high), pair in broken.items():
        record = state.quarantine.records.get(pair.excluded)
        seconds = record.backoff if record else FIRST_HOLD
        state.effects.logger.warning("pair_unreachable", node=low, peer=high, excluded=pair.excluded, seconds=seconds)
