"""The vote on stopping this node: the programs that track shutdown are asked, and may refuse.

Source: corosync_cfg_try_shutdown(3), docs/protocol/client-api.md §6 (shutdown handshake). Unlike the upstream daemon, an answer
of a program that was not asked does not count, nor does a second one.
"""

from __future__ import annotations

from corosyncd.engines.engine import Client
from libcfg.messages import ShutdownFlag

DEFAULT_TIMEOUT_MS = 5000


class Vote:
    """One shutdown request under way."""

    def __init__(self, requester: Client, flags: int) -> None:
        """Nobody was asked yet."""
        self.requester = requester
        self.flags = flags
        self._answers: dict[Client, bool | None] = {}

    def ask(self, voter: Client) -> None:
        """This program's answer is expected."""
        self._answers.setdefault(voter, None)

    def answer(self, voter: Client, agrees: bool) -> bool:
        """Note an answer; False where this program was not asked."""
        if voter not in self._answers:
            return False
        if self._answers[voter] is None:
            self._answers[voter] = agrees
        return True

    def expire(self) -> None:
        """No answer in time is a refusal."""
        self._answers = {voter: bool(agrees) for voter, agrees in self._answers.items()}

    def outcome(self) -> bool | None:
        """Whether the node stops; None while answers are missing."""
        if None in self._answers.values():
            return None
        return self.flags == ShutdownFlag.REGARDLESS or all(self._answers.values())
