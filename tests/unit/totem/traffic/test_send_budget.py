"""The byte budget after single rotations. With a token timeout of 4 s and no base delay, a burst may take 0.5 s."""

from dataclasses import replace

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.totem.messages.packing import UNLIMITED
from corosyncd.totem.traffic.congestion import SendBudget, even_frame_size

KNET = derive({"token": 4000, "netmtu": 65536}, 2)
UDPU = derive({"token": 4000}, 2)
KNET_BURST, UDPU_BURST = 17 * 65491, 17 * 1455
"""Corosync's: ``max_messages`` full frames."""


class Sender:
    def __init__(self, config=KNET, peers=1):
        self.config, self.peers, self.now = config, peers, 100.0
        self.control = SendBudget()
        self.wait(0.0)

    def wait(self, seconds):
        """The budget for a token that returns after a hold."""
        self.now += seconds
        return self.control.token_returned(self.config, self.peers, self.now)

    def burst(self, size, seconds):
        """The budget after a burst whose token returns that much later."""
        self.control.sent(size, self.now)
        return self.wait(seconds)


@pytest.mark.parametrize("peers", [0, 1])
def test_a_slow_burst_is_scaled_to_an_eighth_of_the_token_timeout(peers):
    assert Sender(peers=peers).burst(1_000_000, 2.0) == 250_000


@pytest.mark.parametrize(
    ("before", "size", "budget"), [(0, 900_000, 75_000), (300_000, 900_000, 125_000), (900_000, 300_000, 75_000)]
)
def test_budget_counts_bytes_queued_before_token(before, size, budget):
    sender = Sender(peers=3)
    if before:
        sender.burst(before, 0.125)
    assert sender.burst(size, 2.0) == budget


@pytest.mark.parametrize(("base", "rotation", "budget"), [(2.0, 3.0, 750_000), (3.5, 4.0, 781_250)])
def test_base_rotation_time_is_capped(base, rotation, budget):
    sender = Sender()
    assert sender.burst(0, base) == KNET_BURST
    assert sender.burst(1_000_000, rotation) == budget


def test_a_faster_rotation_lowers_the_base_delay_even_under_load():
    sender = Sender()
    sender.burst(0, 2.0)
    sender.burst(100_000, 1.0)
    assert sender.burst(1_000_000, 2.0) == 687_500


@pytest.mark.parametrize(
    ("config", "peers", "small"), [(KNET, 1, 65536), (KNET, 2, 32768), (KNET, 64, 1300), (UDPU, 1, UDPU_BURST)]
)
def test_a_small_burst_and_one_packet_more_is_not_blamed_for_a_slow_rotation(config, peers, small):
    assert Sender(config, peers).burst(small + 1300, 2.0) >= small + 1300
    assert Sender(config, peers).burst(small + 1301, 2.0) < small + 1300


def test_a_visit_without_frames_leaves_the_budget_alone():
    sender = Sender()
    sender.burst(1_000_000, 0.25)
    assert sender.burst(0, 2.0) == KNET_BURST


def test_a_timely_burst_below_the_budget_does_not_reduce_it():
    assert Sender().burst(100_000, 0.25) == KNET_BURST


def test_the_budget_never_falls_below_one_packet():
    assert Sender().burst(100_000, 100.0) == 1300


@pytest.mark.parametrize(("rotation", "budget"), [(0.25, 200_000), (0.125, 400_000), (0.03125, 800_000), (0.0, 800_000)])
def test_the_budget_grows_with_the_speed_but_at_most_eightfold(rotation, budget):
    sender = Sender()
    assert sender.burst(400_000, 2.0) == 100_000
    assert sender.burst(100_000, rotation) == budget


def test_a_budget_that_every_burst_confirms_does_not_expire():
    sender = Sender()
    sender.burst(1_000_000, 2.0)
    assert {sender.burst(250_000, 0.5) for _ in range(70)} == {250_000}


def grown(peers=2):
    sender = Sender(UDPU, peers)
    for size in (UDPU_BURST, 100_000):
        sender.burst(size, 0.001)
    return sender


@pytest.mark.parametrize(("peers", "budget"), [(1, 250_000), (2, 125_000), (5, 50_000), (20, UDPU_BURST)])
def test_a_burst_beyond_upstreams_passes_one_megabit_in_half_the_token_timeout(peers, budget):
    assert grown(peers).wait(0.0) == budget


@pytest.mark.parametrize(("idle", "budget"), [(3.9, 125_000), (4.1, UDPU_BURST)])
def test_a_budget_beyond_upstreams_expires_after_an_idle_token_timeout(idle, budget):
    assert grown().wait(idle) == budget


@pytest.mark.parametrize(("seconds", "budget"), [(3.9, UDPU_BURST), (4.1, 125_000)])
def test_a_retransmit_request_restores_upstreams_limit_for_a_token_timeout(seconds, budget):
    sender = grown()
    sender.control.frames_requested(sender.now)
    sender.wait(seconds)
    assert sender.burst(UDPU_BURST, 0.001) == budget


def test_nothing_is_limited_or_measured_while_adaptive_window_is_off():
    sender = Sender(replace(KNET, adaptive_window=False))
    assert sender.burst(1_000_000, 2.0) == UNLIMITED
    sender.config = KNET
    assert sender.wait(1.0) == KNET_BURST


@pytest.mark.parametrize(("budget", "size"), [(60_000, 60_000), (60_002, 30_001), (239_996, 59_999), (240_005, 60_000)])
def test_only_a_budget_for_fewer_than_four_frames_is_divided_evenly(budget, size):
    assert even_frame_size(budget, 60_000) == size
