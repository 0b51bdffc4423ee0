"""The leader's removal of the locks and ephemeral keys of owners that are gone.

Each lock is released when its own lease has run out. The owner itself, with its keys, expires when the longest has.

An owner may return and claim a lock at any time, and a late release would take that away unnoticed. So the lease must have been
void at a moment since this replica took the lead and since it last heard the owner, which is before any claim that the owner
still relies on. The release then goes straight into the log, ahead of such a claim, and is never retransmitted.
"""

from __future__ import annotations

import math

from libcpg.replication.managed import LocalReplica
from libcpg.replication.state.commands import Operation, extended_command
from libcpg.replication.state.dictionary import DictionaryState
from libcpg.replication.state.lock_table import Owner


def expire_owners(replica: LocalReplica, state: DictionaryState) -> None:
    for owner in {*state.locks.requests, *state.ephemeral} if replica.status.is_leader else ():
        if owner != replica.owner and replica.peers.is_gone(*owner) and (commands := _releases(replica, state, owner)):
            replica.append_now(commands, owner[0])
            return  # The state may have changed.


def _releases(replica: LocalReplica, state: DictionaryState, owner: Owner) -> list[bytes]:
    """Return the commands that remove whatever an owner can no longer be relying on."""
    node, incarnation = owner
    expire = [extended_command(Operation.EXPIRE, owner, 0, 0, b"")]
    report = replica.peers.reports.get(node)
    if node not in replica.peers.replicas:
        return expire  # All replicas were closed for the change of the list.
    if node == replica.owner[0] or (report is not None and report.incarnation != incarnation):
        return expire  # A node runs one replica at a time.
    leases = state.locks.leases(owner)
    lengths = set(leases.values()) or {replica.leases.unrecorded(node)}
    not_before = max(replica.leads_since, replica.peers.reported_at.get(node, -math.inf))
    lapsed = {each for each in lengths if replica.leases.has_lapsed(node, each, not_before, replica.now)}
    if lapsed == lengths:
        return expire
    locks = state.locks.lock_requests(owner) if lapsed else ()
    return [extended_command(Operation.RELEASE, owner, number, 0, b"") for number in locks if leases[number] in lapsed]
