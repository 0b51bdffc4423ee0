"""Leases, which let a lock's holder outlast a stall of the ring and still stop before its successor starts. It does no I/O.

When any host fails, the ring stalls for ``token`` plus ``consensus``, and until then a holder cannot tell whether it is the one
that is cut off. Without a lease, it gives up after ``failure_timeout``. To continue for longer, it needs a promise that the
others will wait as long.

So a replica that uses locks asks for a lease in every REPORT, and the others echo the request. The holder counts the lease from
when it *sent* a request that a majority has echoed, and each of the others from when it *received* that request. The leader
expires an absent owner only with the consent of a majority, and a replica consents only once its promise has run out. The two
majorities intersect, so the holder's lease ends first, whoever leads by then. Nothing here is in the log or in a snapshot.

The request carries the duration, so the replicas need not agree on the timers. Each request replaces the previous one, and a
holder that asks for less, as after a reload, first shortens the lease that it has. A restarted replica has forgotten its
promises, and assumes that it has just made one to every node, for the duration that its own daemon's timers give. A replica
that cannot read those neither asks nor promises.

Two kinds of owner are not waited for. One has lost its connection, and knows it: its process has left the group, or its node
has left a ring that did not stall, because its daemon has exited or been told of its quarantine. The other is silent in a
working ring, because its process, its cpg engine or its disk hangs. The leader allows it ``failure_timeout``, plus a heartbeat,
after its last message and after the end of a stall. A holder that still receives measures the same silence, and ends its lease
that heartbeat sooner. For one that does not, a lease counts only for ``failure_timeout`` after the engine last answered.

Versions up to 1.2.0 ignore all this, and as leaders expire an owner as soon as the ring has re-formed. A replica has no lease
while one of them is in the group. If one joins while an owner is absent, those who have promised accept no entries from it
until their promises have run out, so it confirms nothing.

The argument assumes that a restarted replica keeps its predecessor's promises. It does not if, during the very seconds for
which a holder is cut off, it restarts with an earlier version or with lower timers. That holder still stops when its own ring
has formed.
"""

from __future__ import annotations

import math
from collections.abc import Collection
from typing import Final

from libcpg.messages import ConfigurationChange, Reason
from libcpg.replication.lease import Lease
from libcpg.replication.peers import Peers
from libcpg.replication.promises import Promises
from libcpg.replication.wire import LeaseItem, LeaseKind

FORMATION_SECONDS: Final = 1.5
"""The allowance for forming and synchronising a ring after its timeouts have expired."""
_LONGEST_MS: Final = (1 << 32) - 1


class Leases:
    """This replica's own lease, and its promises to the others."""

    def __init__(self, node: int, incarnation: int, replicas: Collection[int], peers: Peers, interval: float) -> None:
        self._node, self._peers, self._interval = node, peers, interval
        self._others = sorted(set(replicas) - {node})
        self._needed = len(replicas) // 2
        """The number of other replicas in a majority."""
        self._duration = 0.0
        """The length of a lease for the daemon's timers; 0 while they are unknown."""
        self._stall = self._gap = peers.failure_timeout / 2
        """The silence that counts as a stall, and one that is shorter than any after which a ring excludes a node."""
        self.news = False
        """Whether a REPORT should not wait for the next heartbeat."""

        self.answered_at = -math.inf
        """When the process sent the last request that its cpg engine has answered."""
        self._delivered_at = math.inf
        """When the ring last delivered a message of this replica. No silence counts before the first."""
        self._wanted_until = -math.inf
        self.own = Lease(incarnation, self._needed)
        self._promises = Promises(self._others)
        self._objections: dict[int, dict[int, float]] = {}
        """When each node's promises run out, according to its latest REPORT."""
        self._heard_at = self._resumed_at = self._gap_ended_at = -math.inf
        """When the last message arrived, the first one after a stall, and the first one after a gap."""

    def set_timers(self, token: float, consensus: float) -> None:
        """Note the daemon's timeouts, in seconds. When a stall begins, the last echoed request can be two heartbeats old."""
        duration = max(token + consensus + FORMATION_SECONDS + 2 * self._interval, self._peers.failure_timeout)
        self._duration, self._gap = min(duration, _LONGEST_MS / 1000), min(consensus, self._stall)

    @property
    def has_timers(self) -> bool:
        return bool(self._duration)

    # The holder's side

    def want(self, now: float) -> None:
        """Ask for a lease, and keep asking for a while, so that a series of short locks shares one."""
        self.news |= now >= self._wanted_until and bool(self._duration)
        self._wanted_until = now + self._peers.failure_timeout

    @property
    def valid_until(self) -> float:
        """When this replica's lease ends."""
        if self._has_earlier_version:
            return -math.inf
        alive_at = min(self.answered_at, self.silent_since)
        return min(self.own.valid_until, alive_at + self._peers.failure_timeout)

    @property
    def silent_since(self) -> float:
        """Since when the ring has delivered only the others' messages; infinite until that has lasted for three heartbeats."""
        since = max(self._delivered_at, self._resumed_at)
        return since if self._heard_at - since >= self._stall else math.inf

    @property
    def _has_earlier_version(self) -> bool:
        return not all(each.leases for each in self._peers.published.values())

    def _request(self, now: float) -> LeaseItem:
        duration = self._duration if now < self._wanted_until and not self._has_earlier_version else 0.0
        return self.own.request(duration, now)

    # Messages

    def report(self, now: float) -> list[LeaseItem]:
        """Return the items of a REPORT that is about to be sent."""
        self.news = False
        self._promises.start(now)
        items = [self._request(now)]
        for node in self._others:
            if (left := self._promised_until(node) - now) > 0:
                items.append(LeaseItem(LeaseKind.OBJECTION, math.ceil(left * 1000), node))
                if node in self._promises.made:
                    items.append(LeaseItem(LeaseKind.ECHO, self._promises.made[node][0], node))
        return items

    def receive(self, node: int, items: Collection[LeaseItem], now: float) -> None:
        """Process the items of a node's REPORT."""
        previous = self._promises.made.get(node)
        self._promises.release(node)
        self._objections[node] = {}
        for kind, value, subject in items:
            if kind == LeaseKind.REQUEST and subject and self._duration:
                # The extra heartbeat lets the holder run its callbacks first.
                self._promises.made[node] = value, now + subject / 1000 + self._interval
                self.news |= previous is None or self._promises.made[node][1] - previous[1] >= self._stall
            elif kind == LeaseKind.ECHO and subject == self._node:
                self.own.echoed(node, value)
            elif kind == LeaseKind.OBJECTION:
                self._objections[node][subject] = now + value / 1000

    def heard(self, node: int, now: float) -> None:
        """Note that the ring has delivered a message from a node, which may be this one."""
        if node == self._node:
            self._delivered_at = now
        if now - self._heard_at >= self._stall:
            self._resumed_at = now
        if now - self._heard_at >= self._gap:
            self._gap_ended_at = now
        self._heard_at = now

    def change_members(self, change: ConfigurationChange, now: float) -> None:
        """Release the members that know that they have left. Call it before ``Peers.change_members``."""
        if not self._peers.joined:
            self._heard_at = now  # The silence before joining was not the ring's.
        # The recovery of a ring can deliver a lost node's last messages after the stall.
        stalled = now - self._gap_ended_at < self._gap
        for node, pid, reason in change.left:
            if self._peers.is_replica(node, pid):
                was_heard = now - self._peers.reported_at[node] < self._gap
                if reason in (Reason.LEAVE, Reason.PROCESS_DOWN) or (was_heard and not stalled):
                    self._promises.release(node)

    # The others' side

    def _promised_until(self, node: int) -> float:
        return self._promises.until(node, self._duration and self._duration + self._interval)

    def has_lapsed(self, node: int, incarnation: int, now: float) -> bool:
        """Return whether an owner that ``Peers.is_gone`` can no longer be relying on a lease."""
        peers = self._peers
        report = peers.reports.get(node)
        if node == self._node or (report is not None and report.incarnation != incarnation):
            return True  # A node runs one replica at a time.
        if report is not None and node in peers.published:
            silence = self._heard_at - max(peers.reported_at[node], self._resumed_at)
            asks = any(kind == LeaseKind.REQUEST and duration for kind, _, duration in peers.published[node].leases)
            return not asks or silence >= peers.failure_timeout + self._interval
        consents = sum(now >= self._objections.get(each, {}).get(node, -math.inf) for each in peers.published)
        return now >= self._promised_until(node) and consents >= self._needed

    def distrusts(self, leader: int, owners: Collection[tuple[int, int]], now: float) -> bool:
        """Return whether a leader might break a promise of this replica. ``owners`` are those who have requested locks."""
        published = self._peers.published.get(leader)
        if published is not None and published.leases:
            return False
        nodes = {*self._promises.made, *(node for node, _ in owners)}
        return any(node not in self._peers.reports and now < self._promised_until(node) for node in nodes)
