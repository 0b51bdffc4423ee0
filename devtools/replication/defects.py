"""Deliberate protocol defects, each of which must make some seed fail."""

from libcpg.replication import Core
from libcpg.replication.protocol.election import Quorums


class PeersAreNotCompared(Core):
    """Also the base of the defects that split the log, whose replicas would otherwise stop before the checker saw the split."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._divergence.compare = lambda *arguments: None

    def _matches(self, leader):
        return True


class EntriesAreNotCompared(Core):
    def _begin_history(self, supporters):
        self._log.make_strict = lambda: None  # That covers the entries too.
        super()._begin_history(supporters)

    def _cover_entries(self):
        pass


class ResultsAlwaysCount(Core):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options | {"strict_results": True})


class ReplayIsTrusted(Core):
    def __init__(self, *arguments, storage=None, **options):
        if storage:
            storage._rows[1:] = [row._replace(record=row.record._replace(digests=())) for row in storage._rows[1:]]
        super().__init__(*arguments, storage=storage, **options)


class RestartedReplicaCounts(PeersAreNotCompared):
    """The fault of a naive implementation: an empty replica helps a stale one to a majority."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._quorums.count_witnesses = lambda present, history: len(present)


class HalfIsAMajority(PeersAreNotCompared):
    """As if votequorum's two_node were trusted."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._quorums.majority = self._quorums.witnesses = (self._quorums.replicas + 1) // 2


class LeaderConfirmsAlone(PeersAreNotCompared):
    """Treats its own delivery as an acknowledgement."""

    def _commit(self):
        if self._leads():
            self._log.apply_up_to(self._log.last)
        super()._commit()


class RetriesAreApplied(Core):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        contains = self._log.contains
        self._log.contains = lambda node, *batch: not node and contains(node, *batch)


class GapsAreIgnored(PeersAreNotCompared):
    def _accept(self, first, entries):
        super()._accept(min(first, self._log.last + 1), entries)


class ReadsAreLocal(Core):
    def barrier(self, done, deadline):
        return done(b"") if self.has_state else super().barrier(done, deadline)


class UpdateIsHalfApplied(Core):
    def __init__(self, machine, *arguments, **options):
        super().__init__(machine, *arguments, **options)
        update = machine._update
        machine._update = lambda expected, writes, owner: update(expected, dict(list(writes.items())[:1]), owner)


class LongestLogWins(PeersAreNotCompared):
    """Ignores the epoch in which a log was written."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._quorums.rank = lambda report: (report.log_epoch > 0, report.last, Quorums.rank(self._quorums, report)[2])


class SyncIsOmitted(PeersAreNotCompared):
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


DEFECTS = {
    defect.__name__: defect
    for defect in Core.__subclasses__() + PeersAreNotCompared.__subclasses__()
    if defect.__module__ == __name__
}
