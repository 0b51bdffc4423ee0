"""A change of the list of replicas, which starts a new history from the state of the former list."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from coroipc.errors import BadOperation
from libcpg.replication.protocol.election import Quorums, Reports
from libcpg.replication.protocol.log import logger
from libcpg.replication.protocol.wire import CHANGE, FORMER

_CHANGING_LIST: Final = (
    "the list of replicas has changed, and the service resumes once all of them run, among them at least half of the former list "
    "with their state. If that cannot be, go back to the former list, and change one replica at a time. "
    "Forcing a recovery there may lose confirmed commands"
)


class ListChange:
    """The part of a replica whose state belongs to the list ``former``, until it enters an epoch of the present list."""

    def __init__(self, former: Collection[int], replicas: Collection[int]) -> None:
        self.flags = FORMER
        """The flags to report."""
        self._former, self._witnesses = former, Quorums(len(former)).witnesses
        enough = len(set(former).intersection(replicas)) >= self._witnesses
        (logger.warning if enough else logger.error)("%s (from %s to %s)", _CHANGING_LIST, list(former), sorted(replicas))

    def update(self, present: Reports) -> None:
        """Allow the change while those present include one of every former majority, with all that it acknowledged."""
        stored = [report for node, report in present.items() if node in self._former and report.log_epoch]
        intact = sum(bool(report.flags & FORMER or report.history) for report in stored)
        self.flags = FORMER | CHANGE if intact >= self._witnesses else FORMER


def check_may_force(present: Reports) -> None:
    """Raise BadOperation if a change is in progress."""
    if any(report.flags & FORMER for report in present.values()):
        raise BadOperation(f"force_recovery: {_CHANGING_LIST}")
