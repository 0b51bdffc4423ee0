"""Which faults node 2 counts, when they quarantine a node, and what releases it."""

import pytest

from corosyncd.log.api import make_logger
from corosyncd.totem.protections.quarantine.decisions import Quarantine, Release
from corosyncd.totem.protections.quarantine.detectors.pairs import BrokenPairs
from corosyncd.totem.protections.quarantine.majority import Majority
from corosyncd.totem.protections.quarantine.wire import FAILING
from corosyncd.totem.protections.view import Cause
from corosyncd.totem.wire import MAXIMUM_NODES, exit_notice
from tests.support.totem_cluster import addresses
from tests.unit.totem.scripted_peers import ALL, OTHERS, Local


def dropped_twice(**settings):
    local = Local(**settings)
    for members in (OTHERS, ALL, OTHERS):
        local.install(members)
    return local


# Counting faults


@pytest.mark.parametrize("quarantine_hold", [0, 60_000])
def test_a_node_that_is_dropped_twice_is_quarantined_only_with_a_hold_down(quarantine_hold):
    assert dropped_twice(quarantine_hold=quarantine_hold).status(3)[1:5] == (bool(quarantine_hold), Cause.DEPARTED, 0, 2)


@pytest.mark.parametrize("how", ["restart", "exit notice", "stall"])
def test_a_departure_that_the_timeouts_did_not_cause_does_not_count_towards_a_hold_down(how):
    local = Local(quarantine_hold=60_000)
    if how == "restart":
        local.install(ALL, come_from={3: (3, local.sequence + 1)})
    elif how == "exit notice":
        local.receive(exit_notice(sender=3, ring_seq=local.sequence), 3)
        local.install(OTHERS)
    else:
        local.suffer(Cause.STALLED).report(3, 0.0)
    local.install(ALL)
    local.install(OTHERS)
    assert local.status(3)[1:5] == (False, Cause.DEPARTED, 0, 2)
    local.install(ALL)
    local.install(OTHERS)
    assert local.quarantined() == {3: Cause.DEPARTED}


@pytest.mark.parametrize("missed_by", ["this node", "the member"])
def test_a_member_has_not_departed_if_only_one_of_the_two_installed_the_last_ring(missed_by):
    local = Local()
    if missed_by == "this node":
        token = local.commit(ALL)
        ring = (token.ring_representative, token.ring_sequence)
        for _ in range(6):
            local.commit(ALL)
    else:
        ring = (1, local.sequence - 4)
    local.install(ALL, come_from={3: ring})
    assert local.logged("leave_not_received") == [{"nodes": [3]}]
    assert local.status(3) is None


def test_a_departure_from_a_ring_with_corosync_is_no_fault():
    local = Local()
    local.install(ALL, quarantine=False)
    local.install(OTHERS)
    assert local.status(3) is None


def test_a_departure_replaces_the_suspicion_that_a_node_is_unresponsive():
    local = Local()
    local.gather(1, 4, 5)
    local.wait(1.0)
    local.install(OTHERS)
    assert local.status(3)[1:5] == (False, Cause.DEPARTED, 0, 1)


def test_new_evidence_replaces_the_cause_of_the_same_fault():
    local = Local(OTHERS)
    local.miss_timeout(3, peer=1)
    local.notice(3)
    local.ring.release(3, local.now)
    local.miss_timeout(3, peer=1)
    assert local.status(3)[1:5] == (True, Cause.UNREACHABLE, 1, 1)


def test_a_second_broken_pair_is_no_new_fault_of_the_first_suspect():
    local = Local((1, 2, 3, 4)).suffer(Cause.UNREACHABLE)
    before = local.status(3).faults
    local.miss_timeout(5, peer=4)
    local.miss_timeout(5, peer=4)
    assert ([fields["node"] for fields in local.logged("node_quarantined")], local.status(3).faults) == ([5], before)


def test_a_new_fault_is_remembered_from_its_own_time():
    local = Local()
    local.install(OTHERS)
    local.install(ALL)
    local.wait(100.0)
    local.install(OTHERS)
    local.wait(599.0)
    assert local.status(3).faults == 2


def test_a_silent_node_that_has_returned_is_no_longer_shown_as_silent():
    local = Local().suffer(Cause.SILENT)
    local.join(3, ALL, age=4)
    assert local.releases() == [(3, Release.ANSWERED)]
    local.install(ALL)
    assert local.ring.broken_pairs(local.now) == []


@pytest.mark.parametrize(
    ("members", "quarantine_hold", "seconds"), [(ALL, 0, 110), (ALL, 200_000, 200), (OTHERS, 0, 600)], ids=str
)
def test_a_fault_is_forgotten(members, quarantine_hold, seconds):
    local = Local(quarantine_hold=quarantine_hold)
    local.install(OTHERS)
    local.install(members)
    local.wait(seconds)
    assert local.status(3).faults == 1
    local.wait(1.0)
    assert local.status(3) is None
    local.install(ALL)
    assert local.status(3) is None


def test_a_forgotten_fault_does_not_count_with_the_next():
    local = Local()
    local.install(OTHERS)
    local.install(ALL)
    local.wait(111.0)
    assert local.suffer(Cause.STALLED).status(3).faults == 1


# Majorities


def test_a_majority_must_also_have_more_than_half_of_the_known_votes():
    local = Local((1, 2, 3, 4), nodes=(1, 2, 3, 4, 5, 6))
    local.need(3)
    local.join(3, failed=(3,))
    assert local.quarantined() == {}


def test_the_votes_of_unlisted_nodes_do_not_count():
    local = Local((1, 2, 3, 4))
    local.ring.set_majority(dict.fromkeys(range(1, 8), 1), 3, local.now)
    local.join(3, failed=(3,))
    assert local.quarantined() == {3: Cause.STALLED}


def test_a_member_that_has_restarted_does_not_count_towards_the_majority_before_its_sync_round():
    local = Local((1, 2, 3, 4))
    local.install((1, 2, 3, 4), come_from={4: (4, local.sequence + 1)}, synchronized=False)
    local.join(3, failed=(3,))
    assert local.quarantined() == {}


@pytest.mark.parametrize(
    ("adopted", "cause", "released"),
    [(False, Cause.STALLED, True), (False, Cause.UNREACHABLE, False), (True, Cause.UNREACHABLE, True)],
)
def test_without_a_majority_only_a_node_that_could_not_join_anyway_stays_out(adopted, cause, released):
    local = Local(OTHERS) if adopted else Local().suffer(cause)
    local.notice(3, cause=cause)
    local.install((1, 2))
    assert local.releases() == ([(3, Release.NEEDED)] if released else [])


def test_own_evidence_confirms_an_adopted_quarantine():
    local = Local(OTHERS)
    local.miss_timeout(3, peer=1)
    local.merge_detect(3)
    local.agree(1, 3)
    local.wait(0.1)
    local.agree(3)
    local.join(4, ALL, (3,))
    local.notice(3, cause=Cause.UNREACHABLE, peer=1)
    local.join(1, ALL, (3,))
    local.install((1, 2))
    assert local.quarantined() == {3: Cause.UNREACHABLE}


def test_a_silent_node_that_answers_must_still_serve_its_hold_down():
    local = Local(OTHERS, quarantine_hold=60_000)
    local.notice(3, cause=Cause.SILENT, hold_down=60.0)
    local.join(3, ALL)
    assert local.quarantined() == {3: Cause.SILENT}


def test_a_hold_down_never_costs_a_vote():
    local = dropped_twice(quarantine_hold=60_000)
    local.notice(3, cause=Cause.UNREACHABLE, peer=1)
    assert local.quarantined() == {3: Cause.UNREACHABLE}
    local.install((1, 2))
    assert local.releases() == [(3, Release.NEEDED)]


@pytest.mark.parametrize(("cause", "cleared"), [(Cause.DEPARTED, True), (Cause.SILENT, False)])
def test_an_unreachable_node_explains_the_departures_of_its_peer(cause, cleared):
    local = Local((1, 2, 3, 4), quarantine_hold=60_000)
    local.install((1, 2, 4))
    if cause is Cause.SILENT:
        local.miss_timeout(3)
    local.install((1, 2, 3, 4))
    assert local.status(3).cause is cause
    local.miss_timeout(5, peer=3)
    local.miss_timeout(5, peer=3)
    assert (local.status(5)[1:4], local.status(3) is None) == ((True, Cause.UNREACHABLE, 3), cleared)


def test_the_peer_of_an_unreachable_node_is_released():
    local = Local((1, 2, 3, 4)).suffer(Cause.STALLED)
    local.miss_timeout(5, peer=3)
    local.miss_timeout(5, peer=3)
    assert (local.quarantined(), local.releases()) == ({5: Cause.UNREACHABLE}, [(3, Release.TRIAL)])


def test_a_ring_that_has_its_majority_only_with_a_quarantined_node_releases_it_and_keeps_the_health_check():
    local = Local().suffer(Cause.STALLED)
    local.install((1, 2, 3))
    local.notice(5)
    assert (local.releases(), local.quarantined()) == ([(3, Release.NEEDED)], {5: Cause.STALLED})


# Trials and reports


@pytest.mark.parametrize(("was_member", "supported", "trial"), [(True, True, 600), (False, True, 30), (True, False, 30)], ids=str)
def test_a_node_gets_an_early_trial_only_if_no_health_check_applies_to_it(was_member, supported, trial):
    local = Local(ALL if was_member else OTHERS).suffer(Cause.UNREACHABLE)
    local.install(OTHERS, quarantine=supported)
    local.wait(trial - 1)
    assert local.releases() == []
    local.wait(2.5)
    assert local.releases() == [(3, Release.TRIAL)]


@pytest.mark.extensive
def test_each_report_postpones_the_trial():
    local = Local(OTHERS)
    local.notice(3)
    for _ in range(3):
        local.report(3)
        local.wait(250.0)
    assert local.quarantined() == {3: Cause.STALLED}


@pytest.mark.parametrize(("age", "healthy", "left"), [(2.9, 10.0, 50.0), (3.0, FAILING, 60.0)])
def test_the_status_shows_only_a_recent_report(age, healthy, left):
    local = dropped_twice(quarantine_hold=60_000)
    local.report(3, 10.0)
    local.wait(age)
    assert local.status(3)[5:] == (60.0, healthy, left)


@pytest.mark.parametrize(
    ("cause", "was_member", "reports", "released"),
    [
        (Cause.STALLED, True, False, True),
        (Cause.STALLED, True, True, False),
        (Cause.STALLED, False, False, False),
        (Cause.UNREACHABLE, True, False, False),
    ],
)
def test_a_node_that_asks_to_join_without_reporting_has_been_downgraded(cause, was_member, reports, released):
    local = Local().suffer(cause) if was_member else Local(OTHERS)
    local.notice(3)
    for _ in range(12):
        assert local.releases() == []
        local.join(3, ALL)
        if reports:
            local.report(3)
        local.wait(1.0)
    assert local.releases() == ([(3, Release.UNSUPPORTED)] if released else [])


def test_a_downgraded_node_that_is_unreachable_gets_early_trials():
    local = Local().suffer(Cause.UNREACHABLE)
    local.join(3, ALL)
    local.wait(11.0)
    local.join(3, ALL)
    local.wait(21.0)
    assert local.releases() == [(3, Release.TRIAL)]


# Settings


def test_a_reload_shortens_a_hold_down():
    local = dropped_twice(quarantine_hold=60_000)
    local.reload(quarantine_hold=10_000)
    local.report(3, 10.0)
    assert local.releases() == [(3, Release.HEALTHY)]


def test_a_reload_sets_the_hold_down():
    local = Local()
    local.reload(quarantine_hold=10_000)
    for members in (OTHERS, ALL, OTHERS):
        local.install(members)
    assert local.status(3).hold == 10.0


def test_turning_the_quarantine_off_releases_and_forgets_every_node():
    local = Local().suffer(Cause.UNREACHABLE)
    local.reload(quarantine=0)
    local.wait(1.5)
    local.notice(3)
    assert local.releases() == [(3, Release.OPERATOR)]
    assert (local.ring.quarantined(local.now), local.ring.broken_pairs(local.now)) == ([], [])


def test_a_node_that_is_removed_from_the_node_list_is_forgotten():
    local = Local().suffer(Cause.STALLED)
    local.ring.set_nodes(addresses({node: node for node in OTHERS}), local.now)
    assert local.status(3) is None


def test_a_node_that_is_listed_again_may_run_another_version():
    local = Local()
    local.install(OTHERS)
    for listed in (OTHERS, ALL):
        local.ring.set_nodes(addresses({node: node for node in listed}), local.now)
    local.notice(3)
    assert local.status(3).left == 30.0


def test_an_empty_node_list_forgets_nobody():
    local = Local().suffer(Cause.STALLED)
    local.ring.set_nodes({}, local.now)
    assert local.quarantined() == {3: Cause.STALLED}


def test_the_quarantine_can_be_turned_off_while_a_ring_is_being_committed():
    local = Local()
    token = local.commit(OTHERS)
    local.reload(quarantine=0)
    local.install(OTHERS, token=token)
    local.notice(3)
    assert local.status(3) is None


def test_a_node_that_turns_the_quarantine_off_in_a_gather_adopts_no_notice():
    local = Local(OTHERS)
    local.gather(1)
    local.reload(quarantine=0)
    local.notice(3)
    assert local.status(3) is None


# Limits


def quorate_quarantine():
    quarantine = Quarantine(0.0, make_logger(lambda event: None))
    quarantine.majority, quarantine.enforcing = Majority({2: 1}, 1, 1, True), True
    return quarantine


def test_the_oldest_record_makes_room_for_a_new_one():
    quarantine, nodes = quorate_quarantine(), range(3, MAXIMUM_NODES + 4)
    quarantine.installed((2,), dict.fromkeys(nodes, False), True, 0.0)
    assert list(quarantine.records) == list(nodes[1:])


def test_the_last_ring_is_remembered_for_the_most_recent_members_only():
    quarantine = quorate_quarantine()
    pairs, many = BrokenPairs(2, quarantine), (2, *range(4, MAXIMUM_NODES + 3))
    for members in ((2, 3), many, (2,)):
        pairs.installed(members, 0.0)
        quarantine.installed(members, {}, True, 0.0)
    assert set(pairs._last_ring) == set(many)
