"""Which notices, reports and probes a member sends, and which it follows."""

import pytest

from corosyncd.totem.protections.quarantine.decisions import Release
from corosyncd.totem.protections.quarantine.wire import FAILING, LONGEST_TIME, Notice, Probe, Report, encode
from corosyncd.totem.protections.view import Cause
from corosyncd.totem.wire import MAXIMUM_NODES, Reason, TokenHoldCancel, encode_token_hold_cancel
from tests.unit.totem.scripted_peers import ALL, CLEAN, LOSSY, OTHERS, Local

# Following notices


def test_a_member_adopts_the_quarantine_of_an_absent_node():
    local = Local(OTHERS, quarantine_hold=20_000)
    local.notice(3, cause=Cause.UNREACHABLE, peer=5, faults=4, hold_down=60.0)
    assert local.status(3)[:6] == (3, True, Cause.UNREACHABLE, 5, 4, 20.0)
    local.merge_detect(3)
    assert not local.gathering


@pytest.mark.parametrize(
    ("node", "fields"),
    [
        pytest.param(3, {"sender": 3}, id="from a non-member"),
        pytest.param(3, {"ring_sequence": 1}, id="of another ring"),
        pytest.param(3, {"source": 4}, id="from the address of another node"),
        pytest.param(3, {"sender": 2}, id="in this node's name"),
        pytest.param(9, {}, id="about an unlisted node"),
        pytest.param(4, {}, id="about a member"),
    ],
)
def test_a_notice_is_not_adopted(node, fields):
    local = Local(OTHERS)
    local.notice(node, **fields)
    assert local.quarantined() == {}


def test_a_notice_about_node_zero_is_not_adopted_without_a_node_list():
    local = Local(OTHERS, listed=False)
    local.notice(0)
    assert local.quarantined() == {}


def test_a_failed_members_notice_is_not_adopted():
    local = Local(OTHERS)
    local.join(4, failed=(1,))
    local.notice(3)
    assert local.quarantined() == {}


def test_a_notice_that_was_queued_during_a_long_pause_is_not_adopted():
    local = Local(OTHERS)
    local.ring.resume_after_pause(0.6, local.now, lambda: local.notice(3))
    assert local.quarantined() == {}


def test_a_notice_is_not_adopted_without_a_majority():
    local = Local(OTHERS)
    local.need(0)
    local.notice(3)
    assert local.quarantined() == {}


def test_notices_about_endless_nodes_fill_no_more_records_than_a_ring_has_nodes():
    local = Local(OTHERS, listed=False)
    for node in range(10, 11 + MAXIMUM_NODES):
        local.ring.receive(encode(Notice(1, local.sequence, node, True, Cause.DEPARTED, 0, 1, 0.0, OTHERS)), 0, local.now, 1)
    local.notice(10, faults=7)
    assert (len(local.quarantined()), local.status(10).faults) == (MAXIMUM_NODES, 7)


@pytest.mark.parametrize(("known", "shown"), [(Cause.DEPARTED, Cause.LOSSY), (Cause.STALLED, Cause.STALLED)])
def test_a_second_notice_replaces_only_a_cause_that_explains_nothing(known, shown):
    local = Local(OTHERS)
    local.notice(3, cause=known)
    local.notice(3, sender=4, cause=Cause.LOSSY)
    assert local.quarantined() == {3: shown}


def test_an_adopted_cause_replaces_that_of_an_earlier_fault():
    local = Local(OTHERS)
    local.miss_timeout(3)
    local.notice(3)
    assert local.quarantined() == {3: Cause.STALLED}


def test_an_adopted_cause_survives_the_departure_of_the_node():
    local = Local()
    local.join(1, failed=(3,))
    local.notice(3)
    local.install(OTHERS)
    assert local.status(3)[1:5] == (True, Cause.STALLED, 0, 1)


@pytest.mark.parametrize("gathering", [False, True])
def test_a_quarantine_adopted_in_a_gather_outlasts_that_gathers_proposals(gathering):
    local = Local(OTHERS)
    if gathering:
        local.gather()
    local.notice(3)
    local.join(4, ALL)
    assert (3 in local.quarantined()) is gathering


@pytest.mark.parametrize("gathering", [False, True])
def test_a_release_is_followed_only_outside_a_gather(gathering):
    local = Local().suffer(Cause.STALLED)
    if gathering:
        local.gather()
    local.notice(3, quarantined=False)
    assert local.releases() == ([] if gathering else [(3, Release.PROPOSED)])


def test_a_release_that_arrives_in_a_gather_quarantines_nobody():
    local = Local(OTHERS)
    local.gather()
    local.notice(3, quarantined=False)
    assert local.quarantined() == {}


@pytest.mark.parametrize(("delay", "adopted"), [(0.9, False), (1.1, True)])
def test_a_notice_that_crosses_a_release_is_not_adopted(delay, adopted):
    local = Local().suffer(Cause.STALLED)
    local.ring.release(3, local.now)
    local.wait(delay)
    local.notice(3)
    assert (3 in local.quarantined()) is adopted


# Sending notices and probes


def test_notices_and_probes_slow_down_while_the_node_is_silent_and_speed_up_on_an_echo():
    local = Local().suffer(Cause.STALLED)
    began = local.now
    local.wait(1.0)
    assert local.times(Notice, began) == local.times(Probe, began) == [0.25, 0.5, 0.75, 1.0]
    local.wait(20.0)
    local.clear()
    local.wait(5.0)
    assert len(local.sent(Notice)) == 5
    local.echo(3)
    local.clear()
    local.wait(2.0)
    assert len(local.sent(Notice)) > 3


def test_a_notice_lists_only_the_members_that_stay():
    local = Local()
    local.join(3, failed=(3,))
    assert [notice.members for notice in local.sent(Notice)] == [OTHERS]


def test_the_notices_and_the_wait_for_a_late_member_keep_their_own_times():
    local = Local().suffer(Cause.STALLED)
    began = local.now
    local.wait(0.1)
    local.gather(1, 4)
    local.wait(0.45)
    assert local.status(5) is None
    local.wait(0.25)
    assert (local.status(5).cause, local.times(Notice, began)) == (Cause.UNRESPONSIVE, [0.25, 0.5, 0.75])


def test_a_release_is_announced_for_a_second():
    local = Local().suffer(Cause.STALLED)
    began = local.now
    local.ring.release(3, began)
    local.wait(5.0)
    assert local.times(Notice, began) == [0.0, 0.25, 0.5, 0.75]
    assert not any(notice.quarantined for notice in local.sent(Notice))


def test_a_new_quarantine_ends_the_announcement_of_a_release():
    local = Local().suffer(Cause.LOSSY)
    local.ring.release(3, local.now)
    local.install(ALL)
    local.measure({3: LOSSY})
    local.clear()
    local.wait(0.03)
    assert [notice.quarantined for notice in local.sent(Notice)] == [True]


@pytest.mark.parametrize(("seconds", "quarantined"), [(0.1, {}), (29.0, {}), (31.0, {3: Cause.LOSSY})])
def test_a_released_node_that_is_still_lossy_gets_time_to_join(seconds, quarantined):
    local = Local().suffer(Cause.LOSSY)
    local.ring.release(3, local.now)
    local.wait(seconds)
    local.measure({3: LOSSY})
    assert local.quarantined() == quarantined


def test_a_ring_with_corosync_gets_no_notices_or_probes():
    local = Local().suffer(Cause.UNREACHABLE)
    local.install(OTHERS, quarantine=False)
    local.wait(2.0)
    assert local.quarantined() == {3: Cause.UNREACHABLE}
    local.ring.release(3, local.now)
    local.wait(2.0)
    assert local.sent(Notice | Probe) == []


@pytest.mark.parametrize(("me", "notices"), [(2, 4), (4, 1)])
def test_members_other_than_the_lowest_two_send_one_notice_per_ring(me, notices):
    local = Local(me=me).suffer(Cause.STALLED)
    local.wait(0.25)
    local.install(OTHERS)
    local.clear()
    local.wait(1.0)
    assert len(local.sent(Notice)) == notices


def test_such_a_member_does_not_repeat_a_notice_that_it_has_adopted():
    local = Local(OTHERS, me=4)
    local.notice(3)
    local.wait(1.0)
    assert local.sent(Notice) == []


@pytest.mark.parametrize(("me", "target"), [(2, None), (4, 5)])
def test_every_member_urgently_notifies_a_lossy_node_until_its_timeouts_have_expired(me, target):
    local = Local(me=me)
    local.measure({me + 1: LOSSY})
    began = local.now
    local.install(tuple(node for node in ALL if node != me + 1))
    local.wait(0.03)
    local.clear()
    local.wait(0.08)
    assert (local.times(Notice, began), local.targets(Notice)) == ([0.05, 0.075, 0.1], [target] * 3)
    local.wait(5.0)
    local.clear()
    local.wait(2.0)
    assert local.targets(Notice) == ([] if target else [None] * 2)


# Probes


@pytest.mark.parametrize(("size", "echoed"), [(32, 32), (9000, 9000), (20_000, 9000)])
def test_a_probe_is_echoed_with_at_most_one_jumbo_frame(size, echoed):
    local = Local(OTHERS)
    local.receive(Probe(3, False, size), 3)
    assert (local.targets(Probe), local.sent(Probe)) == ([3], [Probe(2, True, echoed)])


@pytest.mark.parametrize(
    ("sender", "source", "listed"),
    [(0, 0, False), (2, 0, True), (3, 4, True), (9, 0, True)],
    ids=["zero", "own", "other", "unlisted"],
)
def test_a_probe_with_a_false_id_is_not_echoed(sender, source, listed):
    local = Local(OTHERS, listed=listed)
    local.receive(Probe(sender, False, 32), source)
    assert (local.sent(Probe), local.ring.statistics.dropped) == ([], {Reason.NODE_LIST: 1})


@pytest.mark.parametrize(("ring", "padding"), [((0, 0), b""), ((1, 4), bytes([4, 0]))], ids=["for ring 0.0", "padded"])
def test_a_hold_cancel_is_not_mistaken_for_a_probe(ring, padding):
    local = Local()
    local.ring.receive(encode_token_hold_cancel(TokenHoldCancel(0, 1, 0, *ring)) + padding, 0, local.now, 1)
    assert local.ring.statistics.token_hold_cancel_rx == 1


# Reports


@pytest.mark.parametrize(("source", "released"), [(3, True), (0, True), (4, False)])
def test_only_a_nodes_own_report_releases_it(source, released):
    local = Local().suffer(Cause.STALLED)
    local.report(3, 0.0, source)
    assert local.releases() == ([(3, Release.HEALTHY)] if released else [])


@pytest.mark.parametrize(
    ("latest", "healthy", "reason"), [(0.1, 0.0, Release.HEALTHY), (0.11, 0.0, None), (0.5, LONGEST_TIME, Release.OPERATOR)]
)
def test_a_lossy_node_needs_a_clean_link_unless_its_operator_has_released_it(latest, healthy, reason):
    local = Local().suffer(Cause.LOSSY)
    local.measure({3: CLEAN._replace(for_return=latest)})
    local.report(3, healthy)
    assert local.releases() == ([(3, reason)] if reason else [])


def test_a_lossy_node_needs_no_clean_link_once_loss_is_not_measured():
    local = Local().suffer(Cause.LOSSY)
    local.reload(stall_recovery=0)
    local.report(3, 0.0)
    assert local.releases() == [(3, Release.HEALTHY)]


@pytest.mark.parametrize(
    ("cause", "installed", "source", "forwarded"),
    [
        pytest.param(Cause.LOSSY, False, 3, True, id="awaited"),
        pytest.param(Cause.LOSSY, False, 4, False, id="already forwarded"),
        pytest.param(Cause.LOSSY, False, 0, False, id="perhaps already forwarded"),
        pytest.param(Cause.LOSSY, True, 3, False, id="no longer a member"),
        pytest.param(Cause.STALLED, False, 3, False, id="not lossy"),
    ],
)
def test_a_report_is_forwarded_once_while_the_next_ring_waits_for_it(cause, installed, source, forwarded):
    local = Local()
    local.join(1, failed=(3,))
    local.notice(3, cause=cause)
    if installed:
        local.install(OTHERS)
    local.report(3, source=source)
    assert local.sent(Report) == ([Report(3, 100.0, FAILING)] if forwarded else [])


def test_the_report_of_a_node_that_is_not_quarantined_changes_nothing():
    local = Local(OTHERS)
    local.report(3, 0.0)
    assert (local.status(3), local.outputs) == (None, [])


def test_a_forwarded_copy_of_this_nodes_own_report_is_no_error():
    local = Local((2,))
    local.report(2, source=4)
    assert local.ring.statistics.dropped == {}


@pytest.mark.parametrize(
    ("event", "commits"),
    [
        pytest.param(lambda local: local.report(3), True, id="its report"),
        pytest.param(lambda local: local.report(3, source=4), True, id="a member forwards it"),
        pytest.param(lambda local: local.report(3, source=6), False, id="a non-member forwards it"),
        pytest.param(lambda local: local.receive(Probe(3, False, 32), 4), False, id="a member forwards a probe"),
        pytest.param(lambda local: local.join(3, failed=(2,)), False, id="its join fails this node"),
        pytest.param(lambda local: local.leave(3), True, id="its leave"),
        pytest.param(lambda local: local.wait(1.9), False, id="before its consensus timeout"),
        pytest.param(lambda local: local.wait(2.0), True, id="its consensus timeout"),
    ],
)
def test_the_next_ring_waits_until_a_lossy_member_has_left(event, commits):
    local = Local((2, 3, 4, 5, 7), nodes=(2, 3, 4, 5, 6, 7))
    local.measure({3: LOSSY})
    local.agree(4, 5, 7)
    event(local)
    local.agree(4, 5, 7)
    assert local.gathering is not commits


def test_a_later_gather_does_not_wait_for_a_lossy_node_that_never_reported():
    local = Local().suffer(Cause.LOSSY)
    local.gather(early=True)
    assert local.accepts_ring(OTHERS)
