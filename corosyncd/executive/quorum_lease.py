"""The quorum lease: until when the engines may report the last decision as "quorate".

Engines are separate processes, so they would keep answering while the executive is stopped or cut off. The lease ends before
other nodes can have formed a quorum without this one; queries then wait. See docs/reference/failover.md.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import Final

from corosyncd.executive.driver_ports import DrivenRing, RingUser
from corosyncd.icmap.config_map import ConfigMap
from corosyncd.totem.config import TotemConfig

LEASE_HOLDERS: Final = ("quorum", "votequorum")
"""The engines that report quorum to clients."""
SAFETY_FACTOR: Final = 0.9
"""Allows for clock drift between nodes, and for a reply that is on its way to the client."""
IDLE_ROTATIONS: Final = 3
"""On an idle ring the newest evidence is up to two token holds old; the term must be longer."""


def lease_term(config: TotemConfig) -> float:
    """Seconds for which a member that has passed on the token will not exclude this node by timeout."""
    return SAFETY_FACTOR * max(config.consensus, config.token, IDLE_ROTATIONS * min(config.hold, config.token_retransmit))


def node_votes(space: ConfigMap) -> dict[int, int]:
    """The votes of each node in the node list."""
    numbers = {name: number for name, value in space.items("nodelist.node.") if isinstance(number := value.python(), int)}
    return {
        node: numbers.get(name.removesuffix("nodeid") + "quorum_votes", 1)
        for name, node in numbers.items()
        if name.endswith(".nodeid")
    }


class QuorumLease:
    """Derives the lease from the ring's contact with its members, and grants it to the ring's user."""

    def __init__(self, ring: DrivenRing, user: RingUser) -> None:
        self._ring = ring
        self._user = user
        self._contact = ring.contact
        self._votes: Mapping[int, int] = {}
        self._decided: tuple[int, ...] = ()
        """The members that the last quorum decision was based on."""
        self._installed: tuple[int, ...] = ()
        """The members of a ring whose decision is pending."""
        self._granted = -inf
        self._review_at = inf

    def ring_installed(self, members: tuple[int, ...]) -> None:
        """A regular configuration: its members count once synchronization has produced a new decision."""
        self._installed = members
        self._votes = {**dict.fromkeys(members, 1), **self._user.configured_votes()}
        self._review_at = -inf
        self._user.grant_quorum_lease(self._granted)  # A restarted engine has none yet.

    def is_due(self, now: float) -> bool:
        """Whether ``review`` should be called."""
        return now >= self._review_at or self._contact.revoked

    def review(self, now: float) -> None:
        """Shorten or renew the lease. Small renewals are skipped, since each one wakes the engines."""
        self._contact.revoked = False
        if self._installed and not self._user.synchronising:
            self._decided, self._installed = self._installed, ()
        expiry = self._expiry(now)
        left, justified = max(self._granted - now, 0.0), max(expiry - now, 0.0)
        if justified < left or justified > 1.5 * left:
            self._granted, left = expiry, justified
            self._user.grant_quorum_lease(expiry)
        self._review_at = now if self._installed else now + left / 4

    def _expiry(self, now: float) -> float:
        """Until when all members of the decision, or enough votes to block any other majority, stay with this node."""
        term = lease_term(self._ring.config)
        deadlines = {node: self._contact.deadline(node, term, now) for node in (*self._votes, *self._decided)}
        unanimous = min([deadlines[node] for node in self._decided], default=-inf)
        # Half of the votes keep a lease, but do not regain one: a tie-breaker may have chosen the other half meanwhile.
        missing = sum(self._votes.values()) + (0 if now < self._granted else 1)
        for deadline, votes in sorted([(deadlines[node], votes) for node, votes in self._votes.items()], reverse=True):
            missing -= 2 * votes
            if missing <= 0:
                return max(deadline, unanimous)
        return unanimous
