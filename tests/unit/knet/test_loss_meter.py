"""The loss meter counts lasting loss and flapping, and not an outage, a pause or a closed port."""

import pytest

from corosyncd.knet.loss_meter import HEAVY, LossMeter

STEP = 0.1
TIMEOUTS = 8.0
CLEAN = "." * 64


def metered(pattern):
    """Each character is a ping: answered promptly (.) or late (s), lost (x), or refused (r)."""
    meter = LossMeter()
    for index, outcome in enumerate(pattern, 1):
        meter.ping(index * STEP, TIMEOUTS)
        if outcome in ".s":
            meter.pong(index * STEP, index * STEP + (0.2 if outcome == "s" else 0.001), TIMEOUTS)
        elif outcome == "r":
            meter.refused()
    return meter


def measure(pattern):
    return metered(pattern).measure(len(pattern) * STEP, TIMEOUTS)


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        pytest.param(".x" * 100 + ".", 64, id="half"),
        pytest.param(".xxx" * 50 + ".", 96, id="three quarters"),
        pytest.param(".xxx" * 50 + "." * 70, 0, id="repaired"),
        pytest.param(".xxx" * 50 + "x" * 330, 0, id="gone for four times the timeouts"),
        pytest.param("x" * 50 + ".", 0, id="not yet started"),
        pytest.param("." + "sxxx" * 50 + "s", 96, id="behind a queue"),
        pytest.param(".xxr" * 50 + ".", 0, id="crash loop"),
        pytest.param("." + "x" * 15 + ".", 12, id="short outage"),
        pytest.param("." + "x" * 200 + ".", HEAVY // 2, id="long outage"),
    ],
)
def test_lost_pings(pattern, expected):
    assert metered(pattern).lost == expected


@pytest.mark.parametrize(
    ("pattern", "lasting"),
    [
        pytest.param("x.x.xx..." * 13, True, id="25 % in each direction"),
        pytest.param("x...." * 100, False, id="10 % in each direction"),
        pytest.param("xxxx." * 17, True, id="heavy"),
        pytest.param("xxxx." * 15, False, id="heavy, within the timeouts"),
        pytest.param("x" + "." * 30 + "xxxx." * 15, False, id="the same after an unrelated loss"),
        pytest.param("xxxx." * 15 + "." * 12, False, id="ended"),
        pytest.param("x" * 200 + ".", False, id="one outage"),
        pytest.param(("x" * 48 + "." * 12) * 2 + "x" * 48 + ".", True, id="flapping"),
    ],
)
def test_which_loss_is_lasting(pattern, lasting):
    assert measure(CLEAN + pattern).lasting is lasting


@pytest.mark.parametrize(
    ("pattern", "latest"),
    [
        pytest.param("xx." * 30 + CLEAN, 0, id="repaired"),
        pytest.param("x..." * 16, 0.25, id="still lossy"),
        pytest.param("x" * 20 + CLEAN, 1, id="soon after an outage"),
        pytest.param("x" * 20 + "." * 82, 0, id="the timeouts after an outage"),
    ],
)
def test_what_proves_a_link_clean(pattern, latest):
    assert measure(CLEAN + pattern).latest == latest


def test_few_pings_prove_nothing():
    assert measure("." * 63).latest == 1


def test_unanswered_pings_count_against_a_reference_but_do_not_make_it_a_suspect():
    meter = metered(CLEAN + "x" * 40)
    assert (meter.measure(10.4, TIMEOUTS).current > 0.3, meter.suspect, meter.losing) == (True, False, False)


@pytest.mark.parametrize(
    ("pattern", "losing"),
    [
        pytest.param(CLEAN + "x." * 5, True, id="five of twelve"),
        pytest.param(CLEAN + "x." * 5 + "..." * 2, False, id="a burst has ended"),
        pytest.param("." + "x." * 40 + "..." * 2, True, id="a lucky stretch in heavy loss"),
        pytest.param("." + "x." * 40 + "..." * 3, False, id="heavy loss has ended"),
    ],
)
def test_a_link_is_losing_through_a_lucky_stretch_only_if_its_loss_is_heavy(pattern, losing):
    assert metered(pattern).losing is losing


def test_paused_peer_and_duplicate_replies_lose_nothing():
    meter = LossMeter()
    for index in range(1, 100):
        meter.ping(index * STEP, TIMEOUTS)
    for index in range(2, 200):
        meter.pong(index // 2 * STEP, 10.0, TIMEOUTS)
    assert meter.lost == 0
