"""Keeps nodes with different node lists out of each other's rings, using the findings of ``node_list``.

If this node's list is in the minority, the node isolates itself: it notifies the others not to wait for it, forms a singleton
ring and stops multicasting, so that their ring is not disturbed. It tries to rejoin when it is no longer outnumbered, when its
list changes, and at intervals. A node whose list is not in the minority simply ignores the nodes that differ.

A member never isolates itself because its ring proposes an unlisted node: it would be fenced for a host that runs nothing yet.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from math import inf

from corosyncd.totem.effects import EffectQueue, Silence
from corosyncd.totem.protections.node_list import LONGEST_TRIAL, NodeList
from corosyncd.totem.protections.quarantine.decisions import Quarantine
from corosyncd.totem.protections.view import Checked, View
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import MembJoin, Reason, encode_memb_join, memb_join, sets_of


class ListMismatch:
    """Decides which membership frames the node list allows, and whether this node isolates itself."""

    def __init__(self, node_list: NodeList, quarantine: Quarantine, effects: EffectQueue, statistics: Statistics) -> None:
        self._node_list = node_list
        self._quarantine = quarantine
        self._effects = effects
        self._statistics = statistics
        self.retry_at = inf
        """When to try again to form a ring with the nodes whose lists differ."""

    @property
    def isolated(self) -> bool:
        """Whether this node withholds its multicasts."""
        silenced = self._effects.silenced
        return bool(silenced) and Silence.NODE_LIST in silenced  # Hashing an enum runs Python code.

    def refused(self, nodes: Iterable[int]) -> set[int]:
        """Return the ``nodes`` that this node refuses immediately, even if a member proposes them.

        The timeouts decide on the rest. That ends a removed member's quorum in time, and lets the quarantine find a newcomer.
        A refusal can split the ring, so a quorate node makes none.
        """
        return set() if self._quarantine.majority.quorate else self._node_list.misplaced(nodes)

    def check_join(self, view: View, join: MembJoin, now: float) -> Checked:
        """Check a join against the node list. Unlisted nodes are removed from a leave."""
        nodes, sender = self._node_list, join.system_from
        if not nodes.addresses or (sender == view.node_id and not nodes.source):
            return Checked(join)
        confirmed = nodes.confirms(sender, view.members)
        lacking = nodes.lacks(sets_of(join).candidates)
        if confirmed and not join.nodeid:
            return Checked(join._replace(proc=tuple(node for node in join.proc if node not in lacking)))
        if confirmed and sender in view.members and not self.refused(lacking):
            if newcomers := lacking.difference(view.members):
                self._report_proposal(sender, newcomers, now)
            lacking = set()
        agrees = confirmed and not lacking
        nodes.record_compatibility(sender, lacking, agrees=agrees)
        if agrees and self._is_heard(view):
            return Checked(join)
        self._statistics.drop(Reason.NODE_LIST)
        if not confirmed:
            self._report_sender(view, sender, now)
        if agrees or not join.nodeid:
            return Checked(None)
        return Checked(None, self._handle_mismatch(view, join, lacking, now))

    def check_merge_detect(self, view: View, sender: int, now: float) -> bool:
        """Return whether the sender of a merge detect is listed at its address."""
        if self._node_list.confirms(sender, view.members):
            return True
        self._statistics.drop(Reason.NODE_LIST)
        self._report_sender(view, sender, now)
        return False

    def check_commit_token(self, sender: int) -> bool:
        """Return whether the sender of a commit token is listed at its address."""
        nodes = self._node_list
        return nodes.source in (0, sender) and (not nodes.addresses or sender in nodes.addresses)

    def check_originator(self, view: View, node: int) -> bool:
        """Return whether the node list allows a foreign frame's originator. Another node may have retransmitted it."""
        nodes = self._node_list
        if not nodes.addresses:
            return True
        if node in nodes.addresses and nodes.differing.keys().isdisjoint((node, nodes.source)):
            if nodes.source in (0, node):
                nodes.agreeing.add(node)  # An already established ring sends no joins.
            if self._is_heard(view):
                return True
        self._statistics.drop(Reason.NODE_LIST)
        return False

    def _is_heard(self, view: View) -> bool:
        """End this node's isolation if it is no longer outnumbered; return whether it is sending multicasts."""
        if self.isolated and not self._node_list.outnumbered(view.members):
            self._effects.silence(Silence.NODE_LIST, False)
        return not self.isolated

    def _handle_mismatch(self, view: View, join: MembJoin, lacking: set[int], now: float) -> bool:
        """Log an incompatible join, and isolate this node if it is in the minority. Return whether it abandons its gather."""
        nodes = self._node_list
        in_minority = nodes.outnumbered(view.members)
        alone = view.operational and len(view.members) <= 1
        if not in_minority or not (alone or view.gathering):
            # Schedule a retry but do not break up a working ring: the node list may be about to change on all nodes.
            self.retry_at = min(self.retry_at, now + LONGEST_TRIAL)
            if lacking - {join.system_from}:
                self._report_proposal(join.system_from, lacking, now)
            return False
        self._effects.logger.throttled(now).error(
            "local_node_list_differs", node=view.node_id, peer=join.system_from, difference=self._describe_conflicts(lacking)
        )
        if view.node_id in join.proc and view.node_id not in join.failed:
            self._refuse(view, join.system_from)
        if not self.isolated:
            self.retry_at = now + nodes.next_trial()
        self._effects.silence(Silence.NODE_LIST, True)
        return len(view.proc) > 1 or bool(view.failed)

    def _refuse(self, view: View, sender: int) -> None:
        """Unicast a join that lists ``sender`` as failed, so that it fails this node in turn instead of waiting for it."""
        me = view.node_id
        refusal = memb_join(sender=me, ring_seq=view.sequence, proc=tuple(sorted((me, sender))), failed=(sender,))
        self._effects.unicast(self._node_list.source or sender, encode_memb_join(refusal))
        self._statistics.memb_join_tx += 1

    def replace_list(self, addresses: Mapping[int, str]) -> bool:
        """Apply a new node list; return whether this node was isolated and must gather."""
        isolated = self.retry()
        self._node_list.replace(addresses)
        return isolated

    def retry(self) -> bool:
        """Forget all mismatches so that the nodes can try to merge; return whether this node was isolated and must gather."""
        self.retry_at = inf
        self._node_list.clear_compatibility()
        isolated = self.isolated
        self._effects.silence(Silence.NODE_LIST, False)
        return isolated

    def _report_proposal(self, sender: int, lacking: set[int], now: float) -> None:
        log = self._effects.logger.throttled(now, self._node_list.source)
        log.warning("peer_node_list_differs", node=sender, difference=self._describe_conflicts(lacking))

    def _report_sender(self, view: View, sender: int, now: float) -> None:
        """Warn of a sender that is unlisted, or listed at a different address."""
        nodes = self._node_list
        log = self._effects.logger.throttled(now, nodes.source)
        # The source may be missing from the ring's node list, since the transport learns of a new node first.
        if nodes.source in nodes.addresses:
            address = nodes.addresses[nodes.source]
            log.warning("node_id_mismatch", node=nodes.source, address=address, claimed=sender, local_node=view.node_id)
        else:
            log.warning("node_unlisted", node=sender, local_node=view.node_id)

    def _describe_conflicts(self, lacking: set[int]) -> str:
        """Describe how these nodes conflict with the local node list."""
        nodes = self._node_list
        hosts = {name: node for node, name in nodes.misnamed.items()}
        found = []
        for node in sorted(lacking):
            if node in hosts:
                host = hosts[node]
                found.append(
                    f"node {node} at {nodes.addresses[host]}, which is the address of node {host} in the local node list"
                )
            else:
                found.append(f"node {node}, which is not in the local node list")
        return "; ".join(found)
