"""Evidence that other members still count this node as one of them; the quorum lease is derived from it."""

from __future__ import annotations

from math import inf
from typing import Final

from corosyncd.totem.wire import MembJoin

JOIN_VALIDITY: Final = 0.5
"""Seconds for which a member's join vouches for this node. Its sender may time out at any moment, so this is short."""


class Contact:
    """What tokens and joins have shown. All times are on this node's clock."""

    __slots__ = ("_joined_at", "_node_id", "_passed_at", "_rejected_at", "_rotation", "_rotation_began", "_tokens_due", "revoked")

    def __init__(self, node_id: int) -> None:
        self.revoked = False
        """Set when evidence is withdrawn; the reader clears it."""
        self._node_id = node_id
        self._tokens_due = 0
        self._passed_at = -inf
        self._rotation_began = -inf
        self._rotation: frozenset[int] = frozenset()
        self._joined_at: dict[int, float] = {}
        self._rejected_at: dict[int, float] = {}

    def commit_token_sent(self, now: float) -> None:
        """The first rotation of a new ring begins."""
        self._passed_at = now

    def paused(self) -> None:
        """The process was not scheduled, so joins may have waited for any time.

        None vouches until two tokens have arrived: the first may have waited too, with old joins queued behind it.
        """
        self._tokens_due = 2

    def token_received(self, members: frozenset[int], now: float) -> None:
        """Every member has held the token since its previous visit. The arrival time proves nothing: it may have waited."""
        self._tokens_due = max(self._tokens_due - 1, 0)
        self._rotation = members
        self._rotation_began = self._passed_at
        self._passed_at = now

    def join_received(self, join: MembJoin, installed_sequence: int, now: float) -> None:
        """A member's join vouches for this node only if the sender has not moved on to another ring."""
        sender = join.system_from
        if sender not in self._rotation or join.ring_seq < installed_sequence:
            return
        if self._node_id in join.failed or sender in join.failed or self._node_id not in join.proc:
            self._rejected_at[sender] = now
            self.revoked = True
        elif join.ring_seq == installed_sequence and not self._tokens_due:
            self._joined_at[sender] = now

    def deadline(self, node: int, term: float, now: float) -> float:
        """Until when a node is known to stay with this one, if a token rotation is good for ``term`` seconds."""
        if node == self._node_id:
            return now + term
        if node not in self._rotation or self._rejected_at.get(node, -inf) > self._rotation_began:
            return -inf
        return max(self._rotation_began + term, self._joined_at.get(node, -inf) + min(JOIN_VALIDITY, term))
