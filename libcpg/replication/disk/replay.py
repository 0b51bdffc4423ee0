"""Replays a stored log, and compares the outcome with what was recorded.

Each record has the digest as of its commit index, and lists the commands since the previous record in which ``apply`` raised.
Any other exception is due to this process, as when a module is missing. Continuing would drop a confirmed command.

Records of 3.0.0 and earlier have no such list, but their digests tell a failure from a result. An exception counts as new if its
own record's digest differs. Each record is checked from the recorded digest before it, so that other records do not matter.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from libcpg.replication.protocol.digests import Digests
from libcpg.replication.protocol.journal import Record
from libcpg.replication.protocol.log import CommandPosition, Log, logger


class ReplayFailure(NamedTuple):
    """The exception of ``replay``, with the history and the commit index of the stored log."""

    error: Exception
    history: int
    commit: int


def replay(log: Log, records: Sequence[Record]) -> bool:
    """Apply the confirmed entries of ``log``, and return whether their results are those of the ``records``.

    Raises the exception of a command that did not raise one when it was first applied.
    """
    raised: dict[CommandPosition, Exception] = {}
    unverified: list[Exception] = []
    is_faithful = True
    log.on_failure = raised.__setitem__
    for record in records:
        was_strict = log.is_strict_service
        log.apply_up_to(record.commit)
        if log.is_strict_service != was_strict:  # That forgets the earlier results.
            is_faithful = True
        if record.failures is None:
            unverified += raised.values()
        elif raised:
            recorded = set(record.failures)
            _raise_first([error for position, error in raised.items() if position not in recorded])
        raised.clear()
        if record.digests:
            if log.full_digests.contradict([(record.commit, record.digests[-1])]):
                _raise_first(unverified)
                is_faithful, log.full_digests = False, Digests(log.commit, record.digests[-1:])
            unverified.clear()
    return is_faithful


def _raise_first(errors: list[Exception]) -> None:
    if errors:
        logger.error(
            "apply() has raised %s while replaying the log, which does not match the recorded results. The log is kept. "
            "Unless the other replicas supply the state, correct the cause, "
            "or start the previous version of the application and close it cleanly",
            " and ".join(dict.fromkeys(type(error).__name__ for error in errors)),
        )
        raise errors[0]
