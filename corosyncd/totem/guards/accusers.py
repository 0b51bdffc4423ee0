"""Decides whether to believe a member whose join fails other members. See docs/internals/membership.md, "Accusations".

Totem believes every member. But a node that hears only some of its peers fails the rest, and so splits the healthy ones.
"""

from __future__ import annotations

from corosyncd.totem.guards.connectivity import FULL_WAIT
from corosyncd.totem.guards.lossy import LossyNodes
from corosyncd.totem.guards.quarantine import Quarantine
from corosyncd.totem.guards.size_check import SizeCheck
from corosyncd.totem.guards.view import View
from corosyncd.totem.wire import MembJoin


class Accusers:
    """The members' latest joins since the last ring, with their times of arrival."""

    def __init__(self, quarantine: Quarantine, lossy: LossyNodes) -> None:
        self._quarantine = quarantine
        self._lossy = lossy
        self._joins: dict[int, tuple[MembJoin, float]] = {}

    def forget(self) -> None:
        """Discard the joins when the gather is over."""
        self._joins.clear()

    def distrusts(self, view: View, join: MembJoin, sizes: SizeCheck, now: float) -> bool:
        """Record a join, and return whether its sender is more likely at fault than the members that it fails."""
        sender = join.system_from
        if not join.nodeid:
            return False
        if sender in view.members and join.ring_seq >= view.installed_sequence:
            self._joins[sender] = join, now
        if view.node_id in join.failed or view.failed.issuperset(join.failed):
            return False
        accused = set(join.failed).intersection(view.members) - view.failed
        healthy = accused.difference(self._lossy.losing(), sizes.verdict(view.candidates()))
        return self._lossy.loses_more(view, sender, accused) or self._is_outnumbered(view, sender, healthy, now)

    def _is_outnumbered(self, view: View, sender: int, accused: set[int], now: float) -> bool:
        """Return whether this node hears more of the accused members than there are accusers, who can be spared.

        Of the two sides of a dispute, at most one is outnumbered, so the other's joins end it.
        """
        members, since = set(view.members) - view.failed, now - FULL_WAIT * view.config.consensus
        heard = {node: join for node, (join, time) in self._joins.items() if node in members and time >= since}
        accused = accused.intersection(heard)
        accusers = {node for node, join in heard.items() if not accused.isdisjoint(join.failed)}
        outnumbered = view.gathering and sender in accusers - accused and len(accusers) < len(accused)
        return outnumbered and self._quarantine.can_exclude(accusers, heard)
