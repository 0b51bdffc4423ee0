"""Repeated outages of one port count by their share of the time, with any timers. With knet, votequorum and three nodes."""

import pytest

from devtools.simulator.scenarios.comparison import world_of
from devtools.simulator.scenarios.scenario import command
from devtools.simulator.search.trial import DEFAULTS, run_trial
from tests.support.series import series

pytestmark = pytest.mark.extensive

STANDARD = "token=3650ms token_retransmits_before_loss_const=10"
CLOUD = "token=30s token_retransmits_before_loss_const=10"


def world(cluster, *faults, seconds):
    lines = (f"cluster delay=0.2ms services=yes links=1 {cluster}", *faults, f"compare for={seconds}s period=2s")
    return world_of([command(line) for line in lines])


def evictions(world, seed=1):
    trial = run_trial(world, DEFAULTS, seed)
    assert (trial.impact.harmed, trial.missed) == (0, ())
    return trial.evicted


def exhaustive(*values):
    return pytest.param(*values, marks=pytest.mark.exhaustive)


@pytest.mark.parametrize(
    ("timers", "down", "every", "seconds"),
    [
        *((STANDARD, 2, 4, 60), (STANDARD, 0.5, 1, 30), (STANDARD, 4, 8, 60), ("token=10s", 5, 22, 130), (CLOUD, 10, 55, 230)),
        *(exhaustive(timers, down, 2 * down, 1200) for timers in (STANDARD, "token=10s", CLOUD) for down in (0.5, 1, 2, 4)),
        exhaustive(CLOUD, 30, 60, 1200),
    ],
)
def test_port_that_is_down_for_up_to_half_of_the_time_stays(timers, down, every, seconds):
    assert evictions(world(timers, f"isolate 3 for={down}s every={every}s", seconds=seconds)) == ()


@pytest.mark.parametrize("seed", series(range(1, 11), in_ci=2))
def test_guest_that_loses_its_packets_during_a_snapshot_stays(seed):
    """The pauses' lengths are those that VMware has published."""
    faults, start = [], 0.0
    for pause in (3.7, 0.6, 2.2, 1.8, 0.6, 2.7):
        faults += [f"@{start}s {verb} 3 for={pause}s" for verb in ("pause-a-machine", "isolate")]
        start += pause + 2
    assert evictions(world(f"{STANDARD} arp=yes", *faults, seconds=30), seed) == ()


@pytest.mark.parametrize(
    ("timers", "down"),
    [
        *((STANDARD, 0.6), (STANDARD, 3), (STANDARD, 4.5), (STANDARD, 6), ("token=10s", 3), (CLOUD, 45)),
        *(exhaustive(CLOUD, down) for down in (1.5, 6, 15, 36)),
    ],
)
def test_port_that_is_down_for_three_quarters_leaves_after_its_second_outage_or_within_twice_the_timeouts(timers, down):
    limit = max(7 / 3 * down + 1, 2 * world(timers, seconds=10).timeouts)
    ((time, node),) = evictions(world(timers, f"isolate 3 for={down}s every={down / 0.75}s", seconds=limit + 5))
    assert (node, time < limit) == (3, True)


@pytest.mark.parametrize("seed", series(range(1, 25), in_ci=8))
def test_port_without_carrier_leaves_after_its_second_outage(seed):
    """The lengths cover every phase of the ARP requests, which release the node's replies up to a second late."""
    down = 4.4 + seed * 5 % 24 / 24
    sick = world(f"{STANDARD} arp=yes", f"isolate 3 carrier=no for={down}s every={down + 1.2}s", seconds=20)
    ((time, node),) = evictions(sick, seed)
    assert (node, time < 14) == (3, True)
