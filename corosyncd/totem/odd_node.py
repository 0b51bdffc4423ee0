"""Nodes whose node lists differ keep apart: what ``node_list`` finds, and what it means for the membership.

Where the nodes that differ from this one outnumber those that agree with it, this node is the odd one. It tells the others not to
wait for it, and stays alone and silent, which does not disturb their ring. It comes back when they no longer outnumber the nodes
that agree, when its own list changes, and for a trial now and then. Where this node is not the odd one, the others are left out,
and nothing more is done about them.
"""

from __future__ import annotations

from collections.abc import Mapping

from corosyncd.totem.node_list import LONGEST_TRIAL
from corosyncd.totem.state import RingState, State
from corosyncd.totem.timers import STOPPED
from corosyncd.totem.wire import MembJoin, Reason, encode_memb_join, memb_join


def check_join(state: RingState, join: MembJoin, now: float) -> MembJoin | None:
    """The join, if a ring can be formed with its sender; a leave without the nodes that this node does not know."""
    nodes, sender = state.node_list, join.system_from
    if not nodes.addresses or (sender == state.node_id and not nodes.source):
        return join
    members = state.membership.members
    confirmed = nodes.confirms(sender, members)
    lacking = nodes.lacks(set(join.proc).difference(join.failed))
    if confirmed and not join.nodeid:
        return join._replace(proc=tuple(node for node in join.proc if node not in lacking)) if lacking else join
    nodes.judge(sender, lacking, agrees=confirmed and not lacking)
    if confirmed and not lacking and _is_heard(state):
        return join
    state.statistics.drop(Reason.NODE_LIST)
    if confirmed and not lacking:
        return None
    if not confirmed:
        report_sender(state, sender, now)
    if join.nodeid:
        _keep_apart(state, join, lacking, now)
    return None


def check_originator(state: RingState, node: int) -> bool:
    """Whether a frame of another ring comes from a node that a ring can be formed with. Another member may have sent it again."""
    nodes = state.node_list
    if not nodes.addresses:
        return True
    if node in nodes.addresses and nodes.differing.keys().isdisjoint((node, nodes.source)):
        if nodes.source in (0, node):
            nodes.agreeing.add(node)  # A ring that was formed before this node heard it sends no joins.
        if _is_heard(state):
            return True
    state.statistics.drop(Reason.NODE_LIST)
    return False


def _is_heard(state: RingState) -> bool:
    """Whether the others hear this node; one that keeps apart comes back when enough nodes agree with it."""
    if state.effects.muted and not state.node_list.outnumbered(state.membership.members):
        state.effects.muted = False
    return not state.effects.muted


def _keep_apart(state: RingState, join: MembJoin, lacking: set[int], now: float) -> None:
    """A join came from a node that no ring can be formed with: find out who is the odd one, and act if it is this node."""
    nodes, membership, timers = state.node_list, state.membership, state.timers
    if now < nodes.judges_from:
        return  # The others are about to read the same list.
    odd = nodes.outnumbered(membership.members)
    alone = state.memb_state is State.OPERATIONAL and len(membership.members) <= 1
    if not odd or not (alone or state.memb_state is State.GATHER):
        # A ring that works is not given up: the lists may be about to change on all nodes.
        timers.apart = min(timers.apart, now + LONGEST_TRIAL)
        if lacking - {join.system_from}:
            state.effects.logger.throttled(now, nodes.source).warning(
                "peer_node_list_differs", node=join.system_from, difference=_places(state, lacking)
            )
        return
    state.effects.logger.throttled(now).error(
        "local_node_list_differs", node=state.node_id, peer=join.system_from, difference=_places(state, lacking)
    )
    if state.node_id in join.proc and state.node_id not in join.failed:
        _refuse(state, join.system_from)
    if not state.effects.muted:
        timers.apart = now + nodes.next_trial()
    state.effects.muted = True
    if state.memb_state is State.GATHER and (len(membership.proc) > 1 or membership.failed):
        membership.reset_to_self()
        membership.restart()
        timers.join = now  # my own join, which only I hear, forms the ring


def _refuse(state: RingState, sender: int) -> None:
    """Suspect a node that asks for this one, and tell it alone: it suspects this node in return, and does not wait for it."""
    me = state.node_id
    refusal = memb_join(sender=me, ring_seq=state.ring_id.sequence, proc=tuple(sorted((me, sender))), failed=(sender,))
    state.effects.unicast(state.node_list.source or sender, encode_memb_join(refusal))
    state.statistics.memb_join_tx += 1


def replace_list(state: RingState, addresses: Mapping[int, str], now: float) -> bool:
    """Take another node list. Whether a new ring is needed: this one has members that the list lacks, or this node kept apart."""
    membership, apart = state.membership, state.effects.muted
    state.node_list.replace(addresses)
    state.effects.muted = False
    state.timers.apart = STOPPED
    for node in state.node_list.lacks(membership.proc):
        del membership.proc[node]
        membership.failed.pop(node, None)
    loses_members = bool(state.node_list.lacks(membership.members))
    state.node_list.judges_from = now + state.config.token / 2 if loses_members else now
    return apart or loses_members


def try_again(state: RingState) -> bool:
    """Give the nodes that differ another chance. Whether this node has to begin, since the others do not hear it."""
    state.timers.apart = STOPPED
    state.node_list.forgive()
    apart, state.effects.muted = state.effects.muted, False
    return apart


def report_sender(state: RingState, sender: int, now: float) -> None:
    """Warn of a sender that is not where the node list says, or not in it."""
    nodes = state.node_list
    log = state.effects.logger.throttled(now, nodes.source)
    if nodes.source in nodes.addresses:  # The transport learns of a new node before the ring does.
        address = nodes.addresses[nodes.source]
        log.warning("node_id_mismatch", node=nodes.source, address=address, claimed=sender, local_node=state.node_id)
    else:
        log.warning("node_unlisted", node=sender, local_node=state.node_id)


def _places(state: RingState, lacking: set[int]) -> str:
    """What is wrong with these nodes by the list of this one."""
    nodes = state.node_list
    hosts = {name: node for node, name in nodes.misnamed.items()}
    found = []
    for node in sorted(lacking):
        if node in hosts:
            host = hosts[node]
            found.append(f"node {node} at {nodes.addresses[host]}, which is the address of node {host} in the local node list")
        else:
            found.append(f"node {node}, which is not in the local node list")
    return "; ".join(found)
