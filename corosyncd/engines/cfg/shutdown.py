"""The shutdown vote, in which clients that track shutdown can veto stopping this node.

Duplicate replies and those of clients that were not asked do not count. Corosync counts them, so that they can outvote a veto.

Source: corosync_cfg_try_shutdown(3), docs/protocol/client-api.md §6 (shutdown handshake).
"""

from __future__ import annotations

from corosyncd.engines.engine import Client
from libcfg.messages import ShutdownFlag

DEFAULT_TIMEOUT_MS = 5000


class Vote:
    """A shutdown vote in progress."""

    def __init__(self, requester: Client, flags: int) -> None:
        self.requester = requester
        self.flags = flags
        self._answers: dict[Client, bool | None] = {}

    def ask(self, voter: Client) -> None:
        """Add a voter whose reply is required."""
        self._answers.setdefault(voter, None)

    def answer(self, voter: Client, agrees: bool) -> None:
        """Record a voter's first reply."""
        if voter in self._answers and self._answers[voter] is None:
            self._answers[voter] = agrees

    def expire(self) -> None:
        """Count all missing replies as vetoes."""
        self._answers = {voter: bool(agrees) for voter, agrees in self._answers.items()}

    def outcome(self) -> bool | None:
        """Return whether the shutdown may proceed, or None while replies are missing."""
        if None in self._answers.values():
            return None
        return self.flags == ShutdownFlag.REGARDLESS or all(self._answers.values())
