"""The leader's removal of the locks and ephemeral keys of owners that are gone."""

from __future__ import annotations

from libcpg.replication.dictionary_state import DictionaryState, Operation, extended_command
from libcpg.replication.managed import LocalReplica


def expire_owners(replica: LocalReplica, state: DictionaryState) -> None:
    for owner in {*state.locks.requests, *state.ephemeral} if replica.status.is_leader else ():
        is_gone = owner != replica.owner and replica.peers.is_gone(*owner)
        if is_gone and (owner not in state.locks.requests or replica.leases.has_lapsed(*owner, replica.now)):
            command = extended_command(Operation.EXPIRE, owner, 0, state.token_epoch(replica.status.epoch), b"")
            # The timeout keeps a former leader from expiring an owner long after that owner has returned.
            replica.submit((Operation.EXPIRE, owner), command, lambda _: None, replica.peers.failure_timeout)
