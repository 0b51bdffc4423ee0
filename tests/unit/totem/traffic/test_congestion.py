"""The byte budget of a token visit, and the frame size under loss."""

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.knet.knet import COPIED_FROM
from corosyncd.totem.traffic.congestion import SendBudget, even_frame_size
from corosyncd.totem.traffic.loss import SMALLEST_FRAME, FrameSizer

KNET = derive({"netmtu": 65536}, 3)
UDPU = derive({}, 3)
KNET_FRAME = KNET.net_mtu + 45
UDPU_FRAME = 1455
PEERS = 2
LAN = 0.001


class Sender:
    """A node that always uses its whole budget."""

    def __init__(self, config, peers=PEERS):
        self.config, self.peers, self.now = config, peers, 0.0
        self.control = SendBudget()
        self.budget = self.control.token_returned(config, peers, self.now)

    def rotate(self, times, delay=LAN, bytes_per_second=1e9):
        for _ in range(times):
            self.control.sent(self.budget, self.now)
            self.now += delay + self.budget * self.peers / bytes_per_second
            self.budget = self.control.token_returned(self.config, self.peers, self.now)
        return self.budget


def test_knet_burst_starts_at_upstreams_size_and_never_exceeds_it():
    sender = Sender(KNET)
    assert sender.budget == sender.rotate(100) == 17 * KNET_FRAME


def test_reduced_budget_is_remembered_for_thirty_idle_seconds():
    sender = Sender(KNET)
    reduced = sender.rotate(10, bytes_per_second=250_000)
    assert sender.control.token_returned(KNET, PEERS, sender.now + 25.0) == reduced < 17 * KNET_FRAME
    assert sender.control.token_returned(KNET, PEERS, sender.now + 31.0) == 17 * KNET_FRAME


def test_small_frames_exceed_upstreams_allowance_only_while_none_is_lost():
    sender = Sender(UDPU)
    assert sender.budget == 17 * UDPU_FRAME
    assert sender.rotate(5) >= 45 * UDPU_FRAME
    sender.control.frames_requested(sender.now)
    assert sender.rotate(5) == 17 * UDPU_FRAME


def test_large_ring_never_exceeds_upstreams_allowance_with_a_short_token_timeout():
    assert Sender(derive({"token": 1700, "token_coefficient": 0}, 32), 31).rotate(20) == 17 * UDPU_FRAME


@pytest.mark.parametrize("rate", [250_000, 1_250_000])
def test_burst_settles_below_a_quarter_of_the_token_timeout(rate):
    seconds = Sender(KNET).rotate(50, bytes_per_second=rate) * PEERS / rate
    assert KNET.token / 10 < seconds < KNET.token / 4


def test_every_lost_token_shrinks_the_burst():
    sender = Sender(KNET)
    budgets = [sender.rotate(10), *(sender.rotate(1, delay=KNET.token * 1.1) for _ in range(4))]
    assert budgets[1] < budgets[0] / 8
    assert budgets == sorted(set(budgets), reverse=True)


def test_budget_recovers_when_the_delay_has_risen_for_good():
    sender = Sender(KNET)
    sender.rotate(10)
    assert sender.rotate(40, delay=1.0) == 17 * KNET_FRAME


@pytest.mark.parametrize(("budget", "size"), [(5000, 5000), (90_000, 45_000), (500_000, 60_000)])
def test_small_budget_is_divided_into_equal_frames(budget, size):
    assert even_frame_size(budget, 60_000) == size


def sizer_after(frames, lost_every, net_mtu=KNET.net_mtu):
    sizer = FrameSizer(net_mtu)
    for index in range(1, frames + 1):
        size = sizer.frame_size(0.0)
        if index % lost_every:
            sizer.sent(size)
        else:
            sizer.lost(size, 0.0)
    return sizer


def test_frames_keep_their_size_while_a_fifth_is_lost():
    assert sizer_after(1000, lost_every=5).frame_size(0.0) == KNET.net_mtu


def test_frames_shrink_to_one_packet_while_half_are_lost_and_double_every_second():
    sizer = sizer_after(2000, lost_every=2)
    sizes = [sizer.frame_size(now) for now in (0.0, 1.0, 2.0, 6.0)]
    assert sizes == [SMALLEST_FRAME, 2 * SMALLEST_FRAME, 4 * SMALLEST_FRAME, KNET.net_mtu]


def test_lost_retransmits_shrink_frames_further_only_under_heavy_loss():
    light, heavy = sizer_after(100, lost_every=5), sizer_after(10, lost_every=2)
    assert heavy.frame_size(0.0) > KNET.net_mtu / 2
    for sizer in (light, heavy):
        sizer.retransmits_lost(0.0)
    assert light.frame_size(0.0) == KNET.net_mtu
    assert heavy.frame_size(0.5) < (COPIED_FROM - 1) * SMALLEST_FRAME


def test_frames_of_one_packet_never_shrink():
    assert sizer_after(1000, lost_every=2, net_mtu=UDPU.net_mtu).frame_size(0.0) == UDPU.net_mtu
