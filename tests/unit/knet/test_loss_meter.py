"""The loss meter counts lasting loss, and not an outage, a pause, congestion or a closed port."""

import pytest

from corosyncd.knet.loss_meter import LOSSY, LossMeter

STEP = 0.05


def measure(pattern):
    """Each character is a ping: answered promptly (.) or late (s), lost (x), or refused (r)."""
    meter = LossMeter()
    for index, outcome in enumerate(pattern, 1):
        meter.ping(index * STEP)
        if outcome in ".s":
            meter.pong(index * STEP, index * STEP + (0.2 if outcome == "s" else 0.001))
        elif outcome == "r":
            meter.refused()
    return meter


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        pytest.param(".x" * 50 + ".", 32, id="half"),
        pytest.param(".xxx" * 50 + ".", 48, id="three quarters"),
        pytest.param(".xxx" * 50 + "." * 64, 0, id="repaired"),
        pytest.param(".xxx" * 50 + "x" * 1300, 0, id="gone for a minute"),
        pytest.param("x" * 50 + ".", 0, id="not yet started"),
        pytest.param("." + "sxxx" * 50 + ".", 0, id="full queue"),
        pytest.param("." + "sx" * 2000 + "s", 32, id="longer route"),
        pytest.param(".xxr" * 50 + ".", 0, id="crash loop"),
    ],
)
def test_lost_pings(pattern, expected):
    assert measure(pattern).lost == expected


@pytest.mark.parametrize(
    ("pattern", "lost", "unanswered"),
    [
        pytest.param("x" * 30, 0, 30, id="no reply yet"),
        pytest.param(("x" * 40 + ".") * 2, 24, 62, id="rare replies"),
        pytest.param("x" * 100 + "." * 64, 0, 0, id="past outage"),
        pytest.param("sxxx" * 50 + ".", 0, 48, id="late replies"),
    ],
)
def test_unanswered_pings_include_every_gap(pattern, lost, unanswered):
    meter = measure("." * 64 + pattern)
    assert (meter.lost, meter.unanswered()) == (lost, unanswered)


def test_pings_before_the_peer_has_started_are_not_missed():
    assert measure("x" * 50 + ".").unanswered() == 0


def test_one_outage_of_any_length_is_not_loss():
    assert 0 < measure("." + "x" * 2000 + ".").lost < LOSSY


def test_paused_peer_and_duplicate_replies_lose_nothing():
    meter = LossMeter()
    for index in range(1, 100):
        meter.ping(index * STEP)
    for index in range(2, 200):
        meter.pong(index // 2 * STEP, 10.0)
    assert meter.lost == 0
