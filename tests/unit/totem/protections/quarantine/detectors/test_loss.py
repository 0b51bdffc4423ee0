"""Whose loss node 2 measures, whom it carries, and when it quarantines its successor."""

import pytest

from corosyncd.ping_loss import Loss, Watch
from corosyncd.totem.protections.quarantine.decisions import Release
from corosyncd.totem.protections.view import Cause
from tests.unit.totem.scripted_peers import ALL, CLEAN, LOSSY, OTHERS, Local

SOME = Loss(current=0.2, overall=0.2)
SEVEN = (1, 2, 3, 4, 5, 6, 7)


def watching(local, losses):
    local.measure(losses)
    return local.measure(losses)


# The verdict


def test_a_lossy_successor_is_quarantined_and_failed():
    local = Local()
    watching(local, {3: LOSSY})
    assert (local.quarantined(), local.failed, local.logged("node_lossy")) == ({3: Cause.LOSSY}, {3}, [{"node": 3}])


@pytest.mark.parametrize(
    "losses",
    [
        pytest.param({3: LOSSY._replace(lossy=False)}, id="not for long"),
        pytest.param({4: LOSSY}, id="another member judges it"),
        pytest.param({3: LOSSY._replace(current=0.29)}, id="only in the past"),
        pytest.param({3: LOSSY._replace(overall=0.29)}, id="only just now"),
        pytest.param(dict.fromkeys((1, 3, 4, 5), LOSSY), id="all links lose as much"),
        pytest.param(
            {3: LOSSY, **dict.fromkeys((1, 4, 5), Loss(late=True))}, id="its own carrier has delayed the others' replies"
        ),
        pytest.param({3: LOSSY, 4: LOSSY}, id="a second member stands out"),
    ],
)
def test_loss_quarantines_nobody(losses):
    local = Local()
    local.measure(losses)
    assert (local.quarantined(), local.gathering) == ({}, False)


def test_a_second_member_with_moderate_loss_does_not_prevent_the_verdict():
    local = Local(SEVEN, SEVEN)
    local.measure(dict.fromkeys((1, 5, 6, 7), SOME) | {3: LOSSY._replace(current=0.9, overall=0.9), 4: Loss(0.4, 0.4)})
    assert local.quarantined() == {3: Cause.LOSSY}


def test_a_lossy_member_is_not_failed_if_the_established_members_need_its_vote():
    local = Local((1, 2, 3))
    local.install(ALL, synchronized=False)
    local.measure({3: LOSSY})
    assert (local.gathering, local.logged("node_lossy")) == (False, [])


@pytest.mark.parametrize(
    "settings", [{"quarantine": 0}, {"stall_recovery": 0}, {"loss_adaptation": 0}, {"token_retransmit": 200}], ids=str
)
def test_a_reload_turns_the_measurement_off_without_a_new_ring(settings):
    local = Local()
    local.reload(**settings)
    assert (watching(local, {3: LOSSY}), local.gathering) == (Watch(), False)


@pytest.mark.parametrize(("seconds", "judged"), [(2.9, False), (3.0, True)])
def test_a_node_that_has_just_regained_a_majority_judges_nobody_until_the_timeouts_have_passed(seconds, judged):
    local = Local()
    local.install((2,))
    local.measure({3: LOSSY})
    local.install(ALL)
    local.wait(seconds)
    local.measure({3: LOSSY})
    assert (3 in local.quarantined()) is judged


def test_a_lossy_member_that_is_silent_in_a_gather_is_left_to_the_consensus_timeout():
    local = Local()
    local.gather(1, 4, 5)
    local.measure({3: LOSSY})
    assert (local.quarantined(), local.failed) == ({}, set())


# Nodes outside the ring


@pytest.mark.parametrize("known", ["departed", "forgotten", "recovered"])
def test_an_absent_lossy_node_is_quarantined_without_a_gather_and_its_fault_counts_once(known):
    local = Local()
    if known == "recovered":
        local.suffer(Cause.STALLED).report(3, 0.0)
    else:
        local.install(OTHERS)
        local.wait(601.0 if known == "forgotten" else 0.0)
        local.install(OTHERS)
    local.measure({3: LOSSY})
    assert (local.status(3)[1:5], local.gathering) == ((True, Cause.LOSSY, 0, 2 if known == "recovered" else 1), False)


def test_a_lossy_node_that_is_merging_is_quarantined_and_not_waited_for():
    local = Local()
    local.install(OTHERS)
    local.join(3, ALL)
    local.measure({3: LOSSY})
    assert (local.quarantined(), local.failed) == ({3: Cause.LOSSY}, {3})
    assert local.accepts_ring(OTHERS)


def test_a_quarantined_node_whose_version_is_unknown_is_not_judged():
    local = Local(OTHERS)
    local.notice(3)
    local.measure({3: LOSSY})
    assert local.quarantined() == {3: Cause.STALLED}


@pytest.mark.extensive
def test_lasting_loss_overrides_a_nodes_report_and_postpones_its_trial():
    local = Local(quarantine_hold=60_000)
    local.install(OTHERS)
    local.notice(3, hold_down=60.0)
    local.report(3, 10.0)
    local.measure({3: LOSSY})
    assert local.status(3).healthy < 0
    local.wait(500.0)
    local.measure({3: LOSSY})
    local.wait(500.0)
    assert local.releases() == []


@pytest.mark.parametrize(
    ("cause", "loss", "released"), [(Cause.LOSSY, SOME, False), (Cause.LOSSY, CLEAN, True), (Cause.STALLED, SOME, True)]
)
def test_missing_reports_of_a_lossy_node_show_an_older_version_only_on_a_clean_link(cause, loss, released):
    local = Local().suffer(cause)
    for _ in range(12):
        local.measure({3: loss})
        local.join(3, ALL)
        local.wait(1.0)
    assert local.releases() == ([(3, Release.UNSUPPORTED)] if released else [])


# Measuring and carrying


def test_a_healthy_ring_watches_nobody():
    assert watching(Local(), {}) == Watch()


@pytest.mark.parametrize(("share", "judged"), [(0.1, []), (0.11, [3])])
def test_the_successor_gets_extra_pings_if_it_loses_more_than_the_members(share, judged):
    assert watching(Local(), {3: Loss(share, share)}) == Watch(judged, [], (1, 4, 5), {3})


@pytest.mark.parametrize(("cause", "pinged"), [(Cause.LOSSY, [3]), (Cause.STALLED, [])])
def test_a_node_that_is_quarantined_for_loss_gets_extra_pings_even_if_it_loses_none(cause, pinged):
    assert watching(Local().suffer(cause), {}).quarantined == pinged


@pytest.mark.parametrize(("needed", "losses"), [(5, {4: SOME}), (3, {3: LOSSY, 4: LOSSY})], ids=["vote needed", "several"])
def test_nobody_is_carried(needed, losses):
    local = Local()
    local.need(needed)
    assert not watching(local, losses).carried


def test_a_ring_without_a_majority_watches_nobody():
    local = Local()
    local.need(0)
    assert watching(local, {3: SOME}) == Watch()


@pytest.mark.parametrize(("seconds", "carried"), [(5.9, {4}), (6.0, set())])
def test_nobody_is_carried_once_no_ring_has_worked_for_twice_the_timeouts(seconds, carried):
    local = Local()
    local.measure({4: SOME})
    local.install(ALL, synchronized=False)
    local.wait(seconds)
    assert watching(local, {4: SOME}).carried == carried


@pytest.mark.parametrize(("seconds", "carried"), [(2.9, {3}), (3.0, set())])
def test_a_dropped_lossy_node_is_carried_while_it_may_still_have_quorum(seconds, carried):
    local = Local().suffer(Cause.LOSSY)
    local.wait(seconds)
    assert local.measure({}).carried == carried


# This node's own port


@pytest.mark.parametrize(
    ("losses", "warned"),
    [
        pytest.param({1: LOSSY, 3: LOSSY, 4: Loss(0.3, 0.3)}, True, id="several lossy links"),
        pytest.param({1: LOSSY, 3: Loss(0.5, 0.5)}, False, id="one lossy link"),
        pytest.param({1: LOSSY, 3: LOSSY, 4: SOME}, False, id="one fair link"),
        pytest.param(dict.fromkeys((1, 3), LOSSY._replace(overall=1.0)), False, id="cut off"),
    ],
)
def test_a_node_warns_once_of_its_own_port(losses, warned):
    local = Local((2,), nodes=(2, *losses))
    local.measure(losses)
    local.wait(100.0)
    local.measure(losses)
    assert (len(local.logged("local_node_lossy")), local.status(2) is not None) == (warned, warned)


@pytest.mark.parametrize(("loss", "lossy"), [(SOME, True), (CLEAN, False)])
def test_the_own_port_counts_as_lossy_until_a_link_is_clean(loss, lossy):
    local = Local((2,), nodes=(1, 2, 3))
    local.measure({1: LOSSY, 3: LOSSY})
    local.measure({1: LOSSY, 3: loss})
    assert (local.status(2) is not None) is lossy


def test_a_node_that_has_failed_all_members_including_itself_watches_every_lossy_one():
    local = Local()
    assert watching(local, {4: SOME, 5: SOME}).judged == []
    view = local.ring._state.view()._replace(failed=frozenset(ALL))
    assert local.ring._state.protections.watch(view, False, local.now).judged == [4, 5]
