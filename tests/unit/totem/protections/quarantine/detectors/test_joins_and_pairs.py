"""Non-transitive connectivity: what counts as a suspicion by timeout, which node is excluded, and for how long."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.log.api import make_logger
from corosyncd.totem.protections.quarantine.admission import Admission
from corosyncd.totem.protections.quarantine.decisions import FIRST_TRIAL, MEMORY, Quarantine, Release
from corosyncd.totem.protections.quarantine.detectors.joins import JoinLog
from corosyncd.totem.protections.quarantine.detectors.pairs import MAXIMUM_RECORDS, RETURNS, BrokenPairs, PairRecord
from corosyncd.totem.protections.quarantine.majority import Majority
from corosyncd.totem.protections.view import Cause, NodePair, PairStatus, View
from corosyncd.totem.wire import MAXIMUM_NODES, FrameType, encode_memb_join, memb_join, memb_leave
from tests.support.totem_cluster import Cluster

PARAMETERS = derive({}, 3)
ROW = 10.0
ALL = (1, 2, 3)

Step = tuple[float, int, tuple[int, ...], tuple[int, ...]]
"""Seconds, sender, proc list, failed list of a join that node 2 hears."""


def told(steps: list[Step], ring_seq: Callable[[int], int] = lambda step: 8) -> list[int]:
    """What the last of these joins tells node 2."""
    suspicions = JoinLog(2)
    suspected: list[int] = []
    for number, (time, sender, proc, failed) in enumerate(steps):
        join = memb_join(sender=sender, ring_seq=ring_seq(number), proc=proc, failed=failed)
        suspected = suspicions.observe(join, PARAMETERS, time)
    return suspected


WAIT = PARAMETERS.consensus
BOTH_AGREE: list[Step] = [(0.0, 1, ALL, ()), (0.0, 3, ALL, ()), (0.05, 1, ALL, ()), (0.5, 3, ALL, ())]

CASES: dict[str, tuple[list[Step], list[int]]] = {
    "1 waited for 3, whom this node heard twice": ([*BOTH_AGREE, (WAIT, 1, ALL, (3,))], [3]),
    "3 waited for 1": ([*BOTH_AGREE, (0.5, 1, ALL, ()), (WAIT, 3, ALL, (1,))], [1]),
    "3 was heard once only: the network may have lost it": ([*BOTH_AGREE[:3], (WAIT, 1, ALL, (3,))], []),
    "3 was heard once, as one of all: it waits for the commit token, and 1 has neither": (
        [(0.0, 1, ALL, ()), (WAIT / 2, 3, ALL, ()), (WAIT, 1, ALL, (3,))],
        [3],
    ),
    "3 was heard once, and 4 did not agree: 3 would have repeated it": (
        [(0.0, 1, (1, 2, 3, 4), ()), (WAIT / 2, 3, (1, 2, 3, 4), ()), (WAIT, 1, (1, 2, 3, 4), (3,))],
        [],
    ),
    "3 was heard once, as one of all, before 1 began to wait anew": (
        [(0.0, 1, (1, 2), ()), (WAIT / 4, 3, ALL, ()), (WAIT / 2, 1, ALL, ()), (WAIT, 1, ALL, (3,))],
        [],
    ),
    "1 proposes another node and fails nobody": ([*BOTH_AGREE, (WAIT, 1, (1, 2, 3, 4), ())], []),
    "3 is dead: nobody hears it": ([(0.0, 1, ALL, ()), (WAIT, 1, ALL, (3,))], []),
    "3 fell silent long before the wait began": ([*BOTH_AGREE, (2 * WAIT, 1, ALL, (3,))], []),
    "3 had other sets": (
        [(0.0, 1, ALL, ()), (0.0, 3, (2, 3), ()), (0.5, 3, (2, 3), ()), (WAIT, 1, ALL, (3,))],
        [],
    ),
    "1 told nothing before: it comes out of an operational ring": ([*BOTH_AGREE[1::2], (0.6, 1, ALL, (3,))], []),
    "1 suspects this node as well: it hears nobody": ([*BOTH_AGREE, (WAIT, 1, ALL, (2, 3))], []),
    "1 answers the suspicion of 3": ([*BOTH_AGREE, (WAIT, 3, ALL, (1,)), (WAIT, 1, ALL, (3,))], []),
    "4 believes 1, a join interval later": (
        [
            *((time, sender, (1, 2, 3, 4), ()) for time in (0.0, 0.5) for sender in (1, 3, 4)),
            (WAIT, 1, (1, 2, 3, 4), (3,)),
            (WAIT + PARAMETERS.join, 4, (1, 2, 3, 4), (3,)),
        ],
        [],
    ),
    "4 waited for 3 as 1 did": (
        [
            *((time, sender, (1, 2, 3, 4), ()) for time in (0.0, 0.5) for sender in (1, 3, 4)),
            (WAIT, 1, (1, 2, 3, 4), (3,)),
            (WAIT + 0.001, 4, (1, 2, 3, 4), (3,)),
        ],
        [3],
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_suspicions_by_timeout_are_distinguished_from_other_suspicions(case: str) -> None:
    steps, suspected = CASES[case]
    assert told(steps) == suspected


@pytest.mark.parametrize(("intervals", "suspected"), [(0.45, []), (0.55, [3])])
def test_two_joins_count_as_a_repetition_if_they_are_half_a_join_interval_apart(intervals, suspected):
    four, first = (1, 2, 3, 4), WAIT / 2
    repeated = [(first, 3, four, ()), (first + intervals * PARAMETERS.join, 3, four, ())]
    assert told([(0.0, 1, four, ()), *repeated, (WAIT, 1, four, (3,))]) == suspected


@pytest.mark.parametrize(("intervals", "suspected"), [(0.45, [3]), (0.55, [])])
def test_a_second_reporter_is_independent_within_half_a_join_interval_of_the_first(intervals, suspected):
    four = (1, 2, 3, 4)
    agreement = [(time, sender, four, ()) for time in (0.0, 0.5) for sender in (1, 3, 4)]
    assert told([*agreement, (WAIT, 1, four, (3,)), (WAIT + intervals * PARAMETERS.join, 4, four, (3,))]) == suspected


def test_a_node_that_gets_a_new_suspicion_sends_no_join_for_one_join_interval() -> None:
    """A second change of sets within a millisecond must not make it speak at once: others would take it for one more reporter."""
    cluster = Cluster(3)
    node, join = cluster[2], cluster.parameters.join
    cluster.start([2])
    cluster.run(0.01)

    def hears(sender: int, proc: tuple[int, ...], failed: tuple[int, ...] = ()) -> None:
        node.inbox.append((sender, encode_memb_join(memb_join(sender=sender, ring_seq=8, proc=proc, failed=failed))))
        cluster.run(0.001)

    def joins_sent() -> list[float]:
        return [when for when, _, frame in node.sent if frame[3] == FrameType.MEMB_JOIN]

    for _ in range(3):
        hears(1, ALL)
        hears(3, ALL)
        cluster.run(join)
    before, suspected_at = joins_sent(), cluster.now
    hears(1, ALL, (3,))
    hears(4, (4,))
    cluster.run(join)
    assert [round(when - suspected_at, 6) for when in joins_sent()[len(before) :]] == [join]


def test_a_leave_is_no_suspicion() -> None:
    suspicions = JoinLog(2)
    for time, sender, proc, failed in BOTH_AGREE:
        suspicions.observe(memb_join(sender=sender, ring_seq=8, proc=proc, failed=failed), PARAMETERS, time)
    assert suspicions.observe(memb_leave(sender=1, ring_seq=8, proc=(2,), failed=(3, 1)), PARAMETERS, WAIT) == []


def test_a_ring_that_failed_to_form_begins_the_reporters_wait_anew() -> None:
    steps = [*BOTH_AGREE, (1.0, 1, ALL, ()), (WAIT, 1, ALL, (3,))]
    assert told(steps) == [3]
    assert told(steps, lambda step: 12 if step >= len(BOTH_AGREE) else 8) == []


def test_joins_from_before_the_last_configuration_are_forgotten() -> None:
    suspicions = JoinLog(2)
    for time, sender, proc, failed in BOTH_AGREE:
        suspicions.observe(memb_join(sender=sender, ring_seq=8, proc=proc, failed=failed), PARAMETERS, time)
    suspicions.forget()
    assert suspicions.observe(memb_join(sender=1, ring_seq=8, proc=ALL, failed=(3,)), PARAMETERS, WAIT) == []
    assert suspicions.never_heard([1, 3]) == [3]


def test_a_node_whose_joins_do_not_name_this_one_has_not_answered() -> None:
    suspicions = JoinLog(2)
    suspicions.heard(4)
    suspicions.observe(memb_join(sender=1, ring_seq=8, proc=(1, 2)), PARAMETERS, 0.0)
    suspicions.observe(memb_join(sender=3, ring_seq=8, proc=(1, 3)), PARAMETERS, 0.0)
    assert suspicions.unanswered([1, 3, 4, 5]) == [3, 4]


def test_joins_in_the_names_of_endless_nodes_are_forgotten() -> None:
    suspicions = JoinLog(2)
    for node in range(10, 10 + 2 * MAXIMUM_NODES):
        suspicions.observe(memb_join(sender=node, ring_seq=8, proc=ALL), PARAMETERS, 0.0)
    assert suspicions.never_heard([10, 9 + MAXIMUM_NODES, 10 + MAXIMUM_NODES]) == [10 + MAXIMUM_NODES]


def test_an_answer_holds_only_for_its_own_gather():
    suspicions = JoinLog(2)
    suspicions.observe(memb_join(sender=1, ring_seq=8, proc=(1, 2)), PARAMETERS, 0.0)
    suspicions.forget()
    suspicions.heard(1)
    assert suspicions.unanswered([1]) == [1]


def test_no_more_nodes_count_as_heard_than_a_ring_can_have():
    suspicions, nodes = JoinLog(2), range(10, 11 + MAXIMUM_NODES)
    for node in nodes:
        suspicions.heard(node)
    assert suspicions.never_heard(nodes) == [10 + MAXIMUM_NODES]


@pytest.mark.parametrize(("senders", "suspected"), [(MAXIMUM_NODES, [3]), (MAXIMUM_NODES + 1, [])])
def test_joins_are_tracked_for_as_many_senders_as_a_ring_can_have(senders, suspected):
    others = [(0.0, node, (node,), ()) for node in range(10, 10 + senders - 2)]
    assert told([*others, *BOTH_AGREE, (WAIT, 1, ALL, (3,))]) == suspected


class Node:
    """A node's broken pairs together with its quarantine, in a ring without hold-downs."""

    def __init__(self, node):
        self.node, self.events = node, []
        self.quarantine = Quarantine(0.0, make_logger(lambda event: None))
        self.broken = BrokenPairs(node, self.quarantine)
        self.statuses = self.broken.statuses
        self.admission = Admission(self.quarantine, JoinLog(node), self.broken, None, make_logger(self.events.append))

    def view(self, window=ROW):
        config = replace(PARAMETERS, token=window / 2, consensus=0.0, hold=0.0, merge=0.0)
        return View(self.node, config, False, True, 8, 8, (), (), frozenset())

    def ignored(self, now):
        self.quarantine.expire(now)
        return set(self.quarantine.stays())

    def suspected(self, reporter, nodes, window, now):
        """Return the pairs that are logged as broken."""
        self.quarantine.expire(now)
        self.events.clear()
        self.admission.timed_out(self.view(window), reporter, nodes, now)
        broken = [NodePair(event.fields["node"], event.fields["peer"]) for event in self.events]
        return {ends: self.broken.pairs[ends] for ends in broken}

    def unanswered(self, node, now):
        """The back-off for which the node is held now, if it is."""
        return self.quarantine.records[node].backoff if self.quarantine.suspect(self.view(), Cause.SILENT, [node], now) else None

    def installed(self, members, now):
        self.broken.installed(members, now)
        self.quarantine.installed(members, {}, False, now)

    def named(self, nodes, now):
        return self._released(lambda: self.quarantine.proposed(nodes, 4, now), now)

    def release(self, patience, now):
        self.quarantine.expire(now)
        for node in (nodes := self.broken.abandoned(patience, now)):
            self.quarantine.release(node, Release.PEER_GONE, now)
        return nodes

    def _released(self, action, now):
        before = self.ignored(now)
        action()
        return sorted(before - self.ignored(now))


def broken(*suspicions: tuple[int, tuple[int, ...]], node: int = 2, rounds: int = 2) -> Node:
    """What a node knows after rounds with these suspicions, one a second, from second 1 on; each ends with its ring alone."""
    pairs = Node(node)
    for number in range(rounds):
        for reporter, nodes in suspicions:
            pairs.suspected(reporter, nodes, ROW, number + 1.0)
        pairs.installed((node,), number + 1.0)
    return pairs


EXCLUDED_NODES: dict[str, tuple[list[tuple[int, tuple[int, ...]]], set[int]]] = {
    "one pair: the higher id": ([(1, (3,))], {3}),
    "one pair, suspected from above": ([(3, (1,))], {3}),
    "one pair, from both sides": ([(1, (3,)), (3, (1,))], {3}),
    "pairs that share the lower node": ([(1, (3, 4))], {1}),
    "pairs that share a node, told by the others first": ([(3, (1,)), (4, (1,)), (1, (3, 4))], {1}),
    "two pairs that share nothing": ([(1, (3,)), (4, (5,))], {3, 5}),
}


@pytest.mark.parametrize("case", EXCLUDED_NODES)
def test_the_excluded_node_is_the_end_with_more_broken_pairs_then_the_higher_id(case: str) -> None:
    suspicions, excluded_nodes = EXCLUDED_NODES[case]
    assert broken(*suspicions).ignored(3.0) == excluded_nodes


def test_a_new_broken_pair_makes_the_ring_choose_anew_for_older_pairs() -> None:
    pairs = broken((1, (3,)))
    assert pairs.ignored(3.0) == {3}
    for second in (3.0, 4.0):
        pairs.suspected(1, [4], ROW, second)
        pairs.installed((2,), second)
    assert pairs.ignored(5.0) == {1}
    assert {standing.excluded for standing in pairs.statuses(5.0)} == {1}


def test_one_suspicion_ignores_nobody() -> None:
    assert broken((1, (3,)), rounds=1).ignored(2.0) == set()


def test_two_suspicions_in_one_gather_are_one() -> None:
    pairs = Node(2)
    assert pairs.suspected(1, [3], ROW, 1.0) == pairs.suspected(3, [1], ROW, 1.5) == {}


def test_suspicions_far_apart_are_not_in_a_row() -> None:
    pairs = broken((1, (3,)), rounds=1)
    assert not pairs.suspected(1, [3], ROW, 2.0 + ROW)
    pairs.installed((1, 2), 2.0 + ROW)
    assert [found.suspect for found in pairs.suspected(1, [3], ROW, 3.0 + ROW).values()] == [3]


def test_a_late_suspicion_restarts_the_count():
    record = PairRecord()
    assert [record.see(gather, ROW, now) for gather, now in enumerate([0.0, ROW + 1, ROW + 2])] == [False, False, True]


def test_an_old_single_suspicion_does_not_affect_which_end_is_excluded():
    pairs = broken((1, (4,)), rounds=1)
    for now in (ROW + 2, ROW + 3):
        pairs.suspected(1, [3], ROW, now)
        pairs.installed((2,), now)
    assert pairs.ignored(ROW + 3) == {3}


@pytest.mark.parametrize(("later", "ignored"), [(600.0, {3}), (600.5, set())])
def test_a_broken_pair_is_remembered_for_ten_minutes_after_its_backoff(later, ignored):
    pairs, now = broken((1, (3,))), 32.0 + later
    pairs.ignored(32.0)
    pairs.suspected(1, [3], ROW, now)
    assert pairs.ignored(now) == ignored


def test_a_configuration_of_both_ends_forgets_the_pair() -> None:
    pairs = broken((1, (3,)), rounds=1)
    pairs.installed((1, 2, 3), 1.5)
    assert not pairs.suspected(1, [3], ROW, 2.0)


def test_one_failed_trial_doubles_the_backoff_up_to_its_limit() -> None:
    pairs, now, lengths = broken((1, (3,)), rounds=1), 2.0, []
    for _ in range(7):
        pairs.suspected(1, [3], ROW, now)
        lengths.append(backoff := pairs.quarantine.records[3].backoff)
        pairs.installed((1, 2), now)
        assert 3 in pairs.ignored(now + backoff - 0.001)
        assert 3 not in pairs.ignored(now + backoff)
        now += backoff + 1.0
    assert lengths == [FIRST_TRIAL, 60.0, 120.0, 240.0, 480.0, MEMORY, MEMORY]


def test_proposed_node_is_readmitted_immediately() -> None:
    pairs = broken((1, (3,)), rounds=1)
    pairs.suspected(1, [3], ROW, 2.0)
    assert pairs.named({1, 3}, 2.1) == []
    pairs.installed((1, 2), 2.2)
    assert pairs.named({1, 3}, 2.3) == [3]
    assert 3 not in pairs.ignored(2.3)


def excluded_nodes_after(pairs: Node, now: float, *asked: bool) -> list[int]:
    """Who is left out after each failed trial of 1 and 3: somebody asks at once, or the back-off has run."""
    excluded_nodes = []
    for soon in asked:
        pairs.installed((2, 4), now)
        now += 0.1 if soon else MEMORY
        pairs.named(pairs.ignored(now), now)
        (found,) = pairs.suspected(1, [3], ROW, now).values()
        excluded_nodes.append(found.suspect)
    return excluded_nodes


def test_when_an_excluded_node_keeps_coming_back_the_other_end_is_excluded_instead() -> None:
    assert excluded_nodes_after(broken((1, (3,))), 2.0, *[True] * RETURNS) == [3] * (RETURNS - 1) + [1]
    assert (
        excluded_nodes_after(broken((1, (3,))), 2.0, *[True] * RETURNS, False, False, True, True) == [3] * (RETURNS - 1) + [1] * 5
    )


def test_a_new_node_brings_an_excluded_node_back_and_no_other_is_excluded_for_it() -> None:
    asked = [True] * (RETURNS - 1)
    assert set(excluded_nodes_after(broken((1, (3,))), 2.0, *asked, False, *asked, False)) == {3}


def test_nodes_that_left_out_different_ends_agree_in_the_end() -> None:
    """Each asks for whom the other leaves out."""
    mine, other = broken((1, (3,))), broken((1, (3,)))
    mine_excluded_nodes = excluded_nodes_after(mine, 2.0, *[True] * RETURNS)
    both = list(
        zip(excluded_nodes_after(mine, 3.0, *[True] * RETURNS), excluded_nodes_after(other, 3.0, *[True] * RETURNS), strict=True)
    )
    assert mine_excluded_nodes[-1] == 1
    assert both == [(1, 3)] * (RETURNS - 1) + [(1, 1)]


def test_the_choice_of_the_excluded_node_changes_again_after_twice_as_many_returns() -> None:
    excluded_nodes = excluded_nodes_after(broken((1, (3,))), 2.0, *[True] * (RETURNS + 2 * RETURNS))
    assert excluded_nodes == [3] * (RETURNS - 1) + [1] * (2 * RETURNS) + [3]


def test_an_exclusion_ends_when_the_other_end_of_the_pair_stays_away() -> None:
    pairs = broken((1, (3,)))
    pairs.installed((1, 2), 3.0)
    assert pairs.release(5.0, 20.0) == []
    pairs.installed((2,), 20.0)
    assert pairs.release(5.0, 24.0) == []
    assert pairs.release(5.0, 25.0) == [3]
    assert 3 not in pairs.ignored(25.0)


@pytest.mark.parametrize(("members", "released"), [((2, 3, 4), []), ((2, 3), []), ((2,), [1])])
def test_a_lower_id_is_released_when_all_its_other_ends_stay_away(members, released):
    pairs = broken((1, (3, 4)))
    pairs.installed((2, 3, 4), 3.0)
    pairs.installed(members, 4.0)
    assert pairs.release(5.0, 9.0) == released


def test_an_exclusion_ends_only_once():
    pairs = broken((1, (3,)))
    assert pairs.named({3}, 10.0) == [3]
    assert pairs.named({3}, 10.0) == pairs.release(5.0, 10.0) == []


def unanswering():
    """What node 3 knows when node 2 has not answered in the gathers of seconds 1 and 2."""
    pairs = Node(3)
    for now in (1.0, 2.0):
        pairs.unanswered(2, now)
        pairs.installed((3,), now)
    return pairs


@pytest.mark.parametrize(("now", "left"), [(12.0, 20), (40.0, 0)])
def test_the_status_shows_the_excluded_node_and_the_rest_of_its_backoff(now, left):
    assert broken((1, (3,))).statuses(now) == [PairStatus(NodePair(1, 3), excluded=3, silent=False, backoff=30, left=left)]
    assert unanswering().statuses(now) == [PairStatus(NodePair(2, 3), excluded=2, silent=True, backoff=30, left=left)]


def test_a_silent_node_is_forgotten_when_it_becomes_a_member():
    pairs = unanswering()
    pairs.installed((2, 3), 3.0)
    assert (pairs.ignored(3.0), pairs.statuses(3.0)) == (set(), [])


@pytest.mark.parametrize(("later", "backoff"), [(599.0, 60.0), (601.0, None)])
def test_a_silent_node_is_remembered_for_ten_minutes_after_its_backoff(later, backoff):
    pairs = unanswering()
    pairs.ignored(32.0)
    assert pairs.unanswered(2, 32.0 + later) == backoff


def test_a_node_that_is_heard_but_never_answers_is_ignored_until_it_does() -> None:
    pairs = Node(3)
    assert pairs.unanswered(2, 1.0) is None
    pairs.installed((3,), 1.0)
    assert pairs.unanswered(2, 2.0) == FIRST_TRIAL
    assert 2 in pairs.ignored(3.0)
    pairs.quarantine.asked_to_join(2, ROW, 4.0)
    assert 2 not in pairs.ignored(4.0)


def test_an_end_of_a_pair_names_it_but_leaves_the_decision_to_others() -> None:
    pairs = Node(1)
    assert not pairs.suspected(1, [3], ROW, 1.0)
    pairs.installed((1, 2), 1.0)
    ((ends, found),) = pairs.suspected(1, [3], ROW, 2.0).items()
    assert (ends, found.suspect) == (NodePair(1, 3), 0)
    assert pairs.ignored(2.0) == set()
    pairs.installed((1,), 3.0)
    assert pairs.release(5.0, 20.0) == []  # It ignored nobody who could come back.


def test_more_pairs_than_the_limit_forget_the_oldest() -> None:
    pairs = Node(2)
    for node in range(3, 3 + 2 * MAXIMUM_RECORDS):
        pairs.suspected(1, [node], ROW, 1.0)
    assert len(pairs.broken.pairs) == MAXIMUM_RECORDS


def test_the_absence_of_the_other_end_counts_from_the_choice_of_the_excluded_node():
    pairs = Node(2)
    pairs.suspected(1, [3], 20.0, 0.0)
    pairs.installed((1, 2), 0.0)
    pairs.suspected(1, [3], 20.0, 10.0)
    pairs.installed((2,), 10.0)
    assert (pairs.release(5.0, 14.0), pairs.release(5.0, 15.0)) == ([], [3])


@pytest.mark.parametrize("quorate", [True, False])
def test_the_end_whose_votes_are_needed_is_not_the_one_excluded(quorate):
    pairs = Node(2)
    pairs.quarantine.majority = Majority({1: 1, 2: 1, 3: 2}, 3 if quorate else 0, 3, quorate)
    for now in (1.0, 2.0):
        pairs.suspected(1, [3], ROW, now)
        pairs.installed((2,), now)
    assert pairs.ignored(3.0) == {1}


@pytest.mark.parametrize("met", [1, 3])
def test_without_quorum_the_choice_does_not_depend_on_which_end_a_node_has_met(met):
    pairs = Node(2)
    pairs.quarantine.majority = Majority({2: 1, met: 1}, fewest=2)  # Half of four nodes, with a tie-breaker.
    for now in (1.0, 2.0):
        pairs.suspected(1, [3], ROW, now)
        pairs.installed((2,), now)
    assert pairs.ignored(3.0) == {3}


def evicting(members, votes=None, *, quorate=True):
    """What node 2 knows when the first suspicion between nodes 1 and 3 has left these members."""
    pairs, votes = Node(2), dict.fromkeys(range(1, 6), 1) | (votes or {})
    pairs.quarantine.majority = Majority(votes, 5, fewest=3, quorate=True)
    pairs.installed(tuple(votes), 0.0)
    pairs.suspected(1, [3], ROW, 1.0)
    pairs.installed(members, 1.0)
    pairs.quarantine.majority = pairs.quarantine.majority._replace(quorate=quorate)
    return pairs


@pytest.mark.parametrize("reason", ["id", "votes", "more pairs", "a ring of one"])
def test_nothing_excludes_a_member_in_favour_of_the_evicted_end(reason):
    pairs = evicting((2, 3, 4, 5), {1: 2} if reason == "votes" else {})
    if reason == "more pairs":
        pairs.suspected(3, [4], ROW, 2.0)
    if reason == "a ring of one":
        pairs.installed((2,), 2.0)
    pairs.suspected(1, [3], ROW, 2.0)
    assert pairs.ignored(2.0) == {1}
    assert set(excluded_nodes_after(pairs, 2.0, *[True] * 3 * RETURNS)) == {1}


@pytest.mark.parametrize(("members", "quorate"), [((2, 3), True), ((2, 3, 4), False)])
def test_a_ring_without_quorum_has_evicted_nobody(members, quorate):
    pairs = evicting(members, quorate=quorate)
    pairs.suspected(1, [3], ROW, 2.0)
    assert pairs.ignored(2.0) == {3}
