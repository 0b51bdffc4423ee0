"""Only dlm_controld's quorum notification waits, and only until it has read the node list of a failure."""

import pytest

from corosyncd.engines.quorum.engine import QuorumEngine
from corosyncd.engines.quorum.outbox import DISPATCH_SECONDS, HELD_LIMIT
from corosyncd.engines.testing import FakeHost
from libquorum.messages import Model, Track
from tests.unit.engines.quorum_rounds import PROVIDER, RING, connect, events, round_of

LIST, DECISION = "NodeListNotification", "QuorumNotification"


class Tracker:
    """A client in a ring of three."""

    def __init__(self, name="dlm_controld"):
        self.host = FakeHost(1, PROVIDER)
        self.engine = QuorumEngine(self.host)
        self.engine.start()
        self.form(1, 2, 3)
        self.client = connect(self.engine, Model.V1, Track.CHANGES_ONLY)
        self.client.process_name = name

    def form(self, *members, transitional=None):
        round_of(self.engine, members, transitional or members)
        self.engine.quorum_changed(len(members) > 1, members, RING)

    def received(self):
        return [type(event).__name__ for event in events(self.host, self.client)]

    def tick(self):
        (token,) = self.host.timers
        self.host.expire(self.engine, token)
        return self.received()


@pytest.mark.parametrize(
    ("members", "transitional"), [((1, 2), None), ((1,), None), ((1, 2, 3), (1, 2))], ids=["majority", "minority", "rejoined"]
)
def test_the_decision_waits_for_as_long_as_the_list_is_unread(members, transitional):
    dlm = Tracker()
    dlm.form(*members, transitional=transitional)
    for _ in range(3000):
        (token,) = dlm.host.timers
        dlm.host.expire(dlm.engine, token)
    assert dlm.received() == [LIST]
    assert dlm.tick() == []
    assert list(dlm.host.timers.values()) == [dlm.host.clock + DISPATCH_SECONDS]
    assert dlm.tick() == [DECISION]
    assert not dlm.host.timers


def test_each_of_two_failures_has_its_own_wait():
    dlm = Tracker()
    dlm.form(1, 2)
    dlm.form(1)
    assert dlm.received() == [LIST]
    assert [dlm.tick() for _ in range(4)] == [[], [DECISION, LIST], [], [DECISION]]


@pytest.mark.parametrize(("name", "members"), [("pacemaker-contr", (1,)), ("", (1, 2)), ("dlm_controld", (1, 2, 3, 4))])
def test_other_clients_and_joins_do_not_wait(name, members):
    tracker = Tracker(name)
    tracker.form(*members)
    assert tracker.received() == [LIST, DECISION]
    assert not tracker.host.timers


def test_a_loss_of_quorum_is_released_before_a_merge_reaches_cpg():
    dlm = Tracker()
    dlm.form(1, 2)
    dlm.form(1)
    dlm.engine.configuration_changed((1,), (1, 2, 3), RING)
    assert dlm.received() == [LIST, DECISION] * 2


def test_a_merge_that_loses_quorum_is_reported_immediately():
    dlm = Tracker()
    round_of(dlm.engine, (1, 4), (1,))
    dlm.engine.quorum_changed(False, (1, 4), RING)
    assert dlm.received() == [LIST, DECISION]


def test_a_merge_does_not_end_the_wait_of_a_quorate_node():
    dlm = Tracker()
    dlm.form(1, 2)
    dlm.form(1, 2, 3, transitional=(1, 2))
    assert dlm.received() == [LIST]


@pytest.mark.extensive
def test_events_beyond_the_limit_are_sent_and_none_is_lost():
    dlm = Tracker()
    dlm.form(1, 2)
    for _ in range(HELD_LIMIT):
        dlm.engine.quorum_changed(True, (1, 2), RING)
    assert dlm.received() == [LIST, *[DECISION] * (HELD_LIMIT + 1)]
    assert not dlm.host.timers


def test_a_disconnect_ends_the_wait():
    dlm = Tracker()
    dlm.form(1, 2)
    dlm.engine.client_gone(dlm.client)
    assert not dlm.host.timers


def test_client_with_a_hidden_name_may_be_dlm_controld():
    tracker = Tracker("")
    tracker.client.is_hidden = True
    tracker.form(1, 2)
    assert tracker.received() == [LIST]
    tracker.form(1)
    assert tracker.received() == [DECISION, LIST, DECISION]  # It may also be an application that must stop writing.
