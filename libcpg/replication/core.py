"""The replication protocol, without I/O.

A leader numbers the entries, and an entry is confirmed once a majority reports it. Safety does not depend on the group's
guarantees: messages may be lost, since logs have gaps after a transitional configuration and Corosync drops multicasts under
overload. The group provides multicast and fast failure detection. ``election`` has the rules for changing the leader, and
``journal`` those for the disk.
"""

from __future__ import annotations

import math
import os
import time
from collections.abc import Callable, Collection
from functools import partial
from typing import Final

from coroipc.errors import BadHandle, BadOperation, InvalidParameter
from libcpg.messages import ConfigurationChange, Deliver, TotemConfiguration
from libcpg.replication import wire
from libcpg.replication.echo import Echo
from libcpg.replication.election import Ballot, Quorums, Reports, covers
from libcpg.replication.errors import StateLost
from libcpg.replication.journal import DiskJournal, Journal, Vote, Writer, write_now
from libcpg.replication.log import Log, StateMachine, logger
from libcpg.replication.peers import Peers, SendMany, check_settings, one_at_a_time
from libcpg.replication.read_index import ReadIndex
from libcpg.replication.status import State, Status
from libcpg.replication.storage import StateDirectory
from libcpg.replication.submissions import Outcome, Submission, Submissions, check_command
from libcpg.replication.transfer import Backlog, Sizes, SnapshotSource, Transfer
from libcpg.replication.wire import ENTRY, HEADER, NUMBER, Kind, Report
from libcpg.session import Event

FAILURE_TIMEOUT: Final = 3.0
"""Default seconds of silence after which a replica that is still in the group counts as failed."""
_TICKS_PER_TIMEOUT: Final = 6
"""The number of heartbeats and retransmissions per failure timeout."""
_CHANGING_LIST: Final = (
    "the list of replicas has changed, and the service resumes once all of them run, among them at least half of the former list "
    "with their state. If that cannot be, go back to the former list, recover there, and change one replica at a time"
)


class Managed:
    """The base class of the library's own state machines that also submit commands themselves."""

    def manage(self, core: Core, now: float) -> None:
        """Submit any housekeeping commands. Called by every ``advance``, and once more when the replica is closed."""

    def skip_ahead(self, microseconds: int) -> None:
        """Advance the counters that must never repeat to a value from the clock, since their last values may be lost."""


class Core:
    """One replica, for simulations and custom event loops.

    Pass it each event of the group with ``handle``. Call ``advance`` after events and submissions, and at ``deadline``. Times are
    seconds on a monotonic clock. If the state machine raises through ``advance``, ``close`` the replica.
    """

    def __init__(
        self,
        machine: StateMachine,
        address: tuple[int, int],
        replicas: Collection[int],
        *,
        create: bool = False,
        failure_timeout: float = FAILURE_TIMEOUT,
        random_bytes: Callable[[int], bytes] = os.urandom,
        sizes: Sizes = Sizes(),  # noqa: B008 - immutable
        storage: StateDirectory | None = None,
        writer: Writer | None = None,
        clock: Callable[[], float] = time.time,
    ) -> None:
        """Create at most one per node and group. See :class:`Replica` for other parameters. Raises InvalidParameter, OSError.

        :param address: This member's node id and pid.
        :param random_bytes: The source of random ids, which simulations can replace.
        :param sizes: The buffer sizes, which simulations can reduce.
        :param storage: The StateDirectory in which to keep the log, if any.
        :param writer: Runs ``storage.write`` in the background. By default, ``advance`` waits for the disk.
        :param clock: The time of day, which a forced recovery and a change of the list read.
        """
        check_settings(replicas, failure_timeout)
        if address[0] not in replicas:
            raise InvalidParameter(f"this is node {address[0]}, which is not one of the replicas {sorted(replicas)}")
        self.status = Status(State.DISCONNECTED)
        """The current Status, as of the last ``advance``."""
        self._node = address[0]
        self._random_bytes = random_bytes
        self._incarnation = self._random_id()
        self._owner = self._node, self._incarnation
        self._managed = machine if isinstance(machine, Managed) else None
        self._sizes = sizes
        self._interval = failure_timeout / _TICKS_PER_TIMEOUT
        self._quorums = Quorums(len(replicas))
        self._peers = Peers(address, replicas, failure_timeout)
        self._log = Log(machine)
        self._snapshots = SnapshotSource(self._log, sizes, failure_timeout)
        self._submissions = Submissions()
        self._history = self._promised = self._leader = self._log_epoch = 0  # See wire.Report for these fields.
        self._flags = wire.CREATE if create else 0
        self._ballot: Ballot | None = None
        """Set while this replica is a candidate or the leader."""
        self._transfer: Transfer | None = None
        self._backlog = Backlog(sizes)
        self._echo = Echo(self._node, self._interval)
        self._now = self._tick_at = -math.inf
        self._ballot_sent_at = self._batch_sent_at = -math.inf
        self._announced: Report | None = None
        self._lingering = False
        self._reads: ReadIndex | None = None
        """Set while the batch in flight is confirmed without a log entry."""
        self._clock = clock
        self._storage, self._journal = storage, Journal(self._log)
        self._traits = wire.EXTENDED | wire.GUARDS
        self._former: Collection[int] = ()
        """The list of replicas that this replica's state belongs to, if that is not the present one."""
        if storage is not None:
            self._restore(storage, writer or partial(write_now, storage.write), replicas)

    def _restore(self, storage: StateDirectory, writer: Writer, replicas: Collection[int]) -> None:
        stored = storage.stored_bytes
        # Do not restore the leader: a new process can be admitted only by an election.
        self._promised, self._history, self._log_epoch = storage.load(self._log)
        self._snapshots.trim_log()
        # Replicas compact at different times, so that a majority's disks are rarely busy with it together.
        compaction = self._sizes.log * (1 + sorted(replicas).index(self._node) / len(replicas)) / 2
        self._journal = DiskJournal(self._log, writer, stored, compaction, self._interval)
        self._traits |= wire.RESTARTED if storage.used else 0
        self._former = storage.former_replicas
        if self._former:
            self._traits |= wire.FORMER
            enough = len(set(self._former).intersection(replicas)) >= Quorums(len(self._former)).witnesses
            (logger.warning if enough else logger.error)(
                "%s (from %s to %s)", _CHANGING_LIST, list(self._former), sorted(replicas)
            )

    @property
    def has_state(self) -> bool:
        """Whether the state machine holds the group's state, however old, rather than the initial state or a stale snapshot."""
        return bool(self._log_epoch and self._history)

    @property
    def deadline(self) -> float:
        """When ``advance`` must next be called."""
        return -math.inf if self._lingering or self._journal.progressed else min(self._tick_at, self._submissions.expiry)

    @property
    def congested(self) -> bool:
        """Whether ``send`` has refused a message. If so, call ``advance`` again after a short delay."""
        return bool(self._peers.outbox) and not self._journal.held

    def submit(self, command: bytes, done: Callable[[Outcome], object], deadline: float = math.inf) -> Submission:
        """Queue a command. ``advance`` calls ``done`` with its result or error. Raises TooBig, QueueFull, BadHandle."""
        check_command(command)
        return self._queue(Submission(command, done, deadline))

    def barrier(self, done: Callable[[Outcome], object], deadline: float = math.inf) -> Submission:
        """Call ``done`` once the state machine reflects everything confirmed anywhere before this call, or with an error."""
        return self._queue(Submission(b"", done, deadline))

    def force_recovery(self) -> None:
        """Continue from the newest state present.

        Raises BadOperation unless the state is LOST or WAITING, and while the list of replicas is being changed.
        """
        if self.status.state not in (State.LOST, State.WAITING):
            raise BadOperation(f"force_recovery: expected the state LOST or WAITING, got {self.status.state.name}")
        if self._former or any(report.flags & wire.FORMER for report in self._peers.reports.values()):
            raise BadOperation(f"force_recovery: {_CHANGING_LIST}")
        self._flags |= wire.FORCE

    def disconnected(self) -> None:
        """Note that the connection to the daemon is lost. The replica continues once it has joined the group again."""
        self._peers.disconnect()

    def close(self, reason: str = "the replica was closed") -> None:
        """Stop permanently, and fail all pending submissions."""
        self.status = self.status._replace(state=State.CLOSED, leader=None, is_leader=False)
        self._peers.disconnect()
        self._submissions.expire(math.inf, reason)
        self._submissions.report()
        if self._managed is not None:
            self._managed.manage(self, self._now)

    def save(self) -> None:
        """After ``close``, compact the storage, which is optional. Do not call it if ``advance`` has raised. Raises OSError."""
        if self.status.state is not State.CLOSED:
            raise BadOperation("save: the replica is still running")
        if self._storage is not None and self.has_state:
            self._storage.save(self._log, self._promised, self._history, self._log_epoch)

    def handle(self, event: Event, now: float) -> None:
        """Process an event of the group."""
        if self.status.state is State.CLOSED:
            return
        if isinstance(event, Deliver):
            if self._peers.joined and (received := self._peers.receive(event, now)) and not self._journal.failed:
                try:
                    self._receive(event, *received, now)
                except wire.MALFORMED as error:
                    self._peers.warn(event, f"it is malformed ({error})")
            return
        if isinstance(event, ConfigurationChange):
            self._peers.change_members(event, now)
        elif isinstance(event, TotemConfiguration):
            self._peers.excuse_silence(now)
        self._retransmit()

    def advance(self, now: float, send: Callable[[bytes], object], *, linger: bool = False) -> None:
        """Apply confirmed commands, run timers and callbacks, and multicast through ``send``, which may raise TryAgain.

        With ``linger``, a call that reports results leaves the next batch to the next call, which is due immediately. Clients
        that wake in between then share that batch.
        """
        self.advance_in_bulk(now, one_at_a_time(send), linger=linger)

    def advance_in_bulk(self, now: float, send: SendMany, *, linger: bool = False) -> None:
        """Like ``advance``, for a ``send`` that takes several messages, as ``Cpg.mcast_many`` does."""
        if self.status.state is State.CLOSED:
            return
        self._now, self._journal.progressed = now, False
        if now >= self._tick_at:
            self._tick_at = now + self._interval
            self._announced = None
            self._snapshots.expire(now)
        present = self._peers.alive(now)
        if self._former:
            can_change = covers(self._former, {**present, self._node: self._report()})
            self._traits = self._traits & ~wire.CHANGE | (wire.CHANGE if can_change else 0)
        if self._peers.joined and not self._journal.failed:
            self._follow(present, now)
            self._write(now)
            self._flush(send)  # Acknowledge before applying, which can take a while.
            self._commit()
            self._elect(present, now)
            self._commit()
        self._update_status(present)
        if self._reads and self.status.state is State.READY:
            self._confirm_reads(self._reads)
        if self._managed is not None:
            self._managed.manage(self, now)
        if now >= self._submissions.expiry:
            self._submissions.expire(now, f"no confirmation in time ({self.status.state.value})")
        self._lingering = linger and self._submissions.has_queue and bool(self._submissions.finished)
        if self.status.state is State.READY and not self._lingering:
            self._send_batches(now)
        elif self.status.state is State.LOST:
            self._submissions.fail_queue(lambda: StateLost(State.LOST.value))
        if self._peers.joined:
            self._flush(send)
        self._write(now)
        had_results = bool(self._submissions.finished)
        self._submissions.report()
        if self._managed is not None and had_results and self.status.state is State.READY:
            self._managed.manage(self, now)
            self._lingering |= self._submissions.has_queue and not self._submissions.batch

    def _write(self, now: float) -> None:
        if self._storage is not None:
            self._journal.flush(Vote(self._promised, self._history, self._log_epoch), now)

    # Sending and receiving messages

    def _report(self) -> Report:
        log = self._log
        promise = self._incarnation, self._history, self._promised, self._leader
        return Report(*promise, self._log_epoch, self._journal.acknowledged, log.commit, log.digest, self._flags | self._traits)

    def _post(self, kind: Kind, *body: bytes | memoryview) -> None:
        self._announced = self._report()
        self._peers.post(kind, self._announced, *body)

    def _flush(self, send: SendMany) -> None:
        """Send the queued messages, and a report if anything changed besides the commit index, which peers can derive."""
        if self._journal.failed:
            self._peers.clear_outbox()  # Stay silent, or the other replicas would wait for this one to stand for election.
            return
        if self._journal.held:
            return
        self._peers.flush(send)
        before, report = self._announced, self._report()
        if not self.congested and (before is None or before[:6] != report[:6] or before.flags != report.flags):
            self._post(Kind.REPORT)
            self._peers.flush(send)

    def _retransmit(self) -> None:
        self._announced = None
        self._ballot_sent_at = self._batch_sent_at = -math.inf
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

    def _receive(self, message: Deliver, kind: int, sender: Report, now: float) -> None:
        data = message.data
        if kind == Kind.ELECT:
            ballot = Ballot.decode(sender, data[HEADER.size :])
            if ballot.is_open_to(self._node, self._report()):
                self._promise(ballot)
        elif (sender.promised, sender.leader) != (self._promised, self._leader) or kind == Kind.REPORT:
            return
        elif kind == Kind.READ:
            self._post(Kind.READ_REPLY, data[HEADER.size : HEADER.size + ENTRY.size])
        elif kind == Kind.READ_REPLY:
            if self._reads is not None:
                self._reads.answered(message.nodeid, sender, data[HEADER.size :])
        elif self._leads():
            if kind == Kind.REQUEST:
                wire.list_bounds(data, HEADER.size + ENTRY.size)
                self._append(data[HEADER.size :])
            elif kind == Kind.FETCH:
                self._serve(message.nodeid, *wire.FETCH.unpack_from(data, HEADER.size), now=now)
        elif kind == Kind.APPEND:
            entries = wire.unpack_list(data, HEADER.size + NUMBER.size)
            for entry in entries:
                wire.list_bounds(entry, ENTRY.size)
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

    def _elect(self, peers: Reports, now: float) -> None:
        """Stand for election if there is no leader, or, as the leader, to admit a replica to a new epoch."""
        ballot = self._ballot
        missing = [node for node, report in peers.items() if ballot is None or not ballot.was_accepted_by(report)]
        if self._leads() and not missing:
            return
        if ballot is None and any(report.flags & wire.READY for report in peers.values()):
            return
        present = {**peers, self._node: self._report()}
        nomination = self._quorums.nominate(present)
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
        if not self._leads() and self._quorums.nominate(supporters) == (self._node, bool(ballot.creates)):
            if ballot.creates:
                self._begin_history(skips=any(report.flags & (wire.FORCE | wire.CHANGE) for report in supporters.values()))
            self._enter_epoch(ballot.creates or self._history)
            self._journal.voted(new_state=bool(ballot.creates))

    def _begin_history(self, *, skips: bool) -> None:
        logger.warning("starting a new history from %s", "this replica's state" if self._log_epoch else "an empty state")
        if skips and self._managed is not None:
            # This needs no command, because every other replica starts the history from a snapshot of this one.
            self._managed.skip_ahead(int(self._clock() * 1e6))
        self._snapshots.release()

    def _promise(self, ballot: Ballot) -> None:
        self._promised, self._leader = ballot.epoch, ballot.candidate
        self._ballot = ballot if ballot.candidate == self._incarnation else None
        self._flags &= ~wire.READY
        if ballot.creates and not self._log_epoch:
            self._history = ballot.creates  # The history is new, so this replica cannot have lost any of it.
        self._peers.clear_outbox()
        self._backlog.clear()
        self._retransmit()
        self._journal.voted()

    def _enter_epoch(self, history: int) -> None:
        self._history, self._log_epoch = history, self._promised
        self._flags &= ~(wire.CREATE | wire.FORCE)
        self._traits &= ~(wire.FORMER | wire.CHANGE)
        self._transfer, self._former = None, ()

    # The leader's role

    def _append(self, entry: bytes) -> None:
        if not self._log.contains(*ENTRY.unpack_from(entry)):
            self._log.append(entry)
            self._post(Kind.APPEND, NUMBER.pack(self._log.last), wire.pack_list([entry]))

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
        last = max(each.last for each in peers.values() if (each.history, each.log_epoch) == (leader.history, leader.log_epoch))
        if in_epoch and self._log.last >= last:
            self._backlog.clear()
            return
        if transfer is None or transfer.source != (leader.incarnation, leader.history):
            transfer = self._transfer = Transfer(leader.incarnation, leader.history, self._sizes)
        if transfer.epoch != self._promised:
            shares_history = self.has_state and self._history == leader.history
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
        foreign = self.has_state and history != self._history
        if foreign:
            logger.warning("replacing this replica's state; if a recovery was forced, confirmed commands may be lost")
        if restores := transfer.has_snapshot and (foreign or not self.has_state or transfer.snapshot_index > log.last):
            self._snapshots.release()
            log.restore(transfer.snapshot_index, transfer.snapshot)
        first = transfer.last - len(transfer.entries) + 1
        for entry in transfer.entries[log.last + 1 - first :]:
            log.append(entry)
        self._enter_epoch(history)
        if is_new_epoch or restores:
            self._journal.voted(kept=kept, new_state=restores)

    # Committing entries

    def _commit(self) -> None:
        log, majority = self._log, self._quorums.majority
        # Logs of one epoch are prefixes of its leader's, so equal indexes mean equal entries.
        alike = [
            each for each in self._peers.reports.values() if (each.history, each.log_epoch) == (self._history, self._log_epoch)
        ]
        if log.commit < log.last:
            own = 0 if self._journal.held else self._journal.acknowledged
            lengths = sorted([own, *(report.last for report in alike)])
            confirmed = max([lengths[-majority] if len(lengths) >= majority else 0, *(report.commit for report in alike)])
            log.apply_up_to(min(confirmed, log.last))
            self._snapshots.trim_log()
        digests = [report.digest for report in alike if report.commit == log.commit]
        log.compare(digests if self._quorums.replicas > 1 else [log.digest])
        session = log.sessions.get(self._node)
        if self._submissions.batch and session is not None and session[:2] == (self._incarnation, self._submissions.number):
            self._submissions.confirm_batch(session.results)

    def _queue(self, submission: Submission) -> Submission:
        if self.status.state is State.CLOSED:
            raise BadHandle("the replica is closed")
        self._submissions.add(submission)
        return submission

    def _send_batches(self, now: float) -> None:
        submissions = self._submissions
        while self._must_resend(now) if submissions.batch else self._start_batch():
            self._batch_sent_at = now
            if self._asks_for_reports():
                continue
            entry = ENTRY.pack(self._node, self._incarnation, submissions.number) + submissions.encode_batch()
            if self._leads():
                self._append(entry)
                self._commit()  # A single replica is its own majority.
            else:
                self._post(Kind.REQUEST, entry)

    def _start_batch(self) -> bool:
        submissions = self._submissions
        if not submissions.start_batch(self._sizes.batch):
            return False
        if self._storage is not None and submissions.only_reads:
            self._reads = ReadIndex(*self._owner, submissions.number, self._quorums.majority)
        return True

    def _asks_for_reports(self) -> bool:
        """Start to confirm a batch of reads, unless it is none or too few replicas would reply. Return whether it was started."""
        able = sum(bool(report.flags & wire.GUARDS) for report in self._peers.alive(self._now).values()) if self._reads else 0
        if self._reads is None or able + 1 < self._quorums.majority:
            self._reads = None
            return False
        self._post(Kind.READ, self._reads.request)
        self._confirm_reads(self._reads)  # A single replica is its own majority.
        return True

    def _confirm_reads(self, reads: ReadIndex) -> None:
        if reads.is_reached(self._report()):
            self._submissions.confirm_batch([b""] * len(self._submissions.batch))
            self._reads = None

    def _must_resend(self, now: float) -> bool:
        if self._reads is not None:
            return self._is_overdue(self._batch_sent_at, now)
        # While this replica catches up, the batch may be among the entries that it lacks.
        can_tell = self._transfer is None and not self._leads()
        if self._batch_sent_at > -math.inf and not (can_tell and self._is_lost(self._batch_sent_at, now)):
            return False
        self._batch_sent_at = now
        return not self._log.contains(self._node, self._incarnation, self._submissions.number)

    def _update_status(self, peers: Reports) -> None:
        leader, epoch = self._find_leader(peers), self._promised
        following = sum((each.leader, each.promised, each.log_epoch) == (self._leader, epoch, epoch) for each in peers.values())
        # A ready replica stays ready while it fills a brief gap in its log, but a replica that was absent must catch up first.
        current = self._log_epoch == epoch and (self._transfer is None or self.status.state is State.READY)
        current = current and not self._journal.failed and not self._journal.held
        if self._peers.joined and leader is not None and current and following + 1 >= self._quorums.majority:
            self.status = Status(State.READY, leader, leader == self._node, epoch, self._history)
            self._flags = wire.READY
            return
        self._flags &= ~wire.READY
        self.status = self.status._replace(state=self._obstacle(peers), leader=None, is_leader=False)

    def _obstacle(self, peers: Reports) -> State:
        present = {**peers, self._node: self._report()}
        nomination = self._quorums.nominate(present)
        if nomination is None or not nomination.creates:
            self._flags &= ~wire.FORCE  # The situation for which recovery was forced is over.
        if self._journal.failed:
            return State.DISK_FAILED
        if not self._peers.joined:
            return State.DISCONNECTED
        if len(present) < self._quorums.majority:
            return State.NO_MAJORITY
        promised = sum((each.promised, each.leader) == (self._promised, self._leader) for each in present.values())
        if nomination is not None or (promised >= self._quorums.majority and self._find_leader(peers)):
            return State.RECOVERING
        return State.LOST if self._quorums.is_lost(present) else State.WAITING
