"""Decides whether to believe a member whose join fails other members. See docs/internals/membership.md, "Distrusted joins".

Totem believes every member. But a node that hears only some of its peers fails the rest, and so splits the healthy ones.
"""

from __future__ import annotations

from corosyncd.totem.protections.quarantine.decisions import Quarantine
from corosyncd.totem.protections.quarantine.detectors.joins import FULL_WAIT
from corosyncd.totem.protections.quarantine.detectors.loss import LossDetector
from corosyncd.totem.protections.quarantine.detectors.sizes import SizeCheck
from corosyncd.totem.protections.view import View
from corosyncd.totem.wire import MembJoin


class Distrust:
    """The members' latest joins since the last ring, with their times of arrival."""

    def __init__(self, quarantine: Quarantine, loss: LossDetector, sizes: SizeCheck) -> None:
        self._quarantine = quarantine
        self._loss = loss
        self._sizes = sizes
        self._joins: dict[int, tuple[MembJoin, float]] = {}

    def forget(self) -> None:
        """Discard the joins when the gather is over."""
        self._joins.clear()

    def drops(self, view: View, join: MembJoin, now: float) -> bool:
        """Record a join, and return whether its sender is more likely at fault than the members that it fails."""
        sender = join.system_from
        if not join.nodeid:
            return False
        if sender in view.members and join.ring_seq >= view.installed_sequence:
            self._joins[sender] = join, now
        if view.node_id in join.failed or view.failed.issuperset(join.failed):
            return False
        failed = set(join.failed).intersection(view.members) - view.failed
        healthy = failed.difference(self._loss.losing(), self._sizes.suspects(view.candidates()))
        return self._loss.loses_more(view, sender, failed) or self._is_outnumbered(view, sender, healthy, now)

    def _is_outnumbered(self, view: View, sender: int, failed: set[int], now: float) -> bool:
        """Return whether this node hears more of the ``failed`` members than of those that fail them, who can be spared.

        Of the two sides of a dispute, at most one is outnumbered, so the other's joins end it.
        """
        since = now - FULL_WAIT * view.config.consensus
        heard = {node: join for node, (join, time) in self._joins.items() if node not in view.failed and time >= since}
        failed = failed.intersection(heard)
        failing = {node for node, join in heard.items() if not failed.isdisjoint(join.failed)}
        outnumbered = view.gathering and sender in failing - failed and len(failing) < len(failed)
        return outnumbered and self._quarantine.can_spare(failing, heard)
