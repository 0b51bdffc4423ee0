"""How the replicas agree on a log. It does no I/O.

A leader numbers the entries, and an entry is confirmed once a majority reports it. Safety does not depend on the group's
guarantees: messages may be lost, since logs have gaps after a transitional configuration and Corosync drops multicasts under
overload. The group provides multicast and fast failure detection. ``election`` has the rules for changing the leader,
``journal`` those for the disk, and ``divergence`` the one for replicas whose logs differ nevertheless.

A replica's role follows from ``_leader``, ``_ballot``, and whether it has entered the epoch (``_log_epoch == _promised``):

==========  ===========  ===========  =======  ============================================================================
Role        ``_leader``  ``_ballot``  Entered  Invariant
==========  ===========  ===========  =======  ============================================================================
starting    0            None         either   It appends and commits nothing until an election names its incarnation.
candidate   itself       set          no       Its log is unchanged. It wins only if those who have promised nominate it.
leader      itself       set          yes      Its log has every confirmed entry, and only grows. It alone numbers entries.
voter       another      None         no       Its log is unchanged until a complete ``Transfer`` replaces its end, or all.
follower    another      None         yes      Its log is a prefix of the leader's, with all that the epoch began with.
==========  ===========  ===========  =======  ============================================================================

``_promise`` turns any role into a candidate or a voter; a leader stands again to admit a replica. ``_enter_epoch`` turns a
candidate into the leader, and a voter into a follower. In every role:

- ``_log_epoch <= _promised``, and neither decreases.
- Entries are accepted only from the promised leader and epoch, and only replicas that have entered it count towards a commit.
- With a state directory, no message reports a vote or acknowledges an entry before that is on disk.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from typing import Final

from libcpg.messages import Deliver
from libcpg.replication.compiling import mypyc_attr
from libcpg.replication.protocol import wire
from libcpg.replication.protocol.divergence import Divergence
from libcpg.replication.protocol.echo import Echo
from libcpg.replication.protocol.election import Ballot, Nomination, Quorums, Reports
from libcpg.replication.protocol.journal import Journal, Vote
from libcpg.replication.protocol.list_change import ListChange
from libcpg.replication.protocol.log import CHAIN_ENTRIES, COVER_ENTRIES, Log, logger
from libcpg.replication.protocol.machine import StateMachine
from libcpg.replication.protocol.peers import Peers, SendMany
from libcpg.replication.protocol.transfer import Backlog, Sizes, SnapshotSource, Transfer
from libcpg.replication.protocol.wire import ENTRY, HEADER, NUMBER, Kind, Published, Report

_TICKS_PER_TIMEOUT: Final = 6
"""The number of heartbeats and retransmissions per failure timeout."""
_QUIET_SECONDS: Final = 0.01
"""How long the log must not grow to count as *quiet*. Until then, the next entry is likely to carry what nobody waits for."""


@mypyc_attr(allow_interpreted_subclasses=True)
class Consensus:
    """One replica's part in elections and in replicating the log. ``Core`` drives it, and adds commands, reads and the status."""

    def __init__(
        self,
        machine: StateMachine,
        address: tuple[int, int],
        replicas: Collection[int],
        *,
        create: bool,
        failure_timeout: float,
        random_bytes: Callable[[int], bytes],
        sizes: Sizes,
        strict_results: bool | None,
    ) -> None:
        self._node = address[0]
        self._random_bytes = random_bytes
        self._incarnation = self._random_id()
        self._sizes = sizes
        self._interval = failure_timeout / _TICKS_PER_TIMEOUT
        self._quorums = Quorums(len(replicas))
        self._peers = Peers(address, replicas, failure_timeout)
        self._log = Log(machine, strict=strict_results)
        self._journal = Journal(self._log)
        self._divergence = Divergence(self._node, self._log, self._peers, self._quorums.majority)
        self._snapshots = SnapshotSource(self._log, sizes, failure_timeout)
        self._history = self._promised = self._leader = self._log_epoch = 0  # See wire.Report for these fields.
        self._flags = wire.CREATE if create else 0
        self._traits = 0
        self._ballot: Ballot | None = None
        """Set while this replica is a candidate or the leader."""
        self._transfer: Transfer | None = None
        self._list_change: ListChange | None = None
        self._backlog = Backlog(sizes)
        self._echo = Echo(self._node, self._interval)
        self._ballot_sent_at = -math.inf
        self._announced: Report | None = None
        self._announced_body = b""
        """The body of the last REPORT; empty if the next is due."""
        self._noted_last = 0
        self._quiet_at = math.inf
        """When the log will be quiet unless it grows beyond ``_noted_last``; infinite once it is quiet."""
        self._entered_at = 0
        """The commit index with which this replica entered its epoch."""
        self._replay_differs = False
        """Whether the state comes from a replay that did not give the recorded results."""

    def _resume(self, vote: Vote, *, replay_differs: bool) -> None:
        """Continue from a stored vote, once the log has been restored. The leader is not: only an election admits a process."""
        self._promised, self._history, self._log_epoch = vote
        self._replay_differs = replay_differs
        self._divergence.restored(self._history, self._log_epoch)
        self._snapshots.trim_log(self._log.last)

    @property
    def _has_history(self) -> bool:
        return bool(self._log_epoch and self._history)

    def _disown_history(self) -> None:
        """Stop vouching for the state, which may be wrong."""
        self._history = 0

    # What this replica tells the others

    @property
    def _reports_ready(self) -> bool:
        return bool(self._flags & wire.READY)

    def _report_ready(self) -> None:
        """Report a working majority. That ends any wish to create a history."""
        self._flags = wire.READY

    def _report_unready(self) -> None:
        self._flags &= ~wire.READY

    def _request_force(self) -> None:
        self._flags |= wire.FORCE

    def _withdraw_force(self) -> None:
        self._flags &= ~wire.FORCE

    def _report_soon(self) -> None:
        """Make the next ``_flush`` send a REPORT, even if nothing has changed."""
        self._announced_body = b""

    def _note_growth(self, now: float) -> None:
        if self._log.last != self._noted_last:
            self._noted_last, self._quiet_at = self._log.last, now + _QUIET_SECONDS
        elif now >= self._quiet_at:
            self._quiet_at = math.inf

    @property
    def _is_quiet(self) -> bool:
        return self._quiet_at == math.inf

    def _may_acknowledge_later(self) -> bool:
        """Return whether only this replica's own entries are unconfirmed, and the other replicas can confirm them without it.

        Once the log is quiet, they must have done so. Otherwise one of them is slow, and the rest need this acknowledgement.
        """
        required = self._log.last if self._is_quiet else 0
        others = sum(report.last >= required for report in self._in_this_epoch(self._peers.reports))
        return others >= self._quorums.majority and all(ENTRY.unpack_from(entry)[0] == self._node for entry in self._log.pending)

    # Sending and receiving messages

    def _report(self) -> Report:
        log = self._log
        promise = self._incarnation, self._history, self._promised, self._leader
        flags = self._flags | self._traits | (self._list_change.flags if self._list_change else 0)
        return Report(*promise, self._log_epoch, self._journal.acknowledged, log.commit, log.full_digests.latest, flags)

    def _post(self, kind: Kind, *body: bytes | memoryview) -> None:
        self._announced = self._report()
        self._peers.post(kind, self._announced, *body)

    def _flush(self, send: SendMany) -> None:
        """Send the queued messages, and a report if it has news. A commit index is none, since peers can derive it."""
        if self._journal.failed:
            self._peers.clear_outbox()  # Stay silent, or the other replicas would wait for this one to stand for election.
            return
        if self._journal.held:
            return
        self._peers.flush(send)
        before, report, body = self._announced, self._report(), self._divergence.report_body()
        has_news = before is None or before[:5] != report[:5] or before.flags != report.flags or body != self._announced_body
        if before is not None and before.last != report.last and not self._may_acknowledge_later():
            has_news = True
        if has_news and not self._peers.outbox:
            self._announced_body = body
            self._post(Kind.REPORT, body, self._report_trailer())
            self._peers.flush(send)

    def _report_trailer(self) -> bytes:
        return wire.ANNOUNCEMENT + self._divergence.report_trailer()

    def _retransmit(self) -> None:
        self._report_soon()
        self._ballot_sent_at = -math.inf
        if self._transfer is not None:
            self._transfer.retry()

    def _is_overdue(self, sent_at: float, now: float) -> bool:
        return sent_at == -math.inf or (now - sent_at >= self._interval and not self._peers.outbox)

    def _is_lost(self, sent_at: float, now: float) -> bool:
        """Return whether a request to the leader was lost. If it is only overdue, probe the leader to find out."""
        if sent_at < self._echo.settled:
            return True
        if self._is_overdue(sent_at, now) and (probe := self._echo.probe(self._log.last, now)):
            self._post(Kind.FETCH, probe)
        return False

    def _deliver(self, message: Deliver, now: float) -> None:
        if not self._peers.joined or not (received := self._peers.receive(message, now)):
            return
        kind, sender = received
        self._snapshots.note_progress(message.nodeid, sender)
        try:
            if kind == Kind.REPORT:
                if not self._receive_report(message, sender, now):
                    return
            elif self._divergence.needs_report(message.nodeid, self._history):
                self._peers.forget(message.nodeid)  # As if the message had been lost.
                return
            self._divergence.compare(message.nodeid, self._history, self._log_epoch)
            if kind != Kind.REPORT and message.nodeid not in self._peers.differing and not self._journal.failed:
                self._receive(message, kind, sender, now)
        except wire.MALFORMED as error:
            self._peers.warn(message, f"it is malformed ({error})")

    def _receive_report(self, message: Deliver, sender: Report, now: float) -> bool:
        """Return whether the sender's protocol version is acceptable."""
        body, known = message.data[HEADER.size :], self._peers.published.get(message.nodeid)
        if known is not None and (known.history, known.body) == (sender.history, body):
            return True
        published = Published.decode(sender, body)
        if known is not None and published.version != known.version:
            raise ValueError("its protocol version has changed")
        if published.version < wire.OLDEST_VERSION:
            self._peers.refuse(message, "older than 3.0.0: upgrade all replicas to 3.0.0 before any goes to this version")
        elif published.oldest_version > wire.VERSION:
            self._peers.refuse(message, "too new to work beside this one: upgrade this replica")
        else:
            self._publish(message.nodeid, published, now)
            return True
        return False

    def _publish(self, node: int, published: Published, now: float) -> None:
        self._peers.published[node] = published

    def _receive(self, message: Deliver, kind: int, sender: Report, now: float) -> None:
        data = message.data
        if kind == Kind.ELECT:
            ballot = Ballot.decode(sender, data[HEADER.size :])
            if ballot.is_open_to(self._node, self._report()):
                self._promise(ballot)
        elif (sender.promised, sender.leader) != (self._promised, self._leader):
            return
        elif self._leads():
            if kind == Kind.REQUEST:
                wire.command_bounds(data, HEADER.size + ENTRY.size)
                self._append(data[HEADER.size :])
            elif kind == Kind.FETCH:
                self._serve(message.nodeid, *wire.FETCH.unpack_from(data, HEADER.size), now=now)
        elif kind == Kind.APPEND:
            entries = wire.unpack_list(data, HEADER.size + NUMBER.size)
            for entry in entries:
                wire.command_bounds(entry, ENTRY.size)
            self._accept(NUMBER.unpack_from(data, HEADER.size)[0], entries)
        elif kind == Kind.CHUNK and self._transfer is not None and self._transfer.epoch == self._promised:
            recipient, identifier, index, size, offset = wire.CHUNK.unpack_from(data, HEADER.size)
            if recipient == self._node:
                self._transfer.add_chunk(identifier, index, size, offset, memoryview(data)[HEADER.size + wire.CHUNK.size :])

    # Elections

    def _random_id(self) -> int:
        return int.from_bytes(self._random_bytes(8), "little") or 1

    def _leads(self) -> bool:
        return self._ballot is not None and self._log_epoch == self._promised

    def _nominate(self, present: Reports) -> Nomination | None:
        nomination = self._quorums.nominate(present)
        if self._replay_differs and nomination is not None and nomination.node == self._node:
            # A change of the list also continues from the newest log, but only an operator may accept other results.
            return nomination if any(report.flags & wire.FORCE for report in present.values()) else None
        return nomination

    def _elect(self, peers: Reports, now: float) -> None:
        """Stand for election if there is no leader, or, as the leader, to admit a replica to a new epoch."""
        ballot = self._ballot
        missing = [node for node, report in peers.items() if ballot is None or not ballot.was_accepted_by(report)]
        if self._leads() and not missing:
            return
        if ballot is None and any(report.flags & wire.READY for report in peers.values()):
            return
        present = {**peers, self._node: self._report()}
        nomination = self._nominate(present)
        if nomination is None or nomination.node != self._node:
            return
        usable = ballot is not None and (self._leads() or bool(ballot.creates) == nomination.creates)
        can_accept = [ballot is not None and ballot.is_open_to(node, peers[node]) for node in missing]
        # Wait for promises in flight: their senders would reject a new ballot based on older reports, causing a livelock.
        is_spent = not all(can_accept) and (not any(can_accept) or self._is_overdue(self._ballot_sent_at, now))
        if ballot is None or not usable or is_spent:
            voters = {node: (report.incarnation, report.promised) for node, report in present.items()}
            epoch = max(report.promised for report in present.values()) + 1
            ballot = Ballot(epoch, self._incarnation, self._random_id() if nomination.creates else 0, voters)
            self._promise(ballot)
            missing = list(peers)
        if missing and self._is_overdue(self._ballot_sent_at, now):
            self._ballot_sent_at = now
            self._post(Kind.ELECT, ballot.encode())
        supporters = {node: report for node, report in present.items() if node not in missing}
        if not self._leads() and self._nominate(supporters) == (self._node, bool(ballot.creates)):
            if ballot.creates:
                self._begin_history(supporters)
            self._enter_epoch(ballot.creates or self._history)
            self._journal.voted(new_state=bool(ballot.creates))

    def _begin_history(self, supporters: Reports) -> None:
        logger.warning("starting a new history from %s", "this replica's state" if self._log_epoch else "an empty state")
        self._snapshots.release()

    def _promise(self, ballot: Ballot) -> None:
        self._promised, self._leader = ballot.epoch, ballot.candidate
        self._ballot = ballot if ballot.candidate == self._incarnation else None
        self._report_unready()
        if ballot.creates and not self._log_epoch:
            self._history = ballot.creates  # The history is new, so this replica cannot have lost any of it.
        self._peers.clear_outbox()
        self._backlog.clear()
        self._retransmit()
        self._journal.voted()

    def _enter_epoch(self, history: int) -> None:
        self._history, self._log_epoch = history, self._promised
        self._flags &= ~(wire.CREATE | wire.FORCE)
        self._transfer = self._list_change = None
        self._entered_at, self._replay_differs = self._log.commit, False

    def _in_this_epoch(self, peers: Reports) -> list[Report]:
        """Return the reports of the replicas that hold a prefix of the promised leader's log.

        The leader's incarnation identifies the epoch, since its number can repeat after a directory was rolled back.
        """
        epoch, differing = (self._leader, self._promised, self._promised), self._peers.differing
        return [
            each
            for node, each in peers.items()
            if (each.leader, each.promised, each.log_epoch) == epoch and node not in differing
        ]

    # The leader's role

    def _append(self, entry: bytes) -> None:
        if not self._log.contains(*ENTRY.unpack_from(entry)):
            self._log.append(entry)
            self._post(Kind.APPEND, NUMBER.pack(self._log.last), wire.pack_list([entry]))

    def _cover_entries(self) -> None:
        """Extend the digests to every entry, and chain the entry digests once no replica is strict."""
        if self._log.chains_entries:
            return
        if not self._log.covers_entries:
            self._append(COVER_ENTRIES)
        if self._divergence.count_lenient() == self._quorums.replicas:
            self._append(CHAIN_ENTRIES)

    def _serve(self, node: int, last: int, identifier: int, offset: int, *, now: float) -> None:
        if last >= self._log.base:
            self._snapshots.keep_log(now)
            self._post(Kind.APPEND, NUMBER.pack(last + 1), wire.pack_list(self._log.after(last, self._sizes.catch_up)))
        elif chunk := self._snapshots.chunk(node, identifier, offset, now):
            self._post(Kind.CHUNK, *chunk)

    # The follower's role

    def _find_leader(self, peers: Reports) -> int | None:
        """Return the node that leads the promised epoch, if it has won and is alive."""
        for node, report in peers.items():
            if report.incarnation == self._leader and report.promised == report.log_epoch == self._promised:
                return node
        return self._node if self._leads() else None

    def _matches(self, leader: int) -> bool:
        """Return whether the leader's digest vouches for everything that this replica brought into the epoch."""
        return self._divergence.vouches_for(leader, self._entered_at)

    def _accept(self, first: int, entries: list[bytes]) -> None:
        if entries:
            self._extend(first, entries)
        else:
            self._echo.answered(first)

    def _extend(self, first: int, entries: list[bytes]) -> None:
        """Append entries to the state transfer in progress or to the log, followed by any buffered entries that continue them."""
        transfer = self._transfer if self._transfer is not None and self._transfer.epoch == self._promised else None
        last = transfer.last if transfer else self._log.last if self._log_epoch == self._promised else -1
        if last < 0 or first > last + 1:
            self._backlog.keep(first, entries)
            return
        entries = entries[last + 1 - first :]
        entries += self._backlog.take(last + len(entries))
        if transfer:
            transfer.add_entries(last + 1, entries)
        else:
            for entry in entries:
                self._log.append(entry)

    def _follow(self, peers: Reports, now: float) -> None:
        """Fetch whatever this replica lacks of the leader's log."""
        node = self._find_leader(peers)
        if node is None or node == self._node:
            return
        leader, transfer = peers[node], self._transfer
        if transfer is not None:
            self._extend(1, [])  # Drain the backlog.
        if transfer is not None and transfer.epoch == self._promised and transfer.complete:
            self._install(transfer, leader.history)
            transfer = None
        in_epoch = self._log_epoch == self._promised
        # The leader reports only what is on its own disk, so a follower may show more of its log.
        last = max(each.last for each in self._in_this_epoch(peers))
        if in_epoch and self._log.last >= last:
            self._backlog.clear()
            return
        if transfer is None or transfer.source != (leader.incarnation, leader.history):
            transfer = self._transfer = Transfer(leader.incarnation, leader.history, self._sizes)
        if transfer.epoch != self._promised:
            shares_history = self._has_history and self._history == leader.history
            held = self._log.last if in_epoch else self._log.commit if shares_history else -1
            transfer.begin_epoch(self._promised, last, held)
            self._extend(1, [])  # Drain the backlog.
        if transfer.complete:
            self._install(transfer, leader.history)
            return
        if transfer.asked_at is not None and self._is_lost(transfer.asked_at, now):
            transfer.retry()
        for request in transfer.requests(now):
            self._post(Kind.FETCH, request)

    def _install(self, transfer: Transfer, history: int) -> None:
        log = self._log
        is_new_epoch = self._log_epoch != self._promised
        if is_new_epoch:
            log.discard_uncommitted()
        kept = log.last
        foreign = self._has_history and history != self._history
        if foreign:
            logger.warning("replacing this replica's state; if a recovery was forced, confirmed commands may be lost")
        if restores := transfer.has_snapshot and (foreign or not self._has_history or transfer.snapshot_index > log.last):
            self._snapshots.release()
            log.restore(transfer.snapshot_index, transfer.snapshot)
        first = transfer.last - len(transfer.entries) + 1
        for entry in transfer.entries[log.last + 1 - first :]:
            log.append(entry)
        self._enter_epoch(history)
        if is_new_epoch or restores:
            self._journal.voted(kept=kept, new_state=restores)
        self._compare()

    # Committing entries

    def _commit(self) -> None:
        log, majority = self._log, self._quorums.majority
        if log.commit < log.last and self._leader and self._log_epoch == self._promised:
            alike = self._in_this_epoch(self._peers.reports)
            own = 0 if self._journal.held else self._journal.acknowledged
            lengths = sorted([own, *(report.last for report in alike)])
            confirmed = max([lengths[-majority] if len(lengths) >= majority else 0, *(report.commit for report in alike)])
            if confirmed > log.commit:
                log.apply_up_to(min(confirmed, log.last))
                self._snapshots.trim_log(self._journal.written)
                self._compare()

    def _compare(self) -> None:
        for node in self._peers.reports:
            self._divergence.compare(node, self._history, self._log_epoch)
