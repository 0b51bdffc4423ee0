"""A gather that begins before the token is lost never lets the majority continue while a silent member keeps the old ring."""

from dataclasses import replace

import pytest

from corosyncd.totem import wire
from corosyncd.totem.ring import State
from corosyncd.totem.wire import FrameType
from tests.support.totem_cluster import Cluster, formed, voting
from tests.support.totem_frames import classify

pytestmark = pytest.mark.extensive

SETTINGS = {"token": 1000, "token_coefficient": 0}
TOKEN, CONSENSUS = 1.0, 1.2
TOLERANCE = 0.25
"""A token hold, by which the timers of an idle ring differ, and a round of joins."""


class MixedCluster(Cluster):
    """Node 2 does not count itself in the commit token, like Corosync."""

    def transmit(self, sender, receiver, frame):
        if sender == 2 and classify(frame)[0] is FrameType.COMMIT_TOKEN:
            token = wire.decode_commit_token(frame)
            frame = wire.encode_commit_token(token._replace(encapsulated=min(token.encapsulated, 1)))
        super().transmit(sender, receiver, frame)


def idle(kind=Cluster, count=5):
    cluster = kind(count, SETTINGS)
    cluster.form()
    cluster.run(0.5)
    return cluster


def isolate(cluster, node):
    cluster.passes = lambda sender, receiver, frame: node not in (sender, receiver)


def overlap(cluster, node):
    """Seconds from node 1's first ring without ``node`` until ``node`` has given up too."""
    cluster.run_until(lambda: node not in cluster[1].ring.members, 10 * TOKEN)
    continued = cluster.now
    cluster.run_until(lambda: 1 not in cluster[node].ring.members, 10 * TOKEN)
    return cluster.now - continued


def crash(cluster, node=4):
    notice = cluster[node].ring.exit_notice()
    cluster.kill(node)
    cluster.multicast(node, [notice] if notice else [])


def leave(cluster, node=4):
    cluster[node].ring.leave(cluster.now)
    cluster[node].act()
    cluster.kill(node)


def restart_engine(cluster):
    cluster[3].ring.force_gather(cluster.now)
    cluster[3].act()


@pytest.mark.parametrize("delay", [0.0, 0.2, 0.7])
@pytest.mark.parametrize("cause", [crash, restart_engine])
def test_both_sides_decide_together_and_no_later_than_after_a_cut_alone(cause, delay):
    cluster = idle()
    cut = cluster.now
    isolate(cluster, 5)
    cluster.run(delay)
    cause(cluster)
    assert overlap(cluster, 5) < TOLERANCE
    assert cluster.now - cut < TOKEN + CONSENSUS + TOLERANCE


@pytest.mark.parametrize("cause", [crash, restart_engine])
def test_a_mixed_ring_does_not_gather_early_while_a_member_is_silent(cause):
    cluster = idle(MixedCluster)
    isolate(cluster, 5)
    cause(cluster)
    cluster.run(TOKEN - TOLERANCE)
    assert cluster[1].ring.state is State.OPERATIONAL
    assert overlap(cluster, 5) < TOLERANCE


def test_a_mixed_ring_ignores_the_exit_notice_of_an_older_version():
    cluster = idle(MixedCluster)
    isolate(cluster, 5)
    cluster.kill(2)
    cluster.multicast(2, [wire.encode_memb_join(wire.exit_notice(sender=2, ring_seq=cluster[2].ring.ring_id.sequence))])
    assert overlap(cluster, 5) < TOLERANCE


def test_a_crash_while_a_ring_is_being_formed_waits_too():
    cluster = idle()
    restart_engine(cluster)
    cluster.run_until(lambda: all(node.ring.state is State.RECOVERY for node in cluster.nodes.values()))
    isolate(cluster, 5)
    crash(cluster)
    assert overlap(cluster, 5) < TOLERANCE


@pytest.mark.parametrize("kind", [Cluster, MixedCluster])
def test_a_crash_does_not_shorten_the_outage_that_another_member_survives(kind):
    cluster = idle(kind)
    isolate(cluster, 5)
    crash(cluster)
    cluster.run(TOKEN + CONSENSUS - 2 * TOLERANCE)
    cluster.passes = lambda sender, receiver, frame: True
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 5)), 2 * CONSENSUS)
    assert not any(5 in change.left for change in cluster[1].configurations)


@pytest.mark.parametrize("kind", [Cluster, MixedCluster])
def test_an_engine_restart_re_forms_a_healthy_ring_immediately(kind):
    cluster = idle(kind)
    before = cluster[1].ring.ring_id
    restart_engine(cluster)
    cluster.run_until(lambda: cluster[1].ring.ring_id != before and cluster.formed((1, 2, 3, 4, 5)), 0.1)


@pytest.mark.parametrize("kind", [Cluster, MixedCluster])
@pytest.mark.parametrize("before", [None, restart_engine])
def test_a_leave_keeps_the_timing_of_corosync(kind, before):
    cluster = idle(kind)
    isolate(cluster, 5)
    if before:
        before(cluster)
        cluster.run(0.1)
    leave(cluster)
    cluster.run_until(lambda: cluster.formed((1, 2, 3)), CONSENSUS + TOLERANCE)


@pytest.mark.parametrize("hears_joins", [True, False])
def test_a_joining_node_keeps_the_timing_of_corosync(hears_joins):
    cluster = idle()
    isolate(cluster, 4)
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 5)) and cluster.formed((4,)))
    cluster.run(0.5)
    isolate(cluster, 5)
    if hears_joins:
        cluster.kill(4)
        cluster.restart(4)
    else:  # Only its merge announcement arrives.
        cluster.passes = lambda sender, receiver, frame: (
            5 not in (sender, receiver) and receiver != 4 and (sender != 4 or classify(frame)[0] is FrameType.MERGE_DETECT)
        )
    cluster.run_until(lambda: cluster[1].ring.state is State.GATHER, TOKEN / 2)
    cluster.run_until(lambda: 5 not in cluster[1].ring.members, CONSENSUS + TOLERANCE)


@pytest.mark.parametrize("cause", [leave, lambda cluster: cluster.restart(6)])
def test_the_wait_stays_while_corosync_would_still_be_waiting_for_a_crashed_node(cause):
    cluster = idle(count=6)
    crash(cluster, 6)
    cluster.run(TOKEN)
    isolate(cluster, 5)
    cause(cluster)
    assert overlap(cluster, 5) < TOLERANCE


@pytest.mark.parametrize("state", [State.COMMIT, State.RECOVERY])
def test_a_leave_while_a_ring_is_being_formed_keeps_the_timing_of_corosync(state):
    cluster = idle(count=6)
    leave(cluster, 6)
    cluster.run_until(lambda: all(cluster[node].ring.state is state for node in range(1, 5)))
    isolate(cluster, 5)
    leave(cluster)
    cluster.run_until(lambda: cluster.formed((1, 2, 3)), CONSENSUS + TOLERANCE)


def leave_unheard_by(cluster, member, node):
    """``member`` learns of the leave only from the other members' joins."""
    passes = cluster.passes
    cluster.passes = lambda sender, receiver, frame: (sender, receiver) != (node, member) and passes(sender, receiver, frame)
    leave(cluster, node)
    cluster.passes = passes


def start_node_7(cluster):
    cluster.restart(7)


@pytest.mark.parametrize("cut_after", [0.0, 0.01, CONSENSUS / 2])
@pytest.mark.parametrize("cause", [None, leave, start_node_7], ids=["same gather", "next leave", "next join"])
def test_a_member_that_missed_a_leave_does_not_wait_alone(cause, cut_after):
    cluster = idle(count=7)
    if cause:
        leave_unheard_by(cluster, 2, 7)
        cluster.run_until(lambda: cluster.formed((1, 2, 3, 4, 5, 6)))
    cluster.kill(5)
    if cause:
        cause(cluster)
    else:
        leave_unheard_by(cluster, 2, 7)
    cluster.run_until(lambda: cluster[2].ring.state is State.GATHER)
    cluster.run(cut_after)
    isolate(cluster, 2)
    assert overlap(cluster, 2) < TOLERANCE


@pytest.mark.parametrize("gathering", [False, True])
def test_a_single_marked_join_ends_the_wait(gathering):
    cluster = idle()
    cluster.kill(5)
    if gathering:
        restart_engine(cluster)
        cluster.run(0.1)
    join = wire.memb_join(sender=3, ring_seq=cluster[3].ring.ring_id.sequence, proc=(1, 2, 3, 4, 5), marked=True)
    cluster.multicast(3, [wire.encode_memb_join(join)])
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 4)), CONSENSUS + TOLERANCE)


@pytest.mark.parametrize("rejoins", [False, True], ids=["ring formed by a leave", "ring formed by a join"])
@pytest.mark.parametrize("cause", [crash, restart_engine])
def test_a_member_that_lost_the_token_does_not_end_the_wait(cause, rejoins):
    cluster = idle(count=7)
    leave(cluster, 7)
    cluster.run(3 * TOKEN)
    if rejoins:
        cluster.restart(7)
        cluster.run(3 * TOKEN)
    cluster.passes = lambda sender, receiver, frame: not {5, 6} & {sender, receiver}
    cluster.run(0.01)
    cause(cluster)
    cluster.run_until(lambda: cluster[6].ring.state is State.GATHER)
    isolate(cluster, 5)
    assert overlap(cluster, 5) < TOLERANCE


@pytest.mark.parametrize("order", [(3, 4), (4, 3)])
def test_restarted_members_do_not_end_the_wait(order):
    cluster = idle(count=7)
    isolate(cluster, 5)
    for node in (3, 4):
        crash(cluster, node)
    cluster.run(0.9 * TOKEN)
    for node in order:
        cluster.restart(node)
    assert overlap(cluster, 5) < TOLERANCE


def test_a_late_mark_does_not_end_the_wait_after_a_crash_in_recovery():
    cluster = idle(count=7)
    late = wire.memb_join(sender=3, ring_seq=cluster[3].ring.ring_id.sequence, proc=tuple(range(1, 8)), failed=(7,), marked=True)
    leave(cluster, 7)
    cluster.run_until(lambda: all(cluster[node].ring.state is State.RECOVERY for node in range(1, 7)))
    isolate(cluster, 5)
    crash(cluster)
    cluster.run(0.01)
    cluster.multicast(3, [wire.encode_memb_join(late)])
    assert overlap(cluster, 5) < TOLERANCE


def record_marks(cluster, senders):
    """Let all frames pass, and return a set that collects the ``encapsulated`` bytes of the joins from ``senders``."""
    seen = set()

    def record(sender, receiver, frame):
        if sender in senders and classify(frame)[0] is FrameType.MEMB_JOIN:
            seen.add(wire.decode_memb_join(frame).encapsulated)
        return True

    cluster.passes = record
    return seen


def test_a_ring_of_one_sends_no_mark():
    cluster = idle()
    cluster.kill(4)
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 5)))
    cluster.passes = lambda sender, receiver, frame: 4 not in (sender, receiver)
    cluster.restart(4)
    cluster.run_until(lambda: cluster.formed((4,)))
    seen = record_marks(cluster, senders=(4,))
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 4, 5)))
    assert seen == {0}


@pytest.mark.parametrize(("sender", "age"), [(3, 4), (3, -4), (6, 0)], ids=["earlier ring", "later ring", "not a member"])
def test_a_mark_from_another_ring_does_not_end_the_wait(sender, age):
    cluster = idle(count=6)
    leave(cluster, 6)
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 4, 5)))
    isolate(cluster, 5)
    crash(cluster)
    cluster.run(0.1)
    join = wire.memb_join(sender=sender, ring_seq=cluster[1].ring.ring_id.sequence - age, proc=(1, 2, 3), marked=True)
    cluster.multicast(sender, [wire.encode_memb_join(join)])
    assert overlap(cluster, 5) < TOLERANCE


@pytest.mark.parametrize(("kind", "marks"), [(Cluster, {wire.NO_WAIT_MARK}), (MixedCluster, {0})])
def test_joins_are_marked_only_in_a_ring_whose_members_all_wait(kind, marks):
    cluster = idle(kind)
    seen = record_marks(cluster, senders=(1, 2, 3, 5))
    leave(cluster)
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 5)))
    assert seen == marks


def test_a_leave_ends_only_the_wait_of_its_own_gather():
    cluster = idle(count=6)
    leave(cluster, 6)
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 4, 5)))
    isolate(cluster, 5)
    crash(cluster)
    assert overlap(cluster, 5) < TOLERANCE


def test_a_joining_node_does_not_end_the_wait_after_a_crash_in_recovery():
    cluster = idle(count=7)
    leave(cluster, 7)
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 4, 5, 6)))
    leave(cluster, 6)
    cluster.run_until(lambda: all(cluster[node].ring.state is State.RECOVERY for node in range(1, 6)))
    isolate(cluster, 5)
    crash(cluster)
    cluster.restart(7)
    assert overlap(cluster, 5) < TOLERANCE


def test_exit_notices_return_when_the_last_corosync_member_has_left():
    cluster = idle(MixedCluster, 3)
    assert [node.ring.exit_notice() for node in cluster.nodes.values()] == [b""] * 3
    cluster.kill(2)
    cluster.run_until(lambda: cluster.formed((1, 3)))
    assert all(cluster[node].ring.exit_notice() for node in (1, 3))


def deafen(cluster, node, sender):
    """The node receives only tokens, and a sender runs out of window."""
    cluster.passes = lambda _, receiver, frame: receiver != node or classify(frame)[0] is FrameType.ORF_TOKEN
    cluster[sender].send(*[bytes(1380)] * 9000)


def test_a_deaf_member_that_leaves_a_stalled_ring_gives_up_with_the_others():
    cluster = voting(formed(3, {"token": 500, "token_coefficient": 0, "consensus": 3000, "fail_recv_const": 1_000_000}))
    deafen(cluster, 3, 2)
    assert overlap(cluster, 3) < 0.6


@pytest.mark.parametrize("accuser", [1, 2])
def test_blamed_deaf_member_gives_up_first(accuser):
    cluster = voting(formed(3, {"token": 500, "token_coefficient": 0, "fail_recv_const": 1_000_000}))
    # It never leaves by itself, like Corosync.
    cluster[3].ring.set_parameters(replace(cluster.parameters, miss_count_const=1_000_000))
    deafen(cluster, 3, accuser)
    assert overlap(cluster, 3) < 0.2
    assert cluster[1].ring.members == (1, 2)
