"""Which retransmits are spaced, and for how long."""

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.traffic.control import Traffic
from corosyncd.totem.wire import MAGIC, MCAST, VERSION, FrameType, RetransmitRequest, sequence_of


def visits(lists, size=64_000, members=3, **settings):
    """Serve each list of requests. Return the spaced frame and its milliseconds, by the number of the visit."""
    effects, spaced = EffectQueue(1), {}
    traffic = Traffic(1, derive(settings, members), effects, fragmenting=True)
    for number, seqs in enumerate(lists, 1):
        frames = [MCAST.little.pack(MAGIC, VERSION, FrameType.MCAST, 0, 1, 0, 1, seq, 0, 1, 4, 0, 0).ljust(size) for seq in seqs]
        traffic.space(tuple(RetransmitRequest(1, 4, seq) for seq in seqs), frames, len(frames), members)
        for hint in effects.drain():
            spaced[number] = (sequence_of(frames[0]), hint.spacing * 1000)
    return spaced


def test_oldest_frame_gets_four_ever_slower_attempts_which_repeat_rarely():
    assert visits([(9, 8), (8, 9)] * 253) == {5: (8, 8), 7: (8, 32), 11: (8, 128), 18: (8, 512), 506: (8, 8)}


def test_rate_that_worked_is_kept_until_the_requests_end():
    assert visits([(8, 9)] * 7 + [(9,), (), (10,)]) == {5: (8, 8), 7: (8, 32), 8: (9, 32)}


def test_small_frames_and_occasional_losses_are_not_spaced():
    assert visits([(8,)] * 20, size=1500) == visits([(seq // 4,) for seq in range(40)]) == {}


def test_loss_adaptation_turns_spacing_off():
    assert visits([(8,)] * 20, loss_adaptation=0) == {}


@pytest.mark.parametrize(("settings", "timeout_ms"), [({}, 1800), ({"heartbeat_failures_allowed": 1}, 478)])
def test_32_members_together_take_half_the_timeout(settings, timeout_ms):
    spaced = visits([(8,)] * 20, members=32, token=1800, token_coefficient=0, **settings)
    assert 32 * max(spaced.values())[1] == pytest.approx(timeout_ms / 2)
