"""The messages that renew leases, and the argument that no two holders of a lock overlap.

A holder that hears nothing cannot tell whether the ring has stalled, or whether it is cut off and being replaced. So there is one
rule: the others wait for the lease that the holder asked for, unless its connection has closed.

With every heartbeat, each replica sends a request, and echoes those of the others. An echo is a promise. The argument:

1. A lock is valid for the length of its lease after its holder *sent* a request that a majority has echoed (``holder``). A lock
   whose validity has had a gap since it was claimed is lost for good (``lock_requests``).
2. The leader releases a lock only if, at one moment, no member of a majority had *received* a request of the holder for that
   long, plus a heartbeat in which the holder can run its callbacks (``promises``). The two majorities intersect, so the lock was
   lost by then. A report counts only for moments before the leader sent the request that it echoes, since it may be delayed.
3. The length of every lease is in the replicated state (``lock_table``), so the replicas need not agree on the timers. A replica
   that restarts has forgotten its promises, and counts its start as a request from every node.
4. The release is ordered before any later claim of the same holder (``expiry``).

A connection has closed if the process has left the group, or if its node has left a ring that did not stall, which means that its
daemon has exited or been told of its quarantine. The others then drop their promises. In turn, a replica drops all echoes when it
loses its connection, and those of any node that leaves its ring, since it cannot tell whether that node has seen a stall.
A holder whose loop is blocked learns both from its connection whenever it tests its lock (``lock_conditions``).

The argument assumes that every monotonic clock keeps running, at about the same rate. CLOCK_MONOTONIC stops while a host is
suspended, and in some pauses of a guest. Such a holder resumes with a lock that seems valid, and only its token protects others.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from typing import Final

from libcpg.messages import ConfigurationChange, Reason
from libcpg.replication.leases.holder import Lease
from libcpg.replication.leases.promises import Promise, Promises, Witnesses
from libcpg.replication.protocol.peers import Peers
from libcpg.replication.protocol.wire import LEASE_VALUES, LeaseItem, LeaseKind
from libcpg.replication.state.lock_table import LEASE_LIMIT_SECONDS

FORMATION_SECONDS: Final = 1.5
"""The allowance for forming and synchronising a ring after its timeouts have expired."""
_EXITS: Final = (Reason.LEAVE, Reason.PROCESS_DOWN)


class Leases:
    """Exchanges the messages for this replica's own lease, and for its promises to the others."""

    def __init__(
        self,
        node: int,
        incarnation: int,
        replicas: Collection[int],
        peers: Peers,
        interval: float,
        recorded: Callable[[int], float],
    ) -> None:
        """``recorded`` returns the longest lease that the replicated state has for a node's locks, or 0."""
        self._node, self._peers, self._interval, self._recorded = node, peers, interval, recorded
        self._others = sorted(set(replicas) - {node})
        self.own = Lease(incarnation, len(replicas) // 2)
        self._promises = Promises()
        self._witnesses = Witnesses(len(replicas) // 2)
        self.default = min(peers.failure_timeout, LEASE_LIMIT_SECONDS)
        """The lease in seconds that the daemon's timers call for."""
        self.is_due = True
        """Whether ``report`` should be called and sent now."""
        self._has_query = False
        self._queried_at = -math.inf
        self._gap = 0.0
        """A silence that is shorter than any stall after which a ring excludes a node; 0 while the timers are unknown."""
        self._heard_at = self._gap_ended_at = -math.inf
        """When the last message arrived, and the first one after a gap."""

    def set_timers(self, token: float, consensus: float) -> None:
        """Note the daemon's timeouts, in seconds. When a stall begins, the last echoed request can be two heartbeats old."""
        duration = max(token + consensus + FORMATION_SECONDS + 2 * self._interval, self._peers.failure_timeout)
        self.default, self._gap = min(duration, LEASE_LIMIT_SECONDS), min(consensus, self._peers.failure_timeout / 2)

    @property
    def longest(self) -> float:
        """The longest lease of this replica, in seconds."""
        return max(self.default, self._recorded(self._node))

    # Messages

    def report(self, now: float) -> list[LeaseItem]:
        """Return the items to send. They stay true, so they may be repeated."""
        self._promises.start(now)
        items = [LeaseItem(LeaseKind.REQUEST, self.own.request(now), math.ceil(self.longest * 1000))]
        for node in self._others:
            promise = self._promises.to(node)
            items.append(LeaseItem(LeaseKind.SILENCE, int(min((now - promise.received_at) * 1000, LEASE_VALUES - 1)), node))
            if promise.serial is not None:
                items.append(LeaseItem(LeaseKind.ECHO, promise.serial, node))
        if self._has_query:
            items.append(LeaseItem(LeaseKind.QUERY, 0, 0))
        self.is_due = self._has_query = False
        return items

    def receive(self, node: int, items: Collection[LeaseItem], now: float) -> None:
        """Process the items of a node's message."""
        silent_since, given_after = {}, -math.inf
        for kind, value, subject in items:
            if kind == LeaseKind.REQUEST:
                previous = self._promises.to(node)
                self.is_due |= previous.serial is None or now - previous.received_at >= 2 * self._interval
                self._promises.make(node, Promise(value, now, subject / 1000))
            elif kind == LeaseKind.ECHO and subject == self._node:
                self.own.echoed(node, value)
                given_after = self.own.sent_at(value)
            elif kind == LeaseKind.SILENCE:
                silent_since[subject] = now - value / 1000
            elif kind == LeaseKind.QUERY:
                self.is_due = True
        self._witnesses.note(node, silent_since, given_after)

    # Closed connections

    def heard(self, now: float) -> None:
        """Note that the ring has delivered a message."""
        if now - self._heard_at >= self._gap:
            self._gap_ended_at = now
        self._heard_at = now

    def change_members(self, change: ConfigurationChange, now: float) -> None:
        """Release the members that know that they have left. Call it before ``Peers.change_members``."""
        if not self._peers.joined:
            self._heard_at = now  # The silence before joining was not the ring's.
        # The recovery of a ring can deliver a lost node's last messages after the stall.
        stalled = now - self._gap_ended_at < self._gap
        self.void_excluded(change)
        for node, pid, reason in change.left:
            if self._peers.is_replica(node, pid):
                was_heard = now - self._peers.reported_at[node] < self._gap
                if reason in _EXITS or (was_heard and not stalled):
                    self._promises.release(node)
        self.is_due = True

    def void_excluded(self, change: ConfigurationChange) -> None:
        """Stop relying on the nodes that have left this node's ring. This may be called early, and again."""
        for node, _, reason in change.left:
            if reason not in _EXITS:
                self.own.void(node)

    def disconnected(self) -> None:
        for node in self._others:
            self.own.void(node)

    # The leader's side

    def has_lapsed(self, node: int, lease: float, not_before: float, now: float) -> bool:
        """Return whether a node's lease of this length had run out at some moment from ``not_before`` on.

        If only the other replicas' word is missing, ask them for it.
        """
        own_since, seconds = self._promises.to(node).received_at, lease + self._interval
        if now < own_since + seconds:
            return False
        if self._witnesses.agree(node, own_since, seconds, not_before):
            return True
        if self._queried_at < max(not_before, own_since + seconds, now - self._interval / 4):
            self._queried_at, self._has_query, self.is_due = now, True, True
        return False

    def unrecorded(self, node: int) -> float:
        """Return the lease of an owner that has recorded none, because it has only ephemeral keys."""
        return max(self.default, self._promises.to(node).duration)
