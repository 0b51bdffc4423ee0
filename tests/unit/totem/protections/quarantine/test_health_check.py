"""What node 2 does when the others quarantine it: which notices it follows, its health check, and its reports."""

import pytest

from corosyncd.ping_loss import Loss, Watch
from corosyncd.totem.protections.quarantine.wire import FAILING, LONGEST_TIME, Probe, Report
from corosyncd.totem.protections.view import Cause
from corosyncd.totem.wire import MembJoin, MergeDetect
from tests.unit.totem.scripted_peers import ALL, LOSSY, Local

MEMBERS = (1, 3, 4, 5)
NEXT_RING = 100


def notified(cause=Cause.STALLED, members=(2,), **fields):
    local = Local(members)
    local.notice(2, cause=cause, ring_sequence=NEXT_RING, **fields)
    return local


def run(local, seconds, answers=lambda target, size: True):
    """Repeat the notice, and echo the probes that ``answers`` accepts, in steps of a quarter of a second."""
    notice, seen = local.status(2), 0
    for _ in range(int(seconds * 4)):
        while seen < len(local.outputs):
            _, target, frame = local.outputs[seen]
            seen += 1
            if isinstance(frame, Probe) and answers(target, frame.size):
                local.echo(target, frame.size)
        local.notice(2, cause=notice.cause, hold_down=notice.hold, ring_sequence=NEXT_RING)
        local.wait(0.25)


def passes(local):
    return local.sent(Report)[-1].healthy >= 0


# Notices


def test_a_node_gives_up_its_ring_on_the_notice_that_one_has_formed_without_it():
    local = notified(members=ALL)
    assert (local.ring.members, local.quarantined()) == ((2,), {2: Cause.STALLED})
    assert [fields["by"] for fields in local.logged("local_node_quarantined")] == [1]


@pytest.mark.parametrize(
    "fields",
    [
        pytest.param({"ring_sequence": 1}, id="a member's, from an older ring"),
        pytest.param({"sender": 5}, id="a non-member's, from a ring that is not newer"),
        pytest.param({"members": ()}, id="without members"),
        pytest.param({"members": ALL}, id="with this node among the members"),
        pytest.param({"members": (1, 3, 9)}, id="with an unlisted member"),
        pytest.param({"quarantined": False}, id="a release"),
    ],
)
def test_a_notice_about_this_node_is_ignored(fields):
    local = Local((1, 2, 3, 4))
    local.notice(2, **fields)
    assert (local.quarantined(), local.outputs) == ({}, [])


def test_a_node_without_the_quarantine_ignores_notices():
    local = Local(quarantine=0)
    local.notice(2, ring_sequence=NEXT_RING)
    assert (local.quarantined(), local.outputs) == ({}, [])


@pytest.mark.parametrize(("members", "newer"), [((1, 2, 3), 4), ((2, 3), 0)], ids=["newer ring", "no majority here"])
def test_a_non_members_notice_is_followed(members, newer):
    local = Local(members)
    local.notice(2, sender=5, ring_sequence=local.sequence + newer)
    assert local.ring.members == (2,)


@pytest.mark.parametrize(
    ("cause", "losses", "leaves"), [(Cause.STALLED, {}, False), (Cause.LOSSY, {}, True), (Cause.LOSSY, {1: LOSSY}, False)]
)
def test_while_the_members_gather_only_a_lossy_node_leaves_and_not_for_a_lossy_sender(cause, losses, leaves):
    local = Local()
    local.measure(losses)
    local.notice(2, cause=cause)
    assert (local.ring.members, local.gathering) == (((2,), False) if leaves else (ALL, True))


def test_leaving_does_not_wait_for_a_member_that_this_node_has_failed():
    local = Local()
    local.measure({3: LOSSY})
    local.notice(2, ring_sequence=NEXT_RING)
    assert local.ring.members == (2,)


def test_a_notice_does_not_abort_the_gather_of_a_node_that_is_alone():
    local = Local((2,))
    local.merge_detect(3)
    local.notice(2, ring_sequence=NEXT_RING)
    local.join(3, (2, 3))
    assert (local.failed, local.gathering) == (set(), False)


@pytest.mark.parametrize(("silence", "quarantined"), [(2.9, True), (3.3, False)])
def test_the_quarantine_ends_when_the_notices_stop(silence, quarantined):
    local = notified()
    local.wait(silence)
    local.clear()
    local.merge_detect(3)
    assert (2 in local.quarantined(), not local.sent(MembJoin)) == (quarantined, quarantined)


def test_the_status_follows_the_latest_notice():
    local = notified()
    local.notice(2, cause=Cause.UNREACHABLE, peer=4, ring_sequence=NEXT_RING)
    assert local.status(2)[2:4] == (Cause.UNREACHABLE, 4)


@pytest.mark.parametrize(("sender", "readmitted"), [(1, True), (5, False)])
@pytest.mark.parametrize("by", ["release", "join"])
def test_only_a_member_of_the_ring_that_has_quarantined_it_readmits_a_node(by, sender, readmitted):
    local = notified()
    local.notice(2, ring_sequence=NEXT_RING, members=(1, 3, 4))
    if by == "join":
        local.join(sender, (2, sender))
    else:
        local.notice(2, sender=sender, quarantined=False)
    assert (not local.quarantined(), bool(local.sent(MembJoin))) == (readmitted, readmitted)


def test_a_members_join_does_not_readmit_a_node_but_a_ring_with_it_does():
    local = Local()
    local.notice(2)
    local.join(3)
    assert local.quarantined() == {2: Cause.STALLED}
    local.install(ALL)
    assert local.quarantined() == {}


def test_a_readmitted_node_does_not_wait_for_a_node_that_it_heard_only_before_that():
    local = notified()
    local.join(5, (5,))
    local.join(1, ALL)
    local.join(1, ALL, (5,))
    assert local.failed == {5}


def test_a_node_that_is_released_within_a_gather_remembers_who_has_replied():
    local = Local()
    local.notice(2)
    local.agree(*MEMBERS)
    local.notice(2, quarantined=False)
    local.agree(1, 3, 4)
    local.wait(1.0)
    assert local.ring.quarantined(local.now) == []


def test_a_quarantined_node_that_is_alone_does_not_announce_its_ring():
    local = notified()
    local.gather()
    run(local, 1.0)
    assert local.sent(MembJoin | MergeDetect) == []


def test_a_node_that_has_just_given_up_its_ring_does_not_merge_with_it_again():
    local = notified(members=ALL)
    local.ring.synchronization_complete()
    local.merge_detect(3)
    assert not local.gathering


def test_a_quarantined_node_that_is_alone_ignores_other_rings_while_it_gathers():
    local = notified()
    local.ring.force_gather(local.now)
    local.merge_detect(3)
    assert (local.ring.members, local.gathering) == ((2,), False)


def test_a_quarantined_member_still_merges_the_joins_of_its_gather():
    local = Local((1, 2, 3, 4))
    local.notice(2, members=(1, 3, 4))
    local.join(5, (5,))
    assert 5 in local.sent(MembJoin)[-1].proc


# The health check


def test_the_check_passes_as_soon_as_every_member_has_echoed_a_large_probe():
    local = notified()
    for member in MEMBERS:
        assert (local.targets(Probe)[-1], local.sent(Probe)[-1].size > 32, passes(local)) == (member, True, False)
        local.echo(member, 1200)
    assert passes(local)
    local.clear()
    local.echo(1, 1200)
    assert local.outputs == []


def test_large_echoes_of_one_member_do_not_pass_the_check():
    local = notified()
    for _ in MEMBERS:
        local.echo(1, 1200)
    assert len(local.sent(Report)) == 1
    assert not passes(local)


def test_a_passing_node_reports_four_times_per_second_and_for_how_long():
    local = notified(hold_down=60.0)
    run(local, 8.0)
    assert [report.healthy for report in local.sent(Report)[-4:]] == [7.25, 7.5, 7.75, 8.0]
    assert local.status(2)[5:] == (60.0, 8.0, 52.0)
    assert local.logged("health_check_blocked") == []


@pytest.mark.parametrize(
    ("lost", "seconds", "passing"), [("small", 1.0, True), ("small", 1.5, False), ("large", 5.5, True), ("large", 6.5, False)]
)
def test_the_check_fails_when_echoes_are_missing(lost, seconds, passing):
    local = notified()
    run(local, 3.0)
    local.clear()
    run(local, seconds, lambda target, size: (size > 32) is (lost == "small"))
    assert all(report.healthy >= 0 for report in local.sent(Report)) is passing


def test_after_a_failure_every_member_must_echo_again():
    local = notified()
    run(local, 1.0)
    run(local, 2.5, lambda target, size: False)
    local.clear()
    run(local, 1.5, lambda target, size: target != 1 or size == 32)
    assert not passes(local)
    run(local, 1.5)
    assert passes(local)


def test_a_restarted_check_has_the_full_time_for_its_small_echoes():
    local = notified()
    run(local, 2.5, lambda target, size: False)
    for member in MEMBERS:
        local.echo(member, 1200)
    local.wait(0.5)
    assert passes(local)


@pytest.mark.parametrize(("small_echoes", "blocked"), [(True, [3]), (False, [])])
def test_the_log_names_a_member_that_echoes_only_small_probes(small_echoes, blocked):
    local = notified()
    run(local, 7.0, lambda target, size: target != 3 or (size == 32 and small_echoes))
    assert [fields["peer"] for fields in local.logged("health_check_blocked")] == blocked


def test_a_pause_is_not_logged_as_a_blocked_path():
    local = notified()
    run(local, 1.0)
    local.now += 7.0
    local.notice(2, ring_sequence=NEXT_RING)
    assert (passes(local), local.logged("health_check_blocked")) == (False, [])


@pytest.mark.parametrize(("cause", "size"), [(Cause.STALLED, 9000), (Cause.LOSSY, 1200)])
def test_only_a_stalled_node_sends_probes_that_need_fragments(cause, size):
    local = Local((2,), netmtu=20_000)
    local.notice(2, cause=cause, ring_sequence=NEXT_RING)
    local.wait(0.5)
    assert [probe.size for probe in local.sent(Probe)] == [32, size, 32, 32, size]


# Loss


@pytest.mark.parametrize(
    ("cause", "losing", "passing"), [(Cause.LOSSY, 4, False), (Cause.LOSSY, 9, True), (Cause.STALLED, 4, True)]
)
def test_a_lossy_node_fails_the_check_while_it_loses_pings_to_a_member(cause, losing, passing):
    local = notified(cause)
    local.measure({losing: Loss(losing=True)})
    run(local, 1.0)
    assert passes(local) is passing


@pytest.mark.parametrize(("cause", "watch"), [(Cause.LOSSY, Watch(carried=MEMBERS)), (Cause.STALLED, Watch())])
def test_a_lossy_node_keeps_its_links_to_the_members(cause, watch):
    assert notified(cause).measure({}) == watch


@pytest.mark.parametrize(("cause", "urgent"), [(Cause.LOSSY, True), (Cause.STALLED, False)])
def test_a_lossy_node_reports_urgently_only_while_the_members_may_be_waiting(cause, urgent):
    local = notified(cause)
    local.wait(0.2)
    assert (len(local.sent(Report)) > 8, len(local.sent(Probe))) == (urgent, 2)
    run(local, 2.0, lambda target, size: False)
    local.clear()
    run(local, 1.0, lambda target, size: False)
    assert len(local.sent(Report)) == 4


@pytest.mark.parametrize(
    ("cause", "members", "phase", "reports"),
    [
        (Cause.LOSSY, (2,), "gather", True),
        (Cause.LOSSY, (2,), "commit", False),
        (Cause.LOSSY, ALL, "gather", False),
        (Cause.STALLED, ALL, "gather", True),
    ],
)
def test_a_lossy_node_reports_only_when_it_is_out_of_the_ring(cause, members, phase, reports):
    local = Local(members)
    local.measure({1: LOSSY})
    local.merge_detect(1)
    if phase == "commit":
        local.commit((1, 2))
    local.notice(2, cause=cause)
    assert bool(local.sent(Report)) is reports


# The operator


@pytest.mark.parametrize(("node", "healthy"), [(2, LONGEST_TIME), (3, FAILING)])
def test_the_operator_can_release_this_node_although_it_is_lossy(node, healthy):
    local = notified(Cause.LOSSY)
    local.measure({1: LOSSY})
    local.ring.release(node, local.now)
    local.wait(0.25)
    assert local.sent(Report)[-1].healthy == healthy


def test_releasing_a_node_that_is_not_quarantined_does_nothing():
    local = Local()
    local.ring.release(2, local.now)
    local.wait(1.0)
    assert local.outputs == []
