"""Decides whether the ring carries a node that loses packets, or quarantines it. See docs/internals/quarantine.md.

While a member is *carried*, knet keeps its last link up and tokens to it are repeated quickly. That alone would only move the
rate of loss at which the ring stalls. So a ring carries members only if it can also hold one that stalls it anyway.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from corosyncd.log.api import Logger
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.guards.quarantine import Quarantine
from corosyncd.totem.guards.stall_clock import STALL, Progress, StallClock
from corosyncd.totem.guards.view import View
from corosyncd.totem.sequence import MASK
from corosyncd.totem.wire import CommitToken, MembJoin

HEAVY: Final = 0.55
"""The share of lost round trips from which a node can be blamed."""
EVIDENT: Final = 0.37
"""The share from which a member is reported, and a node that the timeouts have just dropped is blamed. It takes two long gaps."""
HOPELESS: Final = 0.85
"""The share from which a node is kept out although it has not stalled the ring, as after a restart."""
MARGIN: Final = 0.33
"""How much larger a node's share must be than another's, so that equal loss at all nodes blames nobody."""
NAMING_DELAY: Final = 4.0
"""Minimum seconds for which a member must stand out to be reported."""
OVERDUE: Final = 2.0
"""The length of a stall, as a multiple of ``token`` plus ``consensus``, after which nobody is carried."""
SILENT: Final = 1.0
"""The loss that the transport reports for a node that is unreachable, but not known to be lossy."""
TOLERATED: Final = 15.0
"""Total seconds of recent stalls that cost no member, provided that each is shorter than the timeouts."""

Losses = tuple[Mapping[int, float], Mapping[int, float]]
"""The share of lost round trips for each node that is lossy or SILENT; and, if any is lossy, each node's of unanswered pings."""


def takes_part(config: TotemConfig) -> bool:
    """Return whether the settings allow both carrying a lossy node and holding it."""
    return config.quarantine and config.stall_recovery and config.adaptive_retransmit


class LossyNodes:
    """What the transport has measured of the other nodes, and what follows from it."""

    def __init__(self, node_id: int, quarantine: Quarantine, logger: Logger) -> None:
        self._logger = logger
        self._node_id = node_id
        self._quarantine = quarantine
        self._supporters: set[int] = set()
        """The nodes whose last ring with this one had only members that take part."""
        self._dropped: dict[int, float] = {}
        """The nodes that the timeouts have dropped and that have not returned, and until when that counts as recent."""
        self._clock = StallClock()
        self._silent_until: dict[int, float] = {}
        """Until when a stall is due to each silent member. This includes the time to form and synchronise a ring without it."""
        self._losses: Mapping[int, float] = {}
        self._unanswered: Mapping[int, float] = {}
        self.lossy: frozenset[int] = frozenset()
        self.heavy: frozenset[int] = frozenset()
        self._worst_since: dict[int, float] = {}
        self.named: set[int] = set()
        """The lossy members that are reported to the operator."""

    def mark(self, config: TotemConfig, token: CommitToken) -> CommitToken:
        """Count this node in the commit token's first rotation, as one extra hop."""
        return token._replace(token_seq=(token.token_seq + 1) & MASK) if takes_part(config) else token

    def installed(self, config: TotemConfig, token: CommitToken, lost: Sequence[int], now: float) -> None:
        """Record whether every member of the ring that ``token`` has formed takes part."""
        members = token.addresses
        waited_for = lost if self._clock.current(now) > STALL else ()  # The others' leave or exit notice reached some member.
        dropped = self._dropped | dict.fromkeys(waited_for, now + config.token + config.consensus)
        self._dropped = {node: until for node, until in dropped.items() if node not in members}
        hops = len(members) + members.index(self._node_id)
        if self._quarantine.supported and token.token_seq & 0xFFFF == hops + len(members):
            self._supporters.update(members)
        else:
            self._supporters.difference_update(members)

    def _applies(self, view: View) -> bool:
        return self._quarantine.enforcing and takes_part(view.config) and self._supporters.issuperset(view.members)

    def watched(self, view: View, now: float) -> dict[int, bool]:
        """Return the nodes whose loss the transport is to measure closely, and whether the ring carries each."""
        if not self._applies(view):
            return dict.fromkeys(view.candidates(), True) if self._is_joining(view, now) else {}
        majority, members = self._quarantine.majority, {*view.members, *view.candidates()}
        troubled = members.intersection(self._losses) or {min(members, key=lambda node: majority.votes.get(node, 0))}
        # Either side of the loss must be able to hold the other. If neither has done so in time, leave them to the timeouts.
        decidable = majority.held_by(members - troubled) or majority.held_by(troubled)
        carried = self.leaving(view, now)
        if decidable and not self._is_overdue(view, now):
            carried |= self._supporters.intersection(view.proc)
        return dict.fromkeys(self._supporters - members, False) | dict.fromkeys(carried, True)

    def _is_overdue(self, view: View, now: float) -> bool:
        return self._clock.current(now) > OVERDUE * (view.config.token + view.config.consensus)

    def _is_joining(self, view: View, now: float) -> bool:
        """Return whether this node is entering a ring that may be carrying a member, or this node. It knows no votes yet."""
        candidates = set(view.candidates())
        mostly_clean = 2 * len(candidates.difference(self._losses)) > len(candidates)
        may_carry = len(candidates) > 2 and (mostly_clean or candidates <= self._supporters)
        forming = self._clock.current(now) > 0 and not self._quarantine.majority.quorate and not self._is_overdue(view, now)
        return may_carry and forming and takes_part(view.config) and self._supporters.issuperset(view.members)

    def leaving(self, view: View, now: float) -> set[int]:
        """Return the nodes that are held for loss, and may still have quorum. They need a link, to learn of it."""
        recent = [*view.members, *(node for node, until in self._dropped.items() if now < until)]
        return {node for node in recent if self._quarantine.holds_for_loss(node)}

    def measured(self, view: View, report: Losses, progress: Progress, now: float) -> list[int]:
        """Take the loss of each node that is not clean. Hold heavily lossy outsiders, and return the candidates to hold."""
        quarantine, config = self._quarantine, view.config
        losses, self._unanswered = report
        self._losses = losses
        quarantine.excuse_reports(losses)
        self.lossy = frozenset(node for node, share in losses.items() if share < SILENT)
        dropped = {node for node, until in self._dropped.items() if now < until}
        self.heavy = frozenset(node for node in self.lossy if losses[node] >= (EVIDENT if node in dropped else HEAVY))
        members = set(view.members) - view.failed
        self._clock.sample(progress, now)
        self._attribute_stalls(members.intersection(losses), now + max(2 * STALL, config.token / 2), now)
        self._name(view, now)
        if not self.heavy or not self._applies(view):
            return []
        culprits = {node for node in self.heavy & self._supporters if self._is_to_blame(view, node, max(losses[node], HEAVY))}
        if not quarantine.can_exclude(culprits, members):
            return []
        for node in sorted(culprits.difference(view.candidates())):
            if node in self._dropped or quarantine.holds(node) or losses[node] >= HOPELESS:
                quarantine.loses_packets(node, now)
        timeout = config.token + config.consensus
        stalled = not self._silent_until and self._clock.exceeds(timeout, max(TOLERATED, config.token), now)
        return sorted(culprits.intersection(view.candidates())) if stalled else []

    def _attribute_stalls(self, troubled: set[int], until: float, now: float) -> None:
        """Forget the stalls that the lossy members have not caused. One that is not yet measured seems silent at first."""
        lossy = troubled & self.lossy
        silent = self._silent_until | dict.fromkeys(troubled - lossy, until)
        self._silent_until = {node: end for node, end in silent.items() if now < end}
        if not troubled or any(end <= now and lossy != {node} for node, end in silent.items()):
            self._clock.forget()

    def _name(self, view: View, now: float) -> None:
        """Warn of a lossy member. Carrying it hides the link failures that would otherwise show the fault."""
        lossy = self.lossy.intersection(view.members if self._applies(view) else ())
        self._worst_since = {node: self._worst_since.get(node, now) for node in sorted(lossy) if self.stands_out(view, node)}
        self.named.intersection_update(self._worst_since)
        # A node whose own port is lossy measures one peer before another, and the ping interval grows with the token timeout.
        delay = max(NAMING_DELAY, view.config.token + view.config.consensus)
        for node, since in self._worst_since.items():
            evident = self._losses[node] >= EVIDENT and now - since >= delay
            if node not in self.named and evident and self._is_to_blame(view, node, self._losses[node]):
                self.named.add(node)
                self._logger.throttled(now, node).warning("node_lossy", node=node)

    def stands_out(self, view: View, node: int) -> bool:
        """Return whether a node is lossy, and clearly worse than a majority of the members."""
        return self._quarantine.majority.held_by([member for member in view.members if self._is_worse(node, member)])

    def _is_to_blame(self, view: View, node: int, share: float) -> bool:
        """Return whether a node that loses this share stands out even if the members' unanswered pings are all lost.

        If this node's own port is lossy, the peers that have replied least have had the fewest losses counted.
        """
        responsive = [member for member in view.members if self._unanswered.get(member, 0.0) + MARGIN <= share]
        return self._quarantine.majority.held_by([member for member in responsive if self._is_worse(node, member)])

    def _is_worse(self, node: int, other: int) -> bool:
        return node in self.lossy and (other not in self._losses or self._losses[other] + MARGIN <= self._losses[node])

    def distrusts(self, view: View, join: MembJoin) -> bool:
        """Return whether a lossy node's join fails a member that this node reaches far better."""
        sender = join.system_from
        if sender not in self.lossy or view.node_id in join.failed or not join.nodeid or not self._applies(view):
            return False
        return any(node in view.members and node not in view.failed and self._is_worse(sender, node) for node in join.failed)
