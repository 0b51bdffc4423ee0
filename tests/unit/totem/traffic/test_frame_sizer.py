"""The size of new frames after exactly counted losses."""

import pytest

from corosyncd.totem.traffic.loss import FrameSizer

LARGEST = 65_446


def lose(sizer, count, size, now=0.0):
    for _ in range(count):
        sizer.lost(size, now)
    return sizer.frame_size(now)


def test_three_losses_are_not_a_rate():
    sizer = FrameSizer(LARGEST)
    assert lose(sizer, 3, 39_000) == LARGEST
    assert lose(sizer, 1, 39_000) == 13_000


@pytest.mark.parametrize(("sent", "size"), [(156_000, 14_300), (155_999, 13_000)])
def test_frames_shrink_to_a_third_of_the_bytes_per_loss_in_whole_packets(sent, size):
    sizer = FrameSizer(LARGEST)
    sizer.sent(sent)
    assert lose(sizer, 4, 3900) == size


def test_a_loss_never_enlarges_frames():
    sizer = FrameSizer(LARGEST)
    assert lose(sizer, 4, 7800) == 2600
    sizer.sent(500_000)
    assert lose(sizer, 1, 2600) == 2600


def test_frames_double_every_second_from_the_last_shrinking_up_to_the_largest():
    sizer = FrameSizer(LARGEST)
    lose(sizer, 4, 39_000, now=50.0)
    assert [sizer.frame_size(now) for now in (51.0, 52.0, 53.0, 5000.0)] == [26_000, 52_000, LARGEST, LARGEST]


def test_a_long_time_without_loss_delays_shrinking_by_45_losses_at_most():
    sizer = FrameSizer(LARGEST)
    sizer.sent(10**12)
    assert lose(sizer, 45, LARGEST) == LARGEST
    assert lose(sizer, 1, LARGEST) < LARGEST


def test_old_losses_are_forgotten_after_enough_traffic():
    sizer = FrameSizer(LARGEST)
    lose(sizer, 100, 1300)
    sizer.sent(10**12)
    assert lose(sizer, 40, LARGEST, now=10.0) == LARGEST


@pytest.mark.parametrize(("lost", "size"), [(39_000, 5200), (7800, 2600)])
def test_lost_retransmits_cut_shrunken_frames_to_four_packets_at_most(lost, size):
    sizer = FrameSizer(LARGEST)
    lose(sizer, 4, lost, now=50.0)
    sizer.retransmits_lost(50.0)
    assert [sizer.frame_size(now) for now in (50.0, 51.0)] == [size, 2 * size]


def test_lost_retransmits_do_not_restart_the_growth_of_frames_that_have_recovered():
    sizer = FrameSizer(LARGEST)
    lose(sizer, 4, 39_000)
    sizer.retransmits_lost(3.0)
    assert sizer.frame_size(3.0) == LARGEST


@pytest.mark.parametrize(("largest", "size"), [(2599, 2599), (2600, 1300)])
def test_only_frames_of_two_packets_or_more_shrink(largest, size):
    assert lose(FrameSizer(largest), 4, largest) == size
