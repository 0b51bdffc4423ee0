"""Reassembly never combines fragments of two messages that share a sequence number."""

import pytest

from corosyncd.knet.assembly import PARTIAL_TICKS, WINDOW, Assembly
from corosyncd.knet.packets import fragments

OLD, NEW = b"o" * 25, b"n" * 25


def feed(assembly, sequence, message, only=slice(None), payload=10):
    packets = fragments(message, sequence, 1, payload=payload, to_all=True)
    results = [assembly.add(sequence, len(packets), [packet]) for packet in packets[only]]
    return [result for result in results if result is not None]


def missing_first_fragment(sequence):
    assembly = Assembly()
    assert feed(assembly, sequence, OLD, slice(1, None)) == []
    return assembly


@pytest.mark.parametrize("sequence", [1, 30000, 65535])
@pytest.mark.parametrize("step", [31, 4000])
def test_incomplete_message_does_not_survive_a_sequence_cycle(sequence, step):
    assembly = missing_first_fragment(sequence)
    for distance in range(step, 0xFFFF, step):
        assert feed(assembly, (sequence + distance - 1) % 0xFFFF + 1, b"x") == [b"x"]
    assert feed(assembly, sequence, NEW) == [NEW]


def test_incomplete_message_expires_when_a_whole_cycle_is_missed():
    assembly = missing_first_fragment(7)
    for _ in range(PARTIAL_TICKS):
        assembly.tick()
    assert feed(assembly, 7, NEW) == [NEW]


def test_incomplete_message_does_not_survive_a_restart_before_the_second_ping():
    assembly = missing_first_fragment(1)
    assembly.ping(0, timed=True)
    assert feed(assembly, 1, NEW) == [NEW]


def test_fragments_of_different_sizes_are_not_combined():
    assembly = missing_first_fragment(7)
    assert feed(assembly, 7, NEW, slice(1), payload=11) == []


def test_slow_message_completes_while_fragments_keep_arriving():
    assembly = Assembly()
    delivered = []
    for index in range(3):
        delivered += feed(assembly, 7, OLD, slice(index, index + 1))
        for _ in range(PARTIAL_TICKS - 1):
            assembly.tick()
    assert delivered == [OLD]


@pytest.mark.parametrize(("later", "expected"), [(32, [OLD]), (33, [])])
def test_late_fragment_is_accepted_for_32_messages(later, expected):
    assembly = missing_first_fragment(7)
    feed(assembly, 7 + later, b"x")
    assert feed(assembly, 7, OLD, slice(1)) == expected


def test_message_just_outside_the_window_is_not_taken_for_a_duplicate():
    assembly = Assembly()
    feed(assembly, 7 + WINDOW, b"x")
    assert feed(assembly, 7, b"y") == [b"y"]


def test_second_copy_of_a_counter_ping_keeps_the_duplicate_filter():
    assembly = Assembly()
    feed(assembly, 8192, b"x")
    assembly.ping(8191, timed=False)
    assembly.ping(8191, timed=False)
    assert feed(assembly, 8192, b"x") == []


def test_a_jump_across_the_end_of_the_window_clears_exactly_the_skipped_numbers():
    assembly, latest = Assembly(), 2 * WINDOW - 3
    for sequence in range(latest - WINDOW + 1, latest + 1):
        assert feed(assembly, sequence, b"x") == [b"x"]
    assert feed(assembly, latest + 6, b"x") == [b"x"]
    assert all(feed(assembly, latest + skipped, b"x") for skipped in range(1, 6))
    assert feed(assembly, latest, b"x") == feed(assembly, latest + 7 - WINDOW, b"x") == []
