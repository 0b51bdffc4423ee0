"""Finds the node whose port is lossy. ``corosyncd.ping_loss`` defines that and T, and knet measures each link.

A lossy link has two ends, so this module compares the nodes. Each member *judges* its successor in the ring, and the absent
nodes in between. So a node gets the extra pings of only one member. The judge suspects a node if its link is lossy, and it
loses 30 points more of its pings than a majority of the members do. Loss at all nodes is therefore nobody's fault, and a
judge whose own port is lossy does not blame its successor. If two members stand out, the judge's own bond may be at fault,
and both are left to the timeouts.

A suspect is quarantined only if the others have a majority without it, so neither of two nodes ever is. Until the verdict,
the members *carry* a node that could be spared: knet keeps its last link up. A quarantined node may return once it loses at
most 10 points more of its last 64 pings than the members do.

For example, node 3 of three loses 30 % of its packets. Node 2 loses 51 % of its pings to node 3, and none to node 1.
After about 10 s the link is lossy, and nodes 1 and 2 continue without node 3. It returns about T after the repair.
See docs/internals/quarantine.md, "Lossy nodes".
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from math import inf
from typing import Final

from corosyncd.log.api import Logger
from corosyncd.ping_loss import HEAVY_SHARE, NO_LOSS, Loss, Watch
from corosyncd.totem import capabilities
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.protections.quarantine.decisions import Quarantine
from corosyncd.totem.protections.view import Cause, View

WORSE_SHARE: Final = 0.3
"""How much larger a node's share of lost pings must be than another's, so that equal loss at all nodes is nobody's fault."""
CLEAN_SHARE: Final = 0.1
"""How much larger than the members' a share may be without earning extra pings, or keeping its node out."""
CARRY_T: Final = 2.0
"""The time without a working ring after which nobody is carried."""
OWN_PORT_GAPS: Final = 3
"""The gaps from which heavy loss to every peer is blamed on this node's port. Fewer are an outage or two."""


class LossDetector:
    """What the transport has measured of the other nodes, and what follows from it."""

    def __init__(self, node_id: int, quarantine: Quarantine, logger: Logger) -> None:
        self._logger = logger
        self._node_id = node_id
        self._quarantine = quarantine
        self._supporters: set[int] = set()
        """The nodes whose last ring with this one had only members that take part."""
        self._dropped: dict[int, float] = {}
        """The nodes that have left unannounced and not returned, and until when they may still have quorum."""
        self._synchronized_at = -inf
        self._judges_from = -inf
        """A node that has just returned still remembers the loss of its own port, so it waits for the timeouts."""
        self._losses: Mapping[int, Loss] = {}
        self.own_port_is_lossy = False

    def installed(self, config: TotemConfig, members: Sequence[int], lost: Sequence[int], supported: bool, now: float) -> None:
        """Record a new ring, and whether all of its members take part."""
        dropped = self._dropped | dict.fromkeys(lost, now + config.token + config.consensus)
        self._dropped = {node: until for node, until in dropped.items() if node not in members}
        if supported:
            self._supporters.update(members)
        else:
            self._supporters.difference_update(members)

    def _applies(self, view: View) -> bool:
        """Return whether the ring has a majority of its own, and every member quarantines lossy nodes."""
        return self._quarantine.enforcing and capabilities.own(view.config).lossy and self._supporters.issuperset(view.members)

    # What to measure

    def watch(self, view: View, synchronized: bool, now: float) -> Watch:
        """Return whose loss matters. ``synchronized`` means that a ring is installed and has completed its sync round."""
        if synchronized:
            self._synchronized_at = now
        quarantine = self._quarantine
        if not (self._losses or quarantine.records) or not self._applies(view):
            return Watch()
        members = self._members(view)
        judged = self._judged(members)
        quarantined = [node for node in judged if quarantine.has(node, Cause.LOSSY)]
        references = tuple(sorted(members.difference(judged, [self._node_id])))
        # If the others lose as much, no verdict is possible, and more pings may cause the loss.
        judged = [node for node in judged if self._exceeds_members(view, self._loss(node).current)]
        carried = self.may_have_quorum(view, now)
        if now - self._synchronized_at < CARRY_T * (view.config.token + view.config.consensus):
            candidates = {node for node in members if self._loss(node).overall} - self._several(view)
            carried.update([node for node in candidates if quarantine.can_spare((node,), members)])
        return Watch(judged, quarantined, references, carried)

    def _members(self, view: View) -> set[int]:
        return set(view.members).difference(view.failed, self._quarantine.stays())

    def _several(self, view: View) -> set[int]:
        """Return the members that lose far more than the rest, unless there is only one. They are left to the timeouts.

        The fault may be this node's, as when one member of its bond fails.
        """
        candidates = [node for node in self._members(view) if self._loss(node).current >= WORSE_SHARE]
        worse = {node for node in candidates if self._most_members(view, partial(self._is_worse_now, node))}
        return worse if len(worse) > 1 else set()

    def _judged(self, members: set[int]) -> list[int]:
        """Return this node's successor, and the absent nodes whose place in the ring is before it."""
        judged = []
        for node in sorted(self._supporters.union(self._quarantine.stays()), key=lambda node: (node <= self._node_id, node)):
            judged.append(node)
            if node in members:
                break
        return judged

    def may_have_quorum(self, view: View, now: float) -> set[int]:
        """Return the nodes that are quarantined for loss, and may still have quorum. They need a link, to learn of it."""
        recent = [*view.members, *(node for node, until in self._dropped.items() if now < until)]
        return {node for node in recent if self._quarantine.has(node, Cause.LOSSY)}

    # What follows from it

    def measured(self, view: View, losses: Mapping[int, Loss], now: float) -> list[int]:
        """Take the transport's report, and return the suspects, whether or not they are members."""
        quarantine, self._losses = self._quarantine, losses
        self._check_own_port(now)
        if not quarantine.enforcing:
            self._judges_from = now + view.config.token + view.config.consensus
        suspects = {node for node, loss in losses.items() if loss.lossy and node in self._supporters}
        if not suspects or now < self._judges_from or not self._applies(view):
            return []
        judged = suspects.intersection(self._judged(self._members(view))) - self._several(view)
        suspects = {node for node in judged if self.stands_out(view, node)}
        if not quarantine.can_spare(suspects, set(view.members) - view.failed):
            return []
        for node in sorted(suspects.difference(quarantine.stays())):
            self._logger.throttled(now, node).warning("node_lossy", node=node)
        return sorted(suspects)

    def _check_own_port(self, now: float) -> None:
        """Warn if this node loses many pings to several nodes, and reaches none without loss."""
        heavy = [loss for loss in self._losses.values() if loss.gaps >= OWN_PORT_GAPS and loss.overall >= HEAVY_SHARE]
        if all(loss.overall == 1 for loss in self._losses.values()) or any(not loss.current for loss in self._losses.values()):
            self.own_port_is_lossy = False
        elif len(heavy) > 1 and not self.own_port_is_lossy and all(each.current >= WORSE_SHARE for each in self._losses.values()):
            self.own_port_is_lossy = True
            self._logger.throttled(now).warning("local_node_lossy", node=self._node_id)

    def losing(self) -> set[int]:
        """Return the nodes that have lost many of their last few pings."""
        return {node for node, loss in self._losses.items() if loss.losing}

    def stands_out(self, view: View, node: int) -> bool:
        """Return whether a node loses clearly more pings than a majority of the members."""
        return self._most_members(view, partial(self._is_worse, node))

    def is_clean(self, view: View, node: int) -> bool:
        """Return whether a node has answered enough pings to return. Only its judge sends that many."""
        return not (self._applies(view) and self._exceeds_members(view, self._loss(node).for_return))

    def _exceeds_members(self, view: View, share: float) -> bool:
        """Return whether this share of lost pings is noticeably larger than that of a majority of the members."""
        return self._most_members(view, lambda member: self._loss(member).overall + CLEAN_SHARE < share)

    def loses_more(self, view: View, node: int, others: Iterable[int]) -> bool:
        """Return whether this node reaches any of the others far better than that one."""
        return any(self._is_worse_now(node, other) for other in others) and self._applies(view)

    def _is_worse_now(self, node: int, other: int) -> bool:
        return self._loss(other).current + WORSE_SHARE <= self._loss(node).current

    def _is_worse(self, node: int, other: int) -> bool:
        """Return whether a node loses far more pings than another, both currently and overall.

        The current share is too noisy alone, and the overall one still counts the pings from before a fault.
        Late replies prove nothing: when this node loses its own carrier, ARP drops its pings to some peers, and delays the rest.
        """
        reference = self._loss(other)
        overall = reference.overall + WORSE_SHARE <= self._loss(node).overall
        return overall and self._is_worse_now(node, other) and not reference.late

    def _most_members(self, view: View, test: Callable[[int], bool]) -> bool:
        return self._quarantine.majority.formed_by([member for member in view.members if test(member)])

    def _loss(self, node: int) -> Loss:
        return self._losses.get(node, NO_LOSS)
