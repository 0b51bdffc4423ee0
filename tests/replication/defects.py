"""Deliberate protocol defects, each of which must make some seed's history non-linearizable."""

from libcpg.replication import Core
from libcpg.replication.election import Quorums


class RestartedReplicaCounts(Core):
    """The fault of a naive implementation: an empty replica helps a stale one to a majority."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._quorums.count_witnesses = lambda present, history: len(present)


class HalfIsAMajority(Core):
    """As if votequorum's two_node were trusted."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._quorums.majority = self._quorums.witnesses = (self._quorums.replicas + 1) // 2


class LeaderConfirmsAlone(Core):
    """Treats its own delivery as an acknowledgement."""

    def _commit(self):
        if self._leads():
            self._log.apply_up_to(self._log.last)
        super()._commit()


class RetriesAreApplied(Core):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._log.contains = lambda *batch: False


class GapsAreIgnored(Core):
    def _accept(self, first, entries):
        super()._accept(min(first, self._log.last + 1), entries)


class ReadsAreLocal(Core):
    def barrier(self, done, deadline):
        return done(b"") if self.has_state else super().barrier(done, deadline)


class LongestLogWins(Core):
    """Ignores the epoch in which a log was written."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._quorums.rank = lambda report: (report.log_epoch > 0, report.last, Quorums.rank(self._quorums, report)[2])


class SyncIsOmitted(Core):
    """Acknowledges a write as soon as it has begun."""

    def __init__(self, *arguments, writer, **options):
        waiting = []

        def write(record, done):
            waiting.append(record)
            if len(waiting) == 1:
                writer(record, written)
            done(None)

        def written(_error):
            waiting.pop(0)
            if waiting:
                writer(waiting[0], written)

        super().__init__(*arguments, writer=write, **options)


DEFECTS = {defect.__name__: defect for defect in Core.__subclasses__() if defect.__module__ == __name__}
