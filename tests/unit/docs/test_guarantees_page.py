"""The bounds and watchdog timeouts in docs/reference/guarantees.md follow from the timer profiles."""

import re

import pytest

from corosyncctl.cluster.timers import PROFILES, Timers
from corosyncctl.guard.sbd import advised_timeouts
from corosyncd.config.defaults import default_number
from corosyncd.config.ring_parameters import derive
from corosyncsim.checkers.quorum_overlap import clean_bound, general_bound
from corosyncsim.record.history import Timing
from tests.support.checkout import ROOT

PAGE = (ROOT / "docs/reference/guarantees.md").read_text()
FORMING = 0.25
SYNC_TIMEOUT_MS = default_number("quorum.device.sync_timeout")
SYNC_TIMEOUT = SYNC_TIMEOUT_MS / 1000


def timing(name, device=0.0):
    config = derive(PROFILES[name].totem, 3)
    return Timing(config.token + config.consensus, config.hold, FORMING, device, lossless=True, links=1)


def numbers(heading, label):
    """Return the numbers in the first row with this label below a heading."""
    row = PAGE.partition(f"### {heading}\n")[2].partition(f"| {label} |")[2].partition("\n")[0]
    return [float(number) for number in re.findall(r"\d+(?:\.\d+)?", row)]


@pytest.mark.parametrize("name", PROFILES)
def test_bounds_are_those_of_the_checker(name):
    plain = timing(name)
    expected = [plain.round, clean_bound(plain), general_bound(plain), general_bound(timing(name, SYNC_TIMEOUT))]
    assert numbers("Bounds", f"`{name}`") == pytest.approx(expected, abs=0.06)


@pytest.mark.parametrize("device", [0.0, SYNC_TIMEOUT])
@pytest.mark.parametrize("name", PROFILES)
def test_sbd_timeouts_follow_the_rules(name, device):
    *_, watchdog, reaction, bound, total, chosen = numbers("sbd", f"`{name}`" + " with a quorum device" * bool(device))
    assert watchdog >= timing(name).round + 4
    assert watchdog > device
    assert (watchdog, chosen) == advised_timeouts(Timers(round(timing(name).round * 1000), bool(device), 0, SYNC_TIMEOUT_MS))
    assert bound == pytest.approx(general_bound(timing(name, device)), abs=0.06)
    assert chosen >= total == pytest.approx(watchdog + reaction + bound)


@pytest.mark.parametrize("name", PROFILES)
def test_proxmox_examples_use_the_failover_time(name):
    renewal, failover, total, *_ = numbers("Proxmox VE", f"`{name}`")
    assert (failover, total) == (round(timing(name).round), renewal + failover)
