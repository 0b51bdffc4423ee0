"""The rules for electing the leader of a new epoch.

The rules are those of Viewstamped Replication Revisited (Liskov and Cowling, 2012), with two changes:

- A restarted replica recovers only through an election that names its new incarnation.
- A ballot lists each participant's last promise, and a participant accepts it only if that is still its last promise. So of two
  successful elections, the one called later has the higher epoch, even if replicas restart in between. Without this, a replica
  could recover into an epoch older than one that it promised before its restart (Michael, Ports, Sharma and Szekeres, Recovering
  Shared Objects Without Stable Storage, 2017).
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import reduce
from operator import or_
from typing import NamedTuple

from libcpg.replication.protocol.wire import CHANGE, CREATE, FORCE, FORMER, NUMBER, RESTARTED, VOTER, Report

Reports = Mapping[int, Report]
"""Replicas' reports, by node id."""


class Ballot(NamedTuple):
    """A candidate's request for promises."""

    epoch: int
    candidate: int
    """The candidate's incarnation."""
    creates: int
    """The id of a new history, or 0 to continue the candidate's."""
    voters: dict[int, tuple[int, int]]
    """Each participant's incarnation and last promise, by node id."""

    def encode(self) -> bytes:
        return NUMBER.pack(self.creates) + b"".join(VOTER.pack(node, *voter) for node, voter in self.voters.items())

    @classmethod
    def decode(cls, sender: Report, body: bytes) -> Ballot:
        voters = {node: (incarnation, promised) for node, incarnation, promised in VOTER.iter_unpack(body[NUMBER.size :])}
        return cls(sender.promised, sender.incarnation, NUMBER.unpack_from(body)[0], voters)

    def is_open_to(self, node: int, report: Report) -> bool:
        """Return whether the replica that sent ``report`` may accept this ballot."""
        return self.voters.get(node) == (report.incarnation, report.promised) and report.promised < self.epoch

    def was_accepted_by(self, report: Report) -> bool:
        return report.promised == self.epoch and report.leader == self.candidate


class Nomination(NamedTuple):
    node: int
    creates: bool


class Quorums:
    """The quorum rules for a fixed number of replicas."""

    def __init__(self, replicas: int) -> None:
        self.replicas = replicas
        self.majority = replicas // 2 + 1
        self.witnesses = replicas - self.majority + 1
        """The smallest number of replicas that intersects every majority: one less than a majority if ``replicas`` is even."""

    def nominate(self, present: Reports) -> Nomination | None:
        """Return the candidate that the replicas currently present may elect, if any."""
        if len(present) < self.majority:
            return None
        ranking = sorted(present, key=lambda node: (self.rank(present[node]), -node), reverse=True)
        newest = present[ranking[0]]
        if newest.flags & FORMER:
            # Only the list of the newest log matters. A replica that was removed and is back may have any older one.
            can_change = newest.flags & CHANGE and len(present) == self.replicas
            return Nomination(ranking[0], creates=True) if can_change else None
        for node in ranking:
            if present[node].log_epoch and self.count_witnesses(present, present[node].history) >= self.witnesses:
                return Nomination(node, creates=False)
        flags = reduce(or_, (report.flags for report in present.values()))
        if len(present) == self.replicas:
            all_new = not flags & RESTARTED and not any(each.log_epoch for each in present.values())
            if flags & CHANGE or (all_new and flags & CREATE):
                return Nomination(ranking[0], creates=True)
        return Nomination(ranking[0], creates=True) if flags & FORCE and not flags & FORMER else None

    def rank(self, report: Report) -> tuple[int, int, bool]:
        """Return a candidate's sort key: the newest log wins, and the incumbent wins a tie."""
        return report.log_epoch, report.last, report.leader == report.incarnation

    def count_witnesses(self, present: Reports, history: int) -> int:
        """Count the replicas that have not lost anything that they acknowledged in this history."""
        return sum(report.history == history for report in present.values()) if history else 0

    def is_lost(self, present: Reports) -> bool:
        """Return whether no history could continue, even if all absent replicas came back intact."""
        if any(report.flags & FORMER for report in present.values()):
            return False
        absent = self.replicas - len(present)
        survivors = [self.count_witnesses(present, report.history) for report in present.values() if report.log_epoch]
        return max(survivors) + absent < self.witnesses if survivors else absent == 0
