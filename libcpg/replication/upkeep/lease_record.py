"""Keeps the length of this replica's default lease in the lock table, where every future leader finds it."""

from __future__ import annotations

from collections.abc import Container, Iterator

from libcpg.replication.state.lock_table import lease_of, request_number


class LeaseRecord:
    """After a reload, a new record is added before the old one is released, and meanwhile the locks rely on the shorter."""

    def __init__(self, serials: Iterator[int]) -> None:
        self._serials = serials
        self._length = 0.0
        self.wanted = 0
        """The request number of the record for the current timers."""
        self.in_force = 0
        """That of the latest record to have been applied."""

    def update(self, length: float, applied: Container[int]) -> float:
        """Return the default lease that locks may rely on, or 0. ``applied`` has this replica's requests in the table."""
        if length != self._length:
            self._length, self.wanted = length, request_number(next(self._serials), length)
        if self.wanted in applied:
            self.in_force = self.wanted
        return min(length, lease_of(self.in_force)) if self.in_force in applied else 0.0
