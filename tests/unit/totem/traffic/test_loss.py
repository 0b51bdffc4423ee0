"""The timer for a late token, and the detection of retransmits that are lost too."""

from collections import deque
from itertools import pairwise
from math import inf

import pytest

from corosyncd.totem.ring import State
from corosyncd.totem.traffic.loss import FrameLoss, RotationTimer
from corosyncd.totem.wire import FrameType
from tests.support.totem_cluster import Cluster, formed


def rotate(timer, now, seconds, lossy=False):
    timer.sent(now)
    timer.returned(now + seconds, lossy)


def test_the_timeout_is_two_mean_rotations_and_four_milliseconds():
    timer = RotationTimer()
    timer.returned(5.0, False)
    assert timer.timeout() == inf
    rotate(timer, 10.0, 0.010)
    assert timer.timeout() == pytest.approx(0.024)
    rotate(timer, 11.0, 0.018)
    assert timer.timeout() == pytest.approx(0.026)
    timer.returned(20.0, False)  # After a hold, which is not a sample.
    assert timer.timeout() == pytest.approx(0.026)


def test_a_rotation_too_short_for_the_clock_is_a_sample():
    timer = RotationTimer()
    assert (timer.retries, timer.cancelling) == (0, False)
    rotate(timer, 1.0, 0.0)
    assert timer.timeout() == pytest.approx(0.004)
    rotate(timer, 2.0, 0.008)
    assert timer.timeout() == pytest.approx(0.006)


def test_one_slow_rotation_counts_as_two_timeouts():
    timer = RotationTimer()
    rotate(timer, 0.0, 0.010)
    timer.retries, timer.cancelling = 5, True
    rotate(timer, 1.0, 3.0)
    assert timer.timeout() == pytest.approx(2 * (0.010 + (0.048 - 0.010) / 8) + 0.004)
    assert not timer.cancelling


def test_while_frames_are_lost_only_a_token_that_was_not_retransmitted_is_timed():
    timer = RotationTimer()
    rotate(timer, 0.0, 0.010)
    timer.retries = 1
    rotate(timer, 1.0, 0.034, lossy=True)
    timer.returned(2.0, False)
    assert timer.timeout() == pytest.approx(0.024)
    rotate(timer, 3.0, 0.018, lossy=True)
    assert timer.timeout() == pytest.approx(0.026)


@pytest.mark.parametrize(
    ("commit", "mean"), [(0.05, 0.05), (0.001, 0.01), (0.7, 0.01)], ids=["longer", "shorter", "retransmitted"]
)
def test_the_commit_token_only_raises_the_mean(commit, mean):
    timer = RotationTimer()
    rotate(timer, 1.0, 0.01)
    timer.sent(2.0)
    timer.commit_returned(2.0 + commit, 0.5)
    timer.returned(9.0, lossy=False)  # The first token was not sent by this node, so it gives no sample.
    assert timer.timeout() == pytest.approx(2 * mean + 0.004)


def test_a_late_token_is_retransmitted_at_doubling_intervals_up_to_the_regular_timer():
    cluster = formed(3)
    cluster[1].send(b"busy")
    cluster.run_until(lambda: cluster[3].messages)
    cluster.kill(2)
    cluster.run(0.002)
    cluster[1].sent.clear()
    cluster.run(2.5)
    times = [at for at, _receiver, frame in cluster[1].sent if frame[3] == FrameType.ORF_TOKEN]
    gaps = [later - earlier for earlier, later in pairwise(times)]
    assert [later / earlier for earlier, later in pairwise(gaps[:5])] == pytest.approx([2] * 4)
    assert len(times) < 12


class DistantCluster(Cluster):
    """Frames to and from the last node take 25 ms."""

    def __init__(self, count):
        super().__init__(count)
        self.in_flight = deque()

    def transmit(self, sender, receiver, frame):
        if len(self.nodes) in (sender, receiver):
            self.in_flight.append((self.now + 0.025, sender, receiver, frame))
        else:
            super().transmit(sender, receiver, frame)

    def step(self):
        while self.in_flight and self.in_flight[0][0] <= self.now:
            super().transmit(*self.in_flight.popleft()[1:])
        return super().step() or bool(self.in_flight)


@pytest.mark.extensive
@pytest.mark.parametrize("count", [2, 4])
def test_a_distant_new_member_causes_no_retransmits(count):
    """Corosync counts duplicates as idle visits, and would hold the token in the middle of the recovery."""
    cluster = DistantCluster(count)
    near = tuple(range(1, count))
    cluster.start(near)
    cluster.run_until(lambda: cluster.formed(near))
    cluster.run(1.0)
    for node in near:
        cluster[node].sent.clear()
    cluster.start([count])
    cluster.run_until(lambda: cluster.formed((*near, count)))
    for node in cluster.nodes.values():
        tokens = [frame for _at, _receiver, frame in node.sent if frame[3] == FrameType.ORF_TOKEN]
        assert len(tokens) == len(set(tokens)) > 0


@pytest.mark.parametrize("joins", [False, True])
def test_a_member_of_a_new_ring_retransmits_the_first_token_that_it_forwards_early(joins):
    cluster = formed(3)
    cluster.kill(3)
    if joins:
        cluster.run_until(lambda: cluster.formed((1, 2)))
        cluster.restart(3)
    cluster.run_until(lambda: cluster[2].ring.state is State.RECOVERY)
    cluster[2].sent.clear()
    cluster.passes = lambda sender, receiver, frame: sender != 2 or frame[3] != FrameType.ORF_TOKEN
    cluster.run(0.1)
    assert sum(frame[3] == FrameType.ORF_TOKEN for _at, _receiver, frame in cluster[2].sent) > 1


def test_a_retransmitted_commit_token_does_not_delay_early_retransmits():
    cluster = formed(3)
    cluster.kill(3)
    cluster.run_until(lambda: cluster.formed((1, 2)))
    cluster.passes = lambda sender, receiver, frame: sender != 3 or frame[3] != FrameType.COMMIT_TOKEN
    cluster.restart(3)
    cluster.run_until(lambda: cluster[3].ring.state is State.COMMIT)
    cluster.run(0.1)
    cluster.passes = lambda sender, receiver, frame: sender != 2 or frame[3] != FrameType.ORF_TOKEN
    cluster.run_until(lambda: cluster[2].ring.state is State.RECOVERY)
    cluster[2].sent.clear()
    cluster.run(0.1)
    assert sum(frame[3] == FrameType.ORF_TOKEN for _at, _receiver, frame in cluster[2].sent) > 1


def test_loss_is_persistent_from_the_third_retransmit_of_one_frame():
    loss, frame, other = FrameLoss(), b"frame", b"other"
    assert not loss.attempts
    seen = []
    for retransmitted in (frame, frame, other, other, other, b"", other):
        loss.visit(retransmitted)
        seen.append((loss.attempts > 0, loss.persistent))
    assert seen == [(True, False)] * 4 + [(True, True), (False, False), (True, False)]


def test_each_kind_of_loss_is_reported_ten_times_a_second_at_most():
    loss = FrameLoss()
    assert [loss.should_report(now) for now in (1.0, 1.09, 1.11)] == [True, False, True]
    for _ in range(3):
        loss.visit(b"frame")
    assert [loss.should_report(now) for now in (1.12, 1.13)] == [True, False]
