"""Which duplicate frames are reported as a flood."""

from corosyncd.totem.diagnostics import REPEATED_FRAMES
from tests.unit.totem.scripted_ring import Member


def blamed_for_duplicates(member):
    blamed = []
    for _ in range(REPEATED_FRAMES):
        member.receive_message(1, 100)
        blamed += [fields["node"] for fields in member.logged("frame_flood")]
    return blamed


def test_copies_of_a_new_frame_are_a_flood():
    member = Member()
    member.receive_message(1, 100)
    assert blamed_for_duplicates(member) == [1]


def test_copies_of_a_frame_that_every_member_has_are_a_flood():
    member = Member()
    member.receive_message(1, 100)
    for _ in range(3):
        member.visit(seq=member.base + 1, aru=member.base + 1)
    assert blamed_for_duplicates(member) == [1]


def test_retransmits_for_another_member_are_no_flood():
    member = Member()
    member.receive_message(1, 100)
    for _ in range(3):
        member.visit_lacking(seq=member.base + 1)
    assert blamed_for_duplicates(member) == []
