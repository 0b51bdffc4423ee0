"""Connects a dictionary's state to the local replica's housekeeping, which is in ``lock_requests``, ``lost_keys`` and ``expiry``.

Each of those compares the desired state with the replicated state, and submits the difference. So a command that was lost, failed
or rolled back by a forced recovery needs no special handling. None of them does I/O.
"""

from __future__ import annotations

import math
from collections.abc import Collection

from libcpg.replication.dictionary_state import DictionaryState, Operation, extended_command
from libcpg.replication.expiry import expire_owners
from libcpg.replication.lock_requests import LockRequests
from libcpg.replication.lock_table import Owner
from libcpg.replication.lost_keys import LostKeys
from libcpg.replication.managed import LocalReplica, Managed
from libcpg.replication.status import State
from libcpg.replication.wire import EXTENDED, GUARDS


class ManagedState(DictionaryState, Managed):
    """The state machine behind ``ReplicatedDictionary``."""

    def __init__(self) -> None:
        super().__init__()
        self.requests = LockRequests(self)
        self.lost_keys = LostKeys()

    def lock_owners(self) -> Collection[Owner]:
        return self.locks.requests

    def restore(self, snapshot: bytes) -> None:
        self.lost_keys.before_snapshot(self.ephemeral)
        super().restore(snapshot)

    def _expire(self, owner: Owner) -> None:
        self.lost_keys.before_expiry(owner, self.ephemeral)
        super()._expire(owner)

    def create(self, microseconds: int, flags: int) -> None:
        if flags & EXTENDED:  # Only an upgraded snapshot has a token.
            DictionaryState.apply(self, extended_command(Operation.UPGRADE, (0, 0), bool(flags & GUARDS), 0, b""))
            self.exact_tokens = bool(flags & GUARDS)  # Otherwise a later UPGRADE may scale them.
            self._skip_tokens(microseconds)

    def skip_ahead(self, microseconds: int) -> None:
        self.revision = max(self.revision, microseconds)
        if self.upgraded:  # Otherwise the snapshot has no locks, and the upgrade does this.
            self._skip_tokens(self.revision)

    def _skip_tokens(self, microseconds: int) -> None:
        if self.exact_tokens:
            self.locks.token = max(self.locks.token, microseconds)
        else:  # Even if this state's tokens are small, an earlier version may have issued scaled ones since it was backed up.
            self._raise_tokens(microseconds)

    def manage(self, replica: LocalReplica) -> None:
        self._upgrade(replica)
        self.lost_keys.report(replica, self.ephemeral)
        self.requests.follow(replica)
        expire_owners(replica, self)

    def _upgrade(self, replica: LocalReplica) -> None:
        """Enable the commands that all replicas can apply. This is submitted early, so that it precedes the first writes."""
        if not self.has_guards and replica.status.state not in (State.LOST, State.CLOSED):
            guards = replica.peers.all_have(GUARDS)
            if guards or (not self.upgraded and replica.peers.all_have(EXTENDED)):
                command = extended_command(Operation.UPGRADE, (0, 0), guards, self.token_epoch(replica.status.epoch), b"")
                replica.submit((Operation.UPGRADE, guards), command, lambda _: self.requests.visit_all(), math.inf)
        replica.peers.required = EXTENDED * self.upgraded | GUARDS * self.has_guards
