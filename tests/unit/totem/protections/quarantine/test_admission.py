"""What node 2 does about broken pairs and silent nodes: whose frames it drops, whom it fails, and what it logs."""

from __future__ import annotations

from dataclasses import replace

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.log.event import LogEvent
from corosyncd.totem.protections.quarantine.decisions import Release
from corosyncd.totem.srp.gather import _fail_excluded
from corosyncd.totem.srp.state import RingState, State
from corosyncd.totem.wire import Reason, memb_join, memb_leave
from tests.support.totem_cluster import addresses

CONFIG = derive({"token": 2000, "consensus": 4000, "hold": 250, "merge": 500, "join": 125}, 2)
ROUND = 6.75
"""Seconds in which a ring can break and form again: the sum of the token, consensus, hold and merge timeouts."""
NOW = 100.0
ALL = (1, 2, 3)


def join_of(sender, proc=ALL, failed=()):
    return memb_join(sender=sender, ring_seq=8, proc=proc, failed=failed)


def admits(state, join, now):
    return state.protections.admits_join(state.view(), join, now)


def admits_frame(state, node, now):
    return state.protections.admits_foreign(state.view(), node, now)


def install(state, members, now):
    state.membership.install(members)
    state.protections.installed(state.view(), state.membership.create_commit_token(), (), now)


def node_in(members=(1, 2), *, enabled=True):
    state = RingState(2, replace(CONFIG, quarantine=enabled), stored_sequence=7)
    install(state, members, 0.0)
    return state


def one_fails_three(state, now):
    """A gather in which node 1 times out on node 3 at ``now``, although node 2 hears both."""
    admits(state, join_of(1), now - 4)
    admits(state, join_of(3), now - 2)
    admits(state, join_of(1, failed=(3,)), now)
    install(state, (1, 2), now)


def excluding_three():
    """Node 2, which ignores node 3 for 30 s from ``NOW``."""
    state = node_in()
    one_fails_three(state, NOW - 5)
    one_fails_three(state, NOW)
    state.effects.drain()
    return state


def waits_in_vain(state, *, heard, times=(NOW - 5, NOW)):
    """Gathers in which node 2 times out on node 3."""
    for now in times:
        if heard:
            admits_frame(state, 3, now - 4)
        state.protections.consensus_expired(state.view(), [3], now)
        install(state, state.membership.members, now)


def events(state):
    logged = [event for event in state.effects.drain() if isinstance(event, LogEvent) and event.name != "node_quarantined"]
    return [{"event": event.name, **event.fields} for event in logged]


@pytest.mark.parametrize("interval", [5.0, 2 * ROUND])
def test_two_suspicions_within_two_rounds_exclude_a_node(interval):
    state = node_in()
    one_fails_three(state, NOW - interval)
    assert events(state) == []
    one_fails_three(state, NOW)
    assert events(state) == [{"event": "pair_unreachable", "node": 1, "peer": 3, "excluded": 3, "seconds": 30}]


def test_suspicions_more_than_two_rounds_apart_exclude_nobody():
    state = node_in()
    one_fails_three(state, NOW - 2 * ROUND - 0.01)
    one_fails_three(state, NOW)
    assert events(state) == []


def test_a_suspicion_delays_the_next_join_by_one_join_interval():
    state = node_in()
    one_fails_three(state, NOW)
    admits(state, join_of(1), NOW + 1)
    assert state.protections.no_join_before() == NOW + 0.125


def test_only_the_excluded_node_is_ignored_and_only_for_its_backoff():
    state = excluding_three()
    assert admits(state, join_of(1, (1, 2)), NOW + 29) is True
    assert admits_frame(state, 1, NOW + 29) is True
    assert admits(state, join_of(3), NOW + 29) is False
    assert admits_frame(state, 3, NOW + 29) is False
    assert state.statistics.dropped == {Reason.IGNORED_NODE: 2}
    state.protections._quarantine.expire(NOW + 30)
    assert admits(state, join_of(3), NOW + 30) is True


def test_an_excluded_node_is_readmitted_when_another_node_proposes_it():
    state = excluding_three()
    admits(state, join_of(4, (2, 3, 4)), NOW + 1)
    assert events(state) == [{"event": "node_readmitted", "node": 3, "reason": Release.PROPOSED, "requested_by": 4}]
    assert admits_frame(state, 3, NOW + 1)


@pytest.mark.parametrize(
    "join",
    [
        pytest.param(join_of(4, (2, 3, 4), (3,)), id="a join that fails it"),
        pytest.param(join_of(4, (3, 4)), id="a join without this node"),
        pytest.param(join_of(4, (2, 3, 4), (2,)), id="a join that fails this node"),
        pytest.param(memb_leave(sender=4, ring_seq=8, proc=(2, 3), failed=(4,)), id="a leave"),
    ],
)
def test_an_excluded_node_is_not_readmitted_by(join):
    state = excluding_three()
    admits(state, join, NOW + 1)
    assert not admits_frame(state, 3, NOW + 1)


def test_an_excluded_node_is_readmitted_when_the_other_end_has_been_away_for_a_round():
    state = excluding_three()
    install(state, (2,), NOW)
    assert not admits_frame(state, 3, NOW + ROUND - 0.01)
    assert admits_frame(state, 4, NOW + ROUND)
    assert events(state) == []  # Not before a frame of the excluded node itself arrives.
    assert admits_frame(state, 3, NOW + ROUND)
    assert events(state) == [{"event": "node_readmitted", "node": 3, "reason": Release.PEER_GONE, "requested_by": 0}]


@pytest.mark.parametrize("phase", [State.GATHER, State.COMMIT, State.RECOVERY])
def test_the_absence_of_the_other_end_readmits_nobody_while_a_ring_forms(phase):
    state = excluding_three()
    install(state, (2,), NOW)
    state.memb_state = phase
    assert not admits_frame(state, 3, NOW + 2 * ROUND)


def test_an_excluded_node_fails_as_soon_as_it_is_proposed():
    state = excluding_three()
    assert _fail_excluded(state) is False
    state.membership.add(3)
    assert _fail_excluded(state) is True
    assert list(state.membership.failed) == [3]


def test_an_unlisted_node_fails_immediately_only_if_it_has_the_address_of_another():
    state = node_in()
    state.protections._node_list.replace(addresses({1: 1, 2: 2}))
    state.membership.add(7)
    assert not _fail_excluded(state)
    state.protections._node_list.misnamed[2] = 7
    assert _fail_excluded(state)
    assert list(state.membership.failed) == [7]


REPORTS = {
    "never heard": (join_of(4, failed=(3,)), [3]),
    "heard": (join_of(4, failed=(5,)), []),
    "a member": (join_of(4, failed=(1,)), []),
    "reported in a leave": (memb_leave(sender=4, ring_seq=8, proc=ALL, failed=(3, 4)), []),
    "reported together with this node": (join_of(4, failed=(2, 3)), []),
    "reported by a failed node": (join_of(6, failed=(3,)), []),
}


@pytest.mark.parametrize("case", REPORTS)
def test_a_reported_failure_is_adopted_only_for_an_outsider_that_was_never_heard(case):
    join, adopted = REPORTS[case]
    state = node_in()
    state.membership.process_join(join_of(4, (3, 4, 5, 6)))
    state.membership.add_failed([6])
    admits_frame(state, 5, NOW)
    assert _fail_excluded(state, join) is bool(adopted)
    assert list(state.membership.failed) == [6, *adopted]


def test_a_node_that_only_others_hear_is_reported_but_not_excluded():
    state = node_in()
    waits_in_vain(state, heard=False)
    assert events(state) == [{"event": "pair_unreachable", "node": 2, "peer": 3, "excluded": 0, "seconds": 30}]
    assert admits_frame(state, 3, NOW + 1)


def test_unresponsive_node_is_ignored_until_it_answers():
    state = node_in()
    waits_in_vain(state, heard=True, times=(NOW, NOW + 500))
    assert events(state) == [{"event": "node_not_responding", "node": 3, "local_node": 2, "seconds": 30}]
    assert not admits(state, join_of(3, (1, 3)), NOW + 501)
    assert admits(state, join_of(3), NOW + 501)


@pytest.mark.parametrize("heard", [False, True])
def test_a_timeout_on_a_member_does_not_count_towards_an_exclusion(heard):
    state = node_in(ALL)
    admits_frame(state, 3 if heard else 4, NOW - 9)
    state.protections.consensus_expired(state.view(), [3], NOW - 5)
    install(state, (1, 2), NOW - 5)
    waits_in_vain(state, heard=heard, times=[NOW])
    assert events(state) == []


def test_without_quarantine_nobody_is_reported_ignored_or_failed():
    state = node_in(enabled=False)
    waits_in_vain(state, heard=True, times=(NOW - 20, NOW - 15))
    one_fails_three(state, NOW - 5)
    one_fails_three(state, NOW)
    assert events(state) == []
    assert admits(state, join_of(3), NOW) is True
    state.membership.add(3)
    assert _fail_excluded(state, join_of(4, failed=(3,))) is False
    assert list(state.membership.failed) == []
