"""Exclusion of nodes from a gather, as ``connectivity`` decides it.

Joins, merge detects and frames of an ignored node are dropped; when others ask for it, it is put into the failed set at once.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from corosyncd.totem.connectivity import LONGEST_BACKOFF, NodePair, PairRecord
from corosyncd.totem.state import RingState, State
from corosyncd.totem.wire import MembJoin, Reason

WINDOW_ROUNDS: Final = 2
"""Two suspicions are in a row if the second comes within the time in which so many rings can form and break."""


def _round(state: RingState) -> float:
    """Seconds in which rings that see each other become one."""
    config = state.config
    return config.token + config.consensus + config.hold + config.merge


def _window(state: RingState) -> float:
    return WINDOW_ROUNDS * _round(state)


def _ignores(state: RingState, node: int, now: float) -> bool:
    """Whether a node is ignored. Asked when something comes from it: it is then that it may come back."""
    pairs = state.broken_pairs
    if node not in pairs.ignored(now):
        return False
    if state.memb_state is State.OPERATIONAL:
        for free in pairs.release(_round(state), now):
            state.effects.logger.notice("node_readmitted", node=free)
    return node in pairs.ignored(now)


def observe(state: RingState, join: MembJoin, now: float) -> bool:
    """Learn from a join how others reach each other; False if its sender is ignored."""
    if not state.config.node_exclusion:
        return True
    pairs, sender, node = state.broken_pairs, join.system_from, state.node_id
    suspected = state.suspicions.observe(join, state.config, now)
    if suspected:
        # This node's join repeats the suspicion: nodes that hear both must get the reporter's join first.
        state.no_join_before = now + state.config.join
        _report(state, pairs.suspected(sender, suspected, _window(state), now))
    asked_for = set(join.proc).difference(join.failed) if join.nodeid else set()
    if node not in asked_for:
        asked_for = set()
    elif sender != node:
        pairs.answered(sender, now)
    if _ignores(state, sender, now):
        state.statistics.drop(Reason.IGNORED_NODE)
        return False
    for tried in pairs.named(asked_for - {sender}, now):
        state.effects.logger.notice("node_readmitted", node=tried, requested_by=sender)
    return True


def observe_frame(state: RingState, node: int, now: float) -> bool:
    """A frame of another ring; False if its sender is ignored."""
    if _ignores(state, node, now):
        return False
    state.suspicions.heard(node)
    return True


def fail_unreachable(state: RingState, now: float, join: MembJoin | None = None) -> bool:
    """Add ignored nodes that others ask for to the failed set; return whether that changes it.

    Also add nodes that ``join`` reports as failed and this node has never heard, even if the sender is not a member: this node's
    own consensus timeout would fail them anyway.
    """
    if not state.config.node_exclusion:
        return False
    membership, suspected = state.membership, state.broken_pairs.ignored(now)
    suspected.update(state.node_list.lacks(membership.proc))
    if join is not None and join.nodeid and state.node_id not in join.failed and join.system_from not in membership.failed:
        suspected.update(state.suspicions.never_heard(set(join.failed).difference(membership.members)))
    return membership.add_failed(suspected)


def report_silent(state: RingState, silent: Sequence[int], now: float) -> None:
    """This node has waited in vain for these nodes to agree."""
    if not state.config.node_exclusion:
        return
    pairs, suspicions = state.broken_pairs, state.suspicions
    outsiders = [node for node in silent if node not in state.membership.members]
    # Of the pairs with those that only others hear, this node is an end.
    _report(state, pairs.suspected(state.node_id, suspicions.never_heard(outsiders), _window(state), now))
    for record in pairs.unanswered(suspicions.unanswered(outsiders), LONGEST_BACKOFF, now):
        state.effects.logger.warning(
            "node_not_responding", node=record.excluded, local_node=state.node_id, seconds=record.backoff
        )


def _report(state: RingState, broken: Mapping[NodePair, PairRecord]) -> None:
    for (low, high), record in broken.items():
        state.effects.logger.warning("pair_unreachable", node=low, peer=high, excluded=record.excluded, seconds=record.backoff)
