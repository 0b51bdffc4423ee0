"""The quarantine's table of transitions, and the simulator's check of its invariants."""

import pytest

from corosyncd.totem.protections.quarantine.states import TRANSITIONS, Event, Record, State
from corosyncd.totem.protections.view import Cause
from corosyncsim.checkers.quarantine import PROPERTY
from corosyncsim.run import violations_of
from tests.simulation.quarantined_rings import holding


def test_every_state_is_reached_and_has_a_stay_only_while_the_node_is_out():
    reached, paths = {}, [[]]
    for path in paths:
        record = Record(Cause.LOSSY, 0.0)
        for event in path:
            record.apply(event, 1.0)
        assert (record.stay is not None) == (record.state in (State.LEAVING, State.QUARANTINED)), path
        if reached.setdefault(record.state, path) is path:
            paths += [[*path, event] for event in Event]
    assert set(reached) == set(State) == {state for state, _ in TRANSITIONS}


def loses_its_stay(quarantine):
    quarantine.records[3].stay = None


def keeps_a_member_out(quarantine):
    quarantine.records[2] = quarantine.records[3]


def announces_a_release(quarantine):
    quarantine.released[3] = 1e9


def stops_enforcing(quarantine):
    quarantine.enforcing = False


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("defect", "expected"),
    [
        (loses_its_stay, "should have a stay"),
        (keeps_a_member_out, "should not be a member"),
        (announces_a_release, "announced as released"),
        (stops_enforcing, "without the health check"),
    ],
)
def test_broken_invariant_is_caught(defect, expected):
    ring = holding(3)
    assert violations_of(ring.cluster) == ()
    defect(ring.ring(1)._state.protections._quarantine)
    ring.cluster.run(0.1)
    assert [expected in each.expected for each in violations_of(ring.cluster) if each.number == PROPERTY.number] == [True]
