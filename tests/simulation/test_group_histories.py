"""The ring's checkers also detect violations in histories built from clients' group events."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from corosyncd.totem.events import RingId
from corosyncsim.checkers import quorum
from corosyncsim.checkers.overlap import longest_overlap
from corosyncsim.checkers.quorum import Belief
from corosyncsim.record.group_views import Address, Changed, DeliveredMessage, Program, RingChange, incarnations
from tests.simulation.group_histories import R1, R2, R3, HistoryBuilder


def ordinary() -> HistoryBuilder:
    """All talk on R1; 3 is cut off alone, 1 and 2 go on; then all come together again."""
    builder = HistoryBuilder()
    builder.all_join()
    builder.say(1, 10, 1, 2, 3)
    builder.say(3, 30, 1, 2, 3)
    builder.change((1, 2), left=[3], of_a_round=True)
    builder.ring(R2, 1, 2)
    builder.change([3], left=[1, 2], of_a_round=True)
    builder.ring(R3, 3)
    builder.say(1, 11, 1, 2)
    builder.say(3, 31, 3)
    builder.change((1, 2), joined=[3], of_a_round=True)
    builder.change([3], joined=[1, 2], of_a_round=True)
    builder.ring(RingId(1, 20), 1, 2, 3)
    for sender in (1, 2, 3):
        builder.say(sender, 40 + sender, 1, 2, 3)
    return builder


def test_programs_that_part_and_meet_again_hold_every_property() -> None:
    assert ordinary().found() == set()


def test_a_program_that_joins_late_owes_nothing_for_what_came_before() -> None:
    builder = HistoryBuilder(3)
    for number in (1, 2):
        builder.ring(R1, number)
    builder.change([1], joined=[1])
    builder._members[builder[2].address] = frozenset({builder[1].address})
    builder.change([1, 2], joined=[2])
    builder.say(1, 10, 1, 2)
    builder._members[builder[3].address] = frozenset({builder[1].address, builder[2].address})
    builder.change([1, 2, 3], joined=[3])
    builder.ring(R1, 3, nodes=(1, 2))
    builder.say(2, 20, 1, 2, 3)
    assert builder.found() == set()


def test_holes_of_a_program_that_had_lost_the_others_are_allowed() -> None:
    builder = HistoryBuilder()
    builder.all_join()
    builder.say(1, 10, 1, 2)  # 3 never gets it, and goes on with its own alone until its next ring.
    builder.say(3, 30, 1, 2, 3)
    builder.change((1, 2), left=[3], of_a_round=True)
    builder.ring(R2, 1, 2)
    builder.change([3], left=[1, 2], of_a_round=True)
    builder.ring(R3, 3)
    assert builder.found() == set()


@pytest.mark.parametrize("partitioned", [True, False])
def test_only_a_partition_explains_different_messages_before_a_change_of_the_group(partitioned):
    builder = HistoryBuilder(4)
    builder.all_join()
    builder.say(1, 10, 1, 2, 3, 4)
    builder.say(3, 30, 1, 2, 3, 4)
    for stays, leaves, others, ring in ((1, 2, [3, 4], R2), (3, 4, [1, 2], R3)):
        builder.say(stays, 10 * stays + 1, stays, leaves)
        builder[leaves].ended = True
        builder.change([stays], left=[leaves])
        builder.change([stays], left=others if partitioned else others[1:], of_a_round=True)
        builder.ring(ring if partitioned else R2, stays, nodes=[] if partitioned else others[:1])
    if partitioned:
        assert builder.found() == set()
    else:
        assert 11 in builder.found()


def test_a_program_that_joins_behind_a_hole_of_its_node_is_no_companion_from_before() -> None:
    builder = HistoryBuilder()
    builder.all_join()
    builder.programs.append(Program(Address(3, 104)))
    builder._members[builder[4].address] = frozenset(builder[number].address for number in (1, 2, 3))
    builder.say(1, 9, 1, 2, 3)
    builder.say(1, 10, 1, 2)  # Node 3 never gets it; the join of its second program comes behind it.
    builder.change([1, 2, 3, 4], joined=[4])
    builder.ring(R1, 4, nodes=(1, 2))
    builder.change((1, 2), left=[3, 4], of_a_round=True)
    builder.ring(R2, 1, 2)
    builder.change((3, 4), left=[1, 2], of_a_round=True)
    builder.ring(R3, 3, 4)
    assert builder.found() == set()


@pytest.mark.parametrize(("missed", "is_hole"), [(20, False), (21, True)])
def test_new_members_may_miss_only_the_first_messages_of_a_sender_that_has_left(missed, is_hole):
    builder = HistoryBuilder()
    builder.all_join()
    builder.change([3], left=[1, 2], of_a_round=True)
    builder.ring(R3, 3)
    builder.change([1], left=[2, 3], of_a_round=True)
    builder.ring(R2, 1, nodes=[2])
    builder.change([1], joined=[3], of_a_round=True)
    builder.change([3], joined=[1], of_a_round=True)
    builder.ring(RingId(1, 20), 1, 3, nodes=[2])
    for number in (20, 21, 22):
        builder.say(2, number, *([1] if number == missed else [1, 3]))
    builder.ring(RingId(1, 24), 1, 3, nodes=[2])
    assert 17 in builder.found(), "a message from outside the group is still reported"
    assert (6 in builder.found()) == is_hole


def test_a_sender_whose_join_a_client_missed_has_not_departed():
    old, late = Address(1, 10), Address(2, 20)
    nodes, nobody = frozenset({1, 2, 3}), frozenset()
    members = frozenset({old, Address(3, 30)})
    start = [RingChange(0, R2, nodes), Changed(0, members, nobody, members)]
    missed = [Changed(1, members | {late}, nobody, frozenset({late})), DeliveredMessage(2, late, 1, 10)]
    end = [DeliveredMessage(3, old, 1, 10), RingChange(4, RingId(1, 24), nodes)]
    split = incarnations([Program(old, start + missed + end), Program(Address(3, 30), start + end)])
    assert [len(each) for each in split] == [1, 2]


def test_new_members_may_miss_messages_begun_before_merge() -> None:
    builder = ordinary()
    builder.change((1, 2), left=[3], of_a_round=True)
    builder.ring(RingId(1, 24), 1, 2)
    builder.change([3], left=[1, 2], of_a_round=True)
    builder.ring(RingId(3, 24), 3)
    builder.change((1, 2), joined=[3], of_a_round=True)
    builder.change([3], joined=[1, 2], of_a_round=True)
    builder.ring(RingId(1, 32), 1, 2, 3)
    builder.say(1, 12, 1, 2)
    builder.say(1, 13, 1, 2, 3)
    assert builder.found() == set()


def two_rings_behind_a_merge(*, spoken_between: bool) -> HistoryBuilder:
    """3 meets the others on a ring that ends at once, and goes on with 1: of two messages it is told the second only."""
    builder = ordinary()
    builder.change((1, 2), left=[3], of_a_round=True)
    builder.ring(RingId(1, 24), 1, 2)
    builder.change([3], left=[1, 2], of_a_round=True)
    builder.ring(RingId(3, 24), 3)
    builder.say(1, 12, 1, 2)
    builder.change((1, 2), joined=[3], of_a_round=True)
    builder.change([3], joined=[1, 2], of_a_round=True)
    builder.ring(RingId(1, 32), 1, 2, 3)
    if spoken_between:
        builder.say(1, 13, 1, 2, 3)
    builder.change((1, 3), left=[2], of_a_round=True)
    builder.ring(RingId(1, 36), 1, 3)
    builder.say(1, 14, 1)
    builder.say(1, 15, 1, 3)
    return builder


def test_message_may_be_missing_after_aborted_sync() -> None:
    assert two_rings_behind_a_merge(spoken_between=False).found() == set()


def test_whose_messages_came_on_the_ring_before_has_nothing_left_that_began_earlier() -> None:
    assert two_rings_behind_a_merge(spoken_between=True).found() == {9, 11, 13}


def test_two_that_were_apart_between_told_rings_are_no_companions() -> None:
    builder = HistoryBuilder(2)
    builder.all_join()
    builder.say(1, 10, 1, 2)
    builder.say(1, 11, 1)  # 2 had lost 1 already.
    for at, other in ((1, 2), (2, 1)):
        builder.change([at], left=[other], of_a_round=True)
        builder.change([at], joined=[other], of_a_round=True)
    builder.ring(R2, 1, 2)
    assert builder.found() == set()


def apart_on_the_way(*, missing_at: int) -> HistoryBuilder:
    """1 and 2 parted from 3 and met it again before anybody was told; on the next ring but one a message of 1 is missing."""
    builder = HistoryBuilder(3)
    builder.all_join()
    builder.say(1, 10, 1, 2, 3)
    for side, others in (((1, 2), (3,)), ((3,), (1, 2))):
        builder.change(side, left=others, of_a_round=True)
        builder.change(side, joined=others, of_a_round=True)
    builder.ring(R2, 1, 2, 3)
    builder.ring(RingId(1, 20), 1, 2, 3)
    builder.say(1, 11, *({1, 2, 3} - {missing_at}))
    builder.say(1, 12, 1, 2, 3)
    return builder


def test_message_of_unreported_ring_may_be_missing() -> None:
    assert apart_on_the_way(missing_at=3).found() == set()


def test_who_came_the_same_way_as_the_sender_lacks_nothing_of_it() -> None:
    assert apart_on_the_way(missing_at=2).found() == {9, 11, 13}


def swapped(builder: HistoryBuilder) -> None:
    builder.say(1, 50, 1, 2)
    builder.say(2, 60, 1, 2)
    builder.say(2, 60, 3)
    builder.say(1, 50, 3)


def lost_by_a_companion(builder: HistoryBuilder) -> None:
    builder.say(1, 50, 1, 2)
    builder.ring(RingId(1, 40), 1, 2, 3)


def skipped(builder: HistoryBuilder) -> None:
    builder.say(1, 50, 1, 2)
    builder.say(1, 51, 1, 2, 3)


def not_to_its_sender(builder: HistoryBuilder) -> None:
    builder.say(1, 50, 2, 3)


def told_twice(builder: HistoryBuilder) -> None:
    builder.say(1, 50, 1, 2, 3, 3)


def told_on_another_ring(builder: HistoryBuilder) -> None:
    builder.say(1, 50, 1, 2)
    builder.ring(RingId(1, 40), 1, 2, 3)
    builder.say(1, 50, 3)


def never_sent(builder: HistoryBuilder) -> None:
    builder.say(1, 50, 1, 2, 3)
    builder[1].sizes.clear()


def a_ghost(builder: HistoryBuilder) -> None:
    builder.programs.append(Program(Address(4, 104), ended=True))
    builder.change((1, 2, 3), joined=[4])


def a_companion_that_came_another_way(builder: HistoryBuilder) -> None:
    builder.ring(RingId(2, 36), 2, nodes=(1, 3))
    builder.ring(RingId(1, 40), 1, 2, 3)


def a_list_that_is_no_difference(builder: HistoryBuilder) -> None:
    builder[1].told.append(Changed(1.0, builder._members[builder[1].address], frozenset({builder[2].address}), frozenset()))


def a_stranger_speaks(builder: HistoryBuilder) -> None:
    builder.programs.append(Program(Address(4, 104), ended=True))
    builder.say(4, 90, 1, 2, 3)


def heard_after_its_own_leave(builder: HistoryBuilder) -> None:
    builder.change((1, 2, 3), left=[3])
    builder.say(1, 50, 1, 2, 3)


def told_of_others_after_its_own_leave(builder: HistoryBuilder) -> None:
    builder.change((1, 2, 3), left=[3])
    builder.change((1, 2, 3), left=[2])


def a_member_beyond_the_ring(builder: HistoryBuilder) -> None:
    builder.ring(RingId(1, 40), 1, 2)


def a_ring_with_an_older_number(builder: HistoryBuilder) -> None:
    builder.ring(RingId(1, 16), 1, 2, 3)


@pytest.mark.parametrize(
    ("defect", "number"),
    [
        (never_sent, 1),
        (told_twice, 2),
        (told_on_another_ring, 2),
        (a_ghost, 3),
        (a_ring_with_an_older_number, 4),
        (a_companion_that_came_another_way, 6),
        (not_to_its_sender, 7),
        (lost_by_a_companion, 8),
        (skipped, 9),
        (swapped, 10),
        (skipped, 11),
        (a_list_that_is_no_difference, 17),
        (a_stranger_speaks, 17),
        (heard_after_its_own_leave, 17),
        (told_of_others_after_its_own_leave, 17),
        (a_member_beyond_the_ring, 17),
    ],
)
def test_what_is_broken_among_programs_is_found(defect: Callable[[HistoryBuilder], None], number: int) -> None:
    builder = ordinary()
    defect(builder)
    assert number in builder.found()


# Quorum.


def belief(node_id: int, begins: float, ends: float, members: set[int], *, quorate: bool = True) -> Belief:
    return Belief(node_id, begins, ends, quorate, RingId(min(members), int(begins) * 4), frozenset(members))


def test_successive_majorities_report_their_overlap() -> None:
    beliefs = [belief(1, 0, 9, {1, 2, 3}), belief(4, 7, 12, {3, 4, 5}), belief(2, 1, 20, {1, 2}, quorate=False)]
    assert list(quorum.check(beliefs, 5)) == []
    assert longest_overlap(beliefs) == 2


def test_an_overlap_lasts_as_long_as_some_two_are_apart_whoever_they_are() -> None:
    beliefs = [belief(1, 0, 20, {1, 2, 3}), belief(4, 4, 6, {3, 4, 5}), belief(5, 6, 9, {3, 4, 5}), belief(4, 10, 12, {3, 4, 5})]
    assert longest_overlap(beliefs) == 5


def test_who_is_still_on_the_way_to_the_same_members_is_no_other_side() -> None:
    assert longest_overlap([belief(1, 0, 9, {1, 2, 3}), belief(2, 3, 9, {1, 2, 3})]) == 0


@pytest.mark.parametrize(
    "beliefs",
    [
        [belief(1, 0, 9, {1, 2})],
        [belief(1, 0, 9, {2, 3, 4})],
        [belief(1, 0, 9, {1, 2, 3}), belief(4, 5, 9, {4, 5, 6})],
    ],
    ids=["a minority", "without oneself", "two at once"],
)
def test_a_part_that_must_not_act_is_found(beliefs: list[Belief]) -> None:
    assert {violation.number for violation in quorum.check(beliefs, 5)} == {18}
