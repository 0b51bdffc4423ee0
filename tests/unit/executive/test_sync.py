"""The sync round in isolation: which services take part, and whose barriers count."""

from __future__ import annotations

from collections.abc import Sequence

from corosyncd.executive.actions import Ready
from corosyncd.executive.sync import OverdueRound, Phase, Sync
from corosyncd.executive.sync_wire import encode_barrier, encode_service_build
from corosyncd.link.messages import AdmissionOpened, SyncActivated, SyncComplete
from corosyncd.log.api import make_logger
from corosyncd.totem.events import RingId
from tests.support.executive_cluster import ScriptedCluster, at_the_end_of_a_round

OLD, NEW = RingId(1, 5), RingId(1, 9)


class Port:
    """Engines that do at once what they are asked; what the round asked of them, and sent."""

    def __init__(self, services: Sequence[int], *, slow: bool = False) -> None:
        """``slow``: its engines take their time."""
        self.services = services
        self.slow = slow
        self.stepped: list[int] = []
        self.activated: list[int] = []
        self.sent: list[bytes] = []
        self.aborts = 0

    def send_sync(self, message: bytes) -> None:
        self.sent.append(message)

    def close_admission(self) -> bool:
        return True

    def step(self, service: int) -> bool:
        self.stepped.append(service)
        return self.slow

    def activate(self, service: int) -> bool:
        self.activated.append(service)
        return self.slow

    def abort(self) -> None:
        self.aborts += 1

    def round_ended(self) -> None:
        pass

    def complete(self) -> None:
        pass


def begun(ring_id: RingId, members: tuple[int, ...], sync: Sync, *services: tuple[int, ...]) -> None:
    """A ring of these members, who have the services given for each."""
    sync.abandon()
    sync.start(members, ring_id, services[0])
    for member, own in zip(members, services, strict=True):
        sync.deliver(member, encode_service_build(ring_id, own))


def test_a_round_has_the_services_of_every_member_in_ascending_order() -> None:
    port = Port((0, 5))
    sync = Sync(port)
    begun(OLD, (1, 2), sync, (0, 5), (3,))
    for _ in range(3):
        sync.deliver(1, encode_barrier(OLD))
        sync.deliver(2, encode_barrier(OLD))
    assert port.stepped == port.activated == [0, 3, 5]
    assert sync.phase is Phase.COMPLETE


def test_a_former_members_services_are_not_in_the_next_round() -> None:
    port = Port((0,))
    sync = Sync(port)
    begun(OLD, (1, 2), sync, (0,), (0, 9))
    port.stepped.clear()
    begun(NEW, (1,), sync, (0,))
    sync.deliver(1, encode_barrier(NEW))
    assert port.stepped == [0]
    assert sync.phase is Phase.COMPLETE


def test_only_the_barriers_of_this_ring_and_its_members_end_a_step() -> None:
    port = Port((0,))
    sync = Sync(port)
    begun(OLD, (1, 2, 3), sync, (0,), (0,), (0,))
    sync.deliver(2, encode_barrier(OLD))
    begun(NEW, (1, 2), sync, (0,), (0,))
    sync.deliver(1, encode_barrier(NEW))
    sync.deliver(2, encode_barrier(OLD))
    sync.deliver(3, encode_barrier(NEW))
    assert sync.phase is Phase.BARRIER
    sync.deliver(2, encode_barrier(NEW))
    assert sync.phase is Phase.COMPLETE


def test_engines_are_told_when_a_new_ring_ends_their_round_and_only_then() -> None:
    port = Port((0,), slow=True)
    sync = Sync(port)
    begun(OLD, (1, 2), sync, (0,), (0,))
    assert port.aborts == 0
    begun(NEW, (1,), sync, (0,))
    assert port.aborts == 1
    sync.step_done(0, NEW)
    sync.deliver(1, encode_barrier(NEW))
    sync.activated(0, NEW)
    begun(RingId(1, 13), (1,), sync, (0,))
    assert port.aborts == 1


def test_a_barrier_twice_from_one_member_counts_once() -> None:
    sync = Sync(Port((0,)))
    begun(OLD, (1, 2), sync, (0,), (0,))
    sync.deliver(1, encode_barrier(OLD))
    sync.deliver(1, encode_barrier(OLD))
    assert sync.phase is Phase.BARRIER


def test_a_member_whose_services_are_unknown_is_waited_for() -> None:
    port = Port((0,))
    sync = Sync(port)
    sync.start((1, 2), OLD, (0,))
    sync.deliver(1, encode_service_build(OLD, (0,)))
    sync.deliver(3, encode_service_build(OLD, (4,)))
    assert (sync.phase, port.stepped) == (Phase.BUILDING, [])


def test_the_barrier_follows_the_data_of_its_own_service_and_ring_only() -> None:
    port = Port((0, 5), slow=True)
    sync = Sync(port)
    begun(NEW, (1,), sync, (0, 5))
    sent = len(port.sent)
    sync.step_done(5, NEW)
    sync.step_done(0, OLD)
    assert (sync.phase, len(port.sent)) == (Phase.STEPPING, sent)
    sync.step_done(0, NEW)
    assert port.sent[sent:] == [encode_barrier(NEW)]
    sync.step_done(0, NEW)
    assert len(port.sent) == sent + 1


def test_a_round_is_complete_when_the_engines_that_it_waits_for_have_activated() -> None:
    sync = Sync(Port((0,), slow=True))
    begun(NEW, (1,), sync, (0,))
    sync.step_done(0, NEW)
    sync.deliver(1, encode_barrier(NEW))
    sync.activated(5, NEW)
    sync.activated(0, OLD)
    assert sync.phase is Phase.ACTIVATING
    sync.activated(0, NEW)
    assert sync.phase is Phase.COMPLETE


def test_a_pause_of_this_process_does_not_count_as_silence_of_the_members() -> None:
    sync = Sync(Port((0,)))
    logged = []
    overdue = OverdueRound(sync, 1.0, make_logger(logged.append))
    sync.start((1, 2), NEW, (0,))
    overdue.check(0.0)
    overdue.extend(60.0)
    overdue.check(60.5)
    assert logged == []
    overdue.check(61.0)
    assert [event.name for event in logged] == ["sync_overdue"]


def test_a_barrier_waits_for_the_activation_of_the_previous_service():
    for has_next_service in (True, False):
        port = Port((2, 3), slow=True)
        port.step = lambda service, has=has_next_service: service == 2 or has
        sync = Sync(port)
        begun(NEW, (1, 2), sync, (2, 3), (2, 3))
        sync.step_done(2, NEW)
        port.sent.clear()
        for member in (1, 2, 2):
            sync.deliver(member, encode_barrier(NEW))
        sync.step_done(3, NEW)
        assert (port.sent, sync.waits_for(2), sync.queue_closed) == ([], True, False)
        sync.activated(2, NEW)
        assert (port.sent, port.activated) == ([encode_barrier(NEW)], [2])
        sync.deliver(1, encode_barrier(NEW))
        assert port.activated == [2, 3]


def test_a_late_copy_of_a_service_list_changes_nothing():
    port = Port((0, 5))
    sync = Sync(port)
    begun(NEW, (1, 2), sync, (0, 5), (0, 5))
    sync.deliver(2, encode_service_build(NEW, (0, 3, 5)))
    for member in (1, 2, 1, 2):
        sync.deliver(member, encode_barrier(NEW))
    assert port.stepped == [0, 5]
    assert sync.phase is Phase.COMPLETE


# Replies from an earlier round


def test_an_activation_of_an_earlier_ring_is_no_sign_of_progress():
    _cluster, node, _ring_id = at_the_end_of_a_round()
    node.now = 1.0
    node.send(node.engines["votequorum"], SyncActivated(), RingId(1, 1))
    assert node.executive.engines["votequorum"].waiting_since == 0.0
    assert node.executive.sync.phase is Phase.ACTIVATING


def test_an_admission_of_an_earlier_ring_does_not_make_the_node_ready():
    cluster = ScriptedCluster()
    node = cluster.nodes[0]
    node.engines["cpg"].silent = {SyncComplete}
    current = cluster.configure()
    cluster.settle()
    for ring_id, ready in ((RingId(1, 1), False), (current, True)):
        node.send(node.engines["cpg"], AdmissionOpened(), ring_id)
        cluster.settle()
        assert any(isinstance(action, Ready) for action in node.actions) == ready
