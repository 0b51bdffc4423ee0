"""Reassembly never combines fragments of two messages that share a sequence number."""

import pytest

from corosyncd.knet.defragmenter import PARTIAL_TICKS, WINDOW, Defragmenter
from corosyncd.knet.packets import fragments

OLD, NEW = b"o" * 25, b"n" * 25


def feed(defragmenter, sequence, message, only=slice(None), payload=10):
    packets = fragments(message, sequence, 1, payload=payload, to_all=True)
    results = [defragmenter.add(sequence, len(packets), [packet]) for packet in packets[only]]
    return [result for result in results if result is not None]


def missing_first_fragment(sequence):
    defragmenter = Defragmenter()
    assert feed(defragmenter, sequence, OLD, slice(1, None)) == []
    return defragmenter


@pytest.mark.parametrize("sequence", [1, 30000, 65535])
@pytest.mark.parametrize("step", [31, 4000])
def test_incomplete_message_does_not_survive_a_sequence_cycle(sequence, step):
    defragmenter = missing_first_fragment(sequence)
    for distance in range(step, 0xFFFF, step):
        assert feed(defragmenter, (sequence + distance - 1) % 0xFFFF + 1, b"x") == [b"x"]
    assert feed(defragmenter, sequence, NEW) == [NEW]


def test_incomplete_message_expires_when_a_whole_cycle_is_missed():
    defragmenter = missing_first_fragment(7)
    for _ in range(PARTIAL_TICKS):
        defragmenter.tick()
    assert feed(defragmenter, 7, NEW) == [NEW]


def test_incomplete_message_does_not_survive_a_restart_before_the_second_ping():
    defragmenter = missing_first_fragment(1)
    defragmenter.ping(0, timed=True)
    assert feed(defragmenter, 1, NEW) == [NEW]


@pytest.mark.parametrize(("sent_at", "delivered"), [(11.0, [NEW]), (9.0, [])], ids=["restarted", "delayed"])
def test_a_restart_is_noticed_although_its_first_pings_were_lost(sent_at, delivered):
    defragmenter = Defragmenter()
    for sequence in (20, 900):
        feed(defragmenter, sequence, NEW)
    defragmenter.ping(900, True, 10.0)
    defragmenter.ping(19, True, sent_at)
    assert feed(defragmenter, 20, NEW) == delivered


TIMEOUT_TICKS = 10


def running_since(started_at):
    """A filter that has seen a peer's start, and its messages 20 and 900."""
    defragmenter = Defragmenter()
    defragmenter.ping(0, True, started_at, TIMEOUT_TICKS)
    for sequence in (20, 900):
        feed(defragmenter, sequence, OLD)
        defragmenter.ping(sequence, True, started_at + sequence, TIMEOUT_TICKS)
    return defragmenter


@pytest.mark.parametrize(("ticks", "delivered"), [(TIMEOUT_TICKS, []), (TIMEOUT_TICKS + 1, [NEW])])
def test_peer_whose_clock_and_counter_have_gone_back_is_accepted_after_the_ping_timeout(ticks, delivered):
    defragmenter = running_since(5.0)
    for tick in range(ticks):
        defragmenter.tick()
        defragmenter.ping(19, True, 24.0 + tick, TIMEOUT_TICKS)
    assert feed(defragmenter, 20, NEW) == delivered


@pytest.mark.parametrize(("sequence", "sent_at"), [(0, 5.0), (20, 25.0)], ids=["the first ping", "a later one"])
@pytest.mark.parametrize("idle", [False, True], ids=["busy", "idle"])
def test_replayed_ping_does_not_let_old_data_in_again(sequence, sent_at, idle):
    defragmenter = running_since(5.0)
    for turn in range(1, 10):
        for _ in range(TIMEOUT_TICKS // 2):
            defragmenter.tick()
            defragmenter.ping(sequence, True, sent_at, TIMEOUT_TICKS)
            assert feed(defragmenter, 20, OLD) == []
        if idle:
            defragmenter.ping(900, True, 905.0 + turn, TIMEOUT_TICKS)
        else:
            feed(defragmenter, 900 + turn, NEW)


def test_reboot_is_noticed_immediately_although_the_clock_has_gone_back():
    defragmenter = running_since(5.0)
    defragmenter.ping(0, True, 4.9, TIMEOUT_TICKS)
    assert feed(defragmenter, 20, NEW) == [NEW]


def test_fragments_of_different_sizes_are_not_combined():
    defragmenter = missing_first_fragment(7)
    assert feed(defragmenter, 7, NEW, slice(1), payload=11) == []


def test_slow_message_completes_while_fragments_keep_arriving():
    defragmenter = Defragmenter()
    delivered = []
    for index in range(3):
        delivered += feed(defragmenter, 7, OLD, slice(index, index + 1))
        for _ in range(PARTIAL_TICKS - 1):
            defragmenter.tick()
    assert delivered == [OLD]


@pytest.mark.parametrize(("later", "expected"), [(32, [OLD]), (33, [])])
def test_late_fragment_is_accepted_for_32_messages(later, expected):
    defragmenter = missing_first_fragment(7)
    feed(defragmenter, 7 + later, b"x")
    assert feed(defragmenter, 7, OLD, slice(1)) == expected


def test_message_just_outside_the_window_is_not_taken_for_a_duplicate():
    defragmenter = Defragmenter()
    feed(defragmenter, 7 + WINDOW, b"x")
    assert feed(defragmenter, 7, b"y") == [b"y"]


def test_second_copy_of_a_counter_ping_keeps_the_duplicate_filter():
    defragmenter = Defragmenter()
    feed(defragmenter, 8192, b"x")
    defragmenter.ping(8191, timed=False)
    defragmenter.ping(8191, timed=False)
    assert feed(defragmenter, 8192, b"x") == []


def test_a_jump_across_the_end_of_the_window_clears_exactly_the_skipped_numbers():
    defragmenter, latest = Defragmenter(), 2 * WINDOW - 3
    for sequence in range(latest - WINDOW + 1, latest + 1):
        assert feed(defragmenter, sequence, b"x") == [b"x"]
    assert feed(defragmenter, latest + 6, b"x") == [b"x"]
    assert all(feed(defragmenter, latest + skipped, b"x") for skipped in range(1, 6))
    assert feed(defragmenter, latest, b"x") == feed(defragmenter, latest + 7 - WINDOW, b"x") == []
