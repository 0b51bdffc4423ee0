"""This replica's own commands, from submission to result.

One batch is in flight at a time, and commands submitted meanwhile form the next. So they are applied in submission order, and
batches grow with the load.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterator
from itertools import compress, count, repeat
from typing import Final

from coroipc.errors import CorosyncError, InvalidParameter, QueueFull, TooBig
from libcpg.replication.errors import CommandFailed, NotApplied, OutcomeUnknown
from libcpg.replication.protocol.log import Failure, logger
from libcpg.replication.protocol.results import PICKLE_REFUSED
from libcpg.replication.protocol.wire import pack_commands

COMMAND_LIMIT: Final = 512 << 10
"""The maximum size of a command in bytes."""
QUEUED_COMMANDS_LIMIT: Final = 65536
QUEUED_BYTES_LIMIT: Final = 64 << 20
_EXPIRY_RESOLUTION: Final = 0.01
"""The minimum interval between scans for timeouts, in seconds. A scan visits the whole queue, so a long one gets fewer."""
_QUEUED_PER_INTERVAL: Final = 2000

Outcome = bytes | CorosyncError
"""A command's result, or the error that it failed with."""
Verdict = tuple[CorosyncError | None, bool]
"""The error with which a command is refused, if any, and whether the command can make room for others."""


class Submission:
    """A command that awaits confirmation. An empty command is a read barrier."""

    __slots__ = ("command", "deadline", "done", "queued_after")

    def __init__(self, command: bytes, done: Callable[[Outcome], object] | None, deadline: float) -> None:
        self.command = command
        self.done = done
        self.deadline = deadline
        self.queued_after = 0
        """The number of the latest batch when it was queued."""

    def cancel(self) -> None:
        """Report no outcome and stop sending the command. A copy that was already sent may still be applied."""
        self.done = None


class Internal(Submission):
    """One of the library's own commands, which are few and must not wait behind a full queue."""

    __slots__ = ()


def check_command(command: object) -> None:
    """Raise TypeError, InvalidParameter or TooBig unless this is a valid command."""
    if not isinstance(command, bytes):
        raise TypeError(f"expected a command as bytes, got {type(command).__name__}")
    if not command:
        raise InvalidParameter("a command cannot be empty")
    if len(command) > COMMAND_LIMIT:
        raise TooBig(f"a command of {len(command)} bytes, expected at most {COMMAND_LIMIT}")


class Submissions:
    """The batch in flight, and the queue behind it."""

    def __init__(self) -> None:
        self.batch: list[Submission] = []
        self.number = 0
        """The sequence number of the latest batch."""
        self.expiry = math.inf
        """A lower bound on the deadlines of all submissions."""
        self.finished: deque[tuple[Submission, Outcome]] = deque()
        self._queue: deque[Submission] = deque()
        self._internal: tuple[int, int] | None = None
        """The number of queued internal commands, and the index after the last, if nothing has left the queue since."""
        self._queued_bytes = 0

    @property
    def has_queue(self) -> bool:
        return bool(self._queue)

    def add(self, submission: Submission) -> None:
        """Queue a submission. Raises QueueFull."""
        size = self._queued_bytes + len(submission.command)
        if len(self._queue) >= QUEUED_COMMANDS_LIMIT or size > QUEUED_BYTES_LIMIT:
            raise QueueFull(f"{len(self._queue)} commands of {self._queued_bytes} bytes are waiting")
        submission.queued_after = self.number
        self._queue.append(submission)
        self._queued_bytes = size
        if submission.deadline < self.expiry:
            self.expiry = submission.deadline

    def ordinary_commands(self) -> Iterator[bytes]:
        """Yield the queued commands that are not internal."""
        return (each.command for each in self._queue if not isinstance(each, Internal))

    def add_internal(self, submission: Internal, behind: int = 0) -> None:
        """Queue an internal command after the others, and after that many ``ordinary_commands``, but ahead of the rest."""
        if self._internal is None:
            places = list(compress(count(1), map(isinstance, self._queue, repeat(Internal))))
            self._internal = len(places), max(places, default=0)
        internal, end = self._internal
        place = max(end, internal + behind)
        self._queue.insert(place, submission)
        self._internal = internal + 1, place + 1
        self._queued_bytes += len(submission.command)
        self.expiry = min(self.expiry, submission.deadline)

    def start_batch(self, size_limit: int, judge: Callable[[bytes], Verdict] | None = None) -> bool:
        """Move queued commands into a new batch, and return whether there were any.

        ``judge`` goes by the local state. Its error counts only once that state reflects all commands that were confirmed
        elsewhere before this one was queued, and those ahead that can make room. Until then the command keeps its place, and ends
        the batch. If that leaves the batch empty, it gets a read barrier.
        """
        queue, size, self._internal = self._queue, 0, None
        error, may_gain_room = None, False
        while queue and (not self.batch or size + len(queue[0].command) <= size_limit):
            if judge is not None:
                error, makes_room = judge(queue[0].command)
                if error and (may_gain_room or queue[0].queued_after == self.number):
                    self.batch = self.batch or [Submission(b"", None, math.inf)]
                    break
                may_gain_room |= makes_room and not error
            submission = queue.popleft()
            self._queued_bytes -= len(submission.command)
            if error:
                self.finished.append((submission, error))
            elif submission.done is not None:
                size += len(submission.command) + 4
                self.batch.append(submission)
        self.number += bool(self.batch)
        return bool(self.batch)

    def start_blank_batch(self, commands: int) -> None:
        """Take the next batch number for commands that the leader appends itself. A retransmission blanks them."""
        self.batch = [Submission(b"", None, math.inf)] * commands
        self.number += 1

    @property
    def only_reads(self) -> bool:
        return not any(submission.command for submission in self.batch)

    def encode_batch(self) -> bytes:
        """Return the batch's commands. Abandoned ones are blanked, so that a retry cannot apply them long after their timeout."""
        return pack_commands([b"" if submission.done is None else submission.command for submission in self.batch])

    def confirm_batch(self, results: list[bytes]) -> None:
        for submission, result in zip(self.batch, results, strict=True):
            self.finished.append((submission, _error(result) if type(result) is Failure else result))
        self.batch = []

    def fail_queue(self, error: Callable[[], CorosyncError]) -> None:
        self.finished.extend((submission, error()) for submission in self._queue)
        self._queue.clear()
        self._queued_bytes, self._internal = 0, None

    def expire(self, now: float, reason: str) -> None:
        """Fail the submissions whose deadline has passed, and forget cancelled ones."""
        for submission in self.batch:
            if submission.deadline <= now:
                self.abandon(submission, reason)
        self.finished.extend((submission, NotApplied(reason)) for submission in self._queue if submission.deadline <= now)
        self._keep([each for each in self._queue if each.deadline > now and each.done is not None])
        earliest = min((each.deadline for each in (*self.batch, *self._queue) if each.done is not None), default=math.inf)
        self.expiry = max(earliest, now + _EXPIRY_RESOLUTION * (1 + len(self._queue) // _QUEUED_PER_INTERVAL))

    def abandon(self, submission: Submission, reason: str) -> None:
        """Fail a submission of the batch in flight. A copy reports that, because the original must stay as a placeholder."""
        if submission.done is not None:
            error = OutcomeUnknown if submission.command else NotApplied
            self.finished.append((Submission(b"", submission.done, submission.deadline), error(reason)))
            submission.cancel()

    def drop_cancelled(self) -> None:
        """Free the places of cancelled submissions. Without a majority, nothing else would if they have no deadline."""
        self._keep([each for each in self._queue if each.done is not None])

    def _keep(self, queue: list[Submission]) -> None:
        if len(queue) < len(self._queue):
            self._queue, self._internal = deque(queue), None
            self._queued_bytes = sum([len(submission.command) for submission in queue])

    def report(self) -> None:
        """Run the callbacks of all finished submissions."""
        while self.finished:
            submission, outcome = self.finished.popleft()
            if submission.done is not None:
                call_back(submission.done, outcome)


def call_back(done: Callable[[Outcome], object], outcome: Outcome) -> None:
    """Run an application's callback, logging any exception so that it cannot stop the replica."""
    try:
        done(outcome)
    except Exception:
        logger.exception("a command's callback raised an exception")


def _error(failure: bytes) -> CommandFailed:
    if failure == PICKLE_REFUSED:
        return CommandFailed(
            failure.decode(), "return JSON or struct.pack() instead, or create the service with strict_results=False"
        )
    return CommandFailed(failure.decode())
