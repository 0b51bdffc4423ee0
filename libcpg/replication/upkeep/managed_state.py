"""Connects a dictionary's state to the local replica's upkeep, which is in ``lock_requests``, ``lost_keys`` and ``expiry``.

Each of those compares the desired state with the replicated state, and submits the difference. So a command that was lost, failed
or rolled back by a forced recovery needs no special handling. None of them does I/O.
"""

from __future__ import annotations

from typing import Final

from libcpg.replication.managed import LocalReplica, Managed
from libcpg.replication.state.commands import Operation, extended_command
from libcpg.replication.state.dictionary import DictionaryState
from libcpg.replication.state.lock_table import Owner
from libcpg.replication.status import State
from libcpg.replication.upkeep.expiry import expire_owners
from libcpg.replication.upkeep.lock_requests import LockRequests
from libcpg.replication.upkeep.lost_keys import LostKeys

_UPGRADE: Final = extended_command(Operation.UPGRADE, (0, 0), 1, 0, b"")


class ManagedState(DictionaryState, Managed):
    """The state machine behind ``ReplicatedDictionary``."""

    def __init__(self) -> None:
        super().__init__()
        self.requests = LockRequests(self)
        self.lost_keys = LostKeys()

    def longest_lease(self, node: int) -> float:
        return self.locks.longest_lease(node)

    def restore(self, snapshot: bytes) -> None:
        self.lost_keys.before_snapshot(self.ephemeral)
        super().restore(snapshot)

    def _expire(self, owner: Owner) -> None:
        self.lost_keys.before_expiry(owner, self.ephemeral)
        super()._expire(owner)

    @property
    def has_small_tokens(self) -> bool:
        return self.exact_tokens

    def create(self, microseconds: int) -> None:
        DictionaryState.apply(self, _UPGRADE)
        self.exact_tokens = True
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
        if not self.has_lock_conditions and replica.status.state is State.READY:  # This precedes the application's first writes.
            replica.submit(Operation.UPGRADE, _UPGRADE, lambda _: None)
        self.lost_keys.report(replica, self.ephemeral)
        self.requests.follow(replica)
        expire_owners(replica, self)
