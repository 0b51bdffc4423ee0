"""Decides whether a replica whose replay has raised an exception can fetch the state instead.

The exception may come from a stricter ``apply``, which is harmless once the others supply the state. It may as well come from a
missing module, and the log may be the only copy of a confirmed command. So the replica first only listens: the others do not
count it, and cannot draw it into a recovery. It takes part once it has heard enough replicas with the state, or else raises.
"""

from __future__ import annotations

import math

from libcpg.replication.disk.replay import ReplayFailure
from libcpg.replication.protocol.election import Quorums, Reports
from libcpg.replication.protocol.log import logger


class SupplierSearch:
    """Exists for as long as such a replica listens."""

    def __init__(self, failure: ReplayFailure, quorums: Quorums, seconds: float) -> None:
        self._failure, self._quorums, self._seconds = failure, quorums, seconds
        self._ends_at = math.inf

    def has_succeeded(self, present: Reports, now: float) -> bool:
        """Return whether those present can supply the state. Once the time is up, raise the replay's exception instead."""
        if self._can_supply(present):
            logger.warning("fetching the state from the other replicas, in place of the log that could not be replayed")
            return True
        self._ends_at = min(self._ends_at, now + self._seconds)
        if now >= self._ends_at:
            raise self._failure.error
        return False

    def _can_supply(self, present: Reports) -> bool:
        nomination = self._quorums.nominate(present)
        if nomination is None or nomination.creates:
            return False
        newest = present[nomination.node]
        # The others' directories may have been rolled back.
        return newest.history != self._failure.history or newest.last >= self._failure.commit
