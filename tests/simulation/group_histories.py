"""Builds histories of process groups by hand, for the tests of their checkers."""

from __future__ import annotations

from collections.abc import Iterable

from corosyncd.totem.events import RingId
from corosyncsim.checkers import check_history, group_changes
from corosyncsim.record import groups
from corosyncsim.record.group_views import Address, Changed, DeliveredMessage, Program, RingChange
from corosyncsim.record.history import Quiet
from devtools.lab import group_deliveries

R1, R2, R3 = RingId(1, 8), RingId(1, 12), RingId(3, 12)
QUIET = Quiet(0.0, 10.0, 1.0, 10.0, 2.0, (), ())


class HistoryBuilder:
    """Writes down what programs are told; each on a node of its own, numbered from 1."""

    def __init__(self, count: int = 3) -> None:
        self.programs = [Program(Address(number, 100 + number)) for number in range(1, count + 1)]
        self._members: dict[Address, frozenset[Address]] = {}
        self._time = 0.0

    def __getitem__(self, number: int) -> Program:
        return self.programs[number - 1]

    def _tick(self) -> float:
        self._time += 0.001
        return self._time

    def ring(self, ring_id: RingId, *at: int, nodes: Iterable[int] = ()) -> None:
        """Told to these programs; the nodes of the ring are theirs and ``nodes``."""
        for number in at:
            self[number].told.append(
                RingChange(self._tick(), ring_id, frozenset((*(self[each].address.node_id for each in at), *nodes)))
            )

    def change(
        self, at: Iterable[int], *, joined: Iterable[int] = (), left: Iterable[int] = (), of_a_round: bool = False
    ) -> None:
        came, went = (frozenset(self[number].address for number in numbers) for numbers in (joined, left))
        for number in at:
            program = self[number]
            members = self._members.get(program.address, frozenset()) - went | came
            self._members[program.address] = members
            program.told.append(Changed(self._tick(), members, went, came, of_a_round))

    def say(self, sender: int, number: int, *at: int) -> None:
        self[sender].sizes[number] = 10
        for receiver in at:
            self[receiver].told.append(DeliveredMessage(self._tick(), self[sender].address, number, 10))

    def all_join(self) -> None:
        """Everybody joins on R1, one after the other."""
        present: list[int] = []
        for number in range(1, len(self.programs) + 1):
            self.ring(R1, number)
            self._members[self[number].address] = frozenset(self[other].address for other in present)
            present.append(number)
            self.change(present, joined=[number])

    def found(self) -> set[int]:
        """The numbers of the properties that do not hold."""
        history = groups.read(self.programs, QUIET)
        violations = *check_history(history), *group_changes.check(self.programs), *group_deliveries.check(self.programs)
        return {violation.number for violation in violations}
