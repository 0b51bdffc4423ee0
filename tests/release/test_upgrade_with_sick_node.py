"""A cluster of five is upgraded node by node while node 5 is kept out. Old and new members must agree on that at every step."""

import sys
import time

import pytest

from corosynclab import Lab
from corosynclab.node import PACKAGES
from libquorum import QuorumNotification
from tests.release.cache import commit
from tests.release.packages import EARLIER, INTRUSIVE

pytestmark = pytest.mark.timeout(600)

HEALTHY, SICK = (1, 2, 3, 4), 5
TIMERS = {"token": 3000, "token_coefficient": 0}
WATCHED = 14.0
"""Seconds for which each mix of versions is observed: twice ``token`` plus ``consensus``."""


def memberships(node, seconds):
    """Return the memberships that a node has during this time."""
    seen, deadline = set(), time.monotonic() + seconds
    with node.quorum() as quorum:
        while (remaining := deadline - time.monotonic()) > 0:
            if isinstance(event := quorum.next_event(remaining), QuorumNotification):
                seen.add(tuple(sorted(event.members)))
    return seen


def upgrade_while_it_stays_out(lab, order):
    lab.wait_ring(HEALTHY)
    lab[SICK].wait_members([SICK], quorate=False)
    # This also outlasts the sick node's last gather, whose joins a restarted member would take for a request to be admitted.
    assert memberships(lab[1], WATCHED) == {HEALTHY}, "before the upgrade"
    admissions = lab[SICK].logged("Members joined")
    lab.packages = PACKAGES
    for number in order:
        assert lab[number].stop() == 0
        lab[number].start()
        lab[number].wait_ready()
        lab.wait_ring(HEALTHY)
        assert memberships(lab[1], WATCHED) == {HEALTHY}, f"after the upgrade of node {number}"
    assert lab[SICK].logged("Members joined") == admissions + 1  # Its own restart, into a ring of one.


@pytest.mark.parametrize("build", [EARLIER, INTRUSIVE])
def test_hold_down_lasts_until_it_is_released(build):
    totem = TIMERS | {"quarantine_hold": 600_000}
    with Lab(5, namespaces=True, packages=commit(build), totem=totem) as lab:
        lab.start()
        for _ in range(2):
            lab.wait_ring([*HEALTHY, SICK])
            with lab.cut(SICK):
                lab.wait_ring(HEALTHY)
        lab[SICK].wait_logged("(this node) is quarantined")
        upgrade_while_it_stays_out(lab, (1, 3, SICK, 2, 4))
        lab[2].run(sys.executable, "-P", "-m", "corosyncctl", "quarantine", "release", str(SICK))
        lab.wait_ring([*HEALTHY, SICK])


@pytest.mark.parametrize(("permille", "upgraded"), [(900, ()), (400, (4,))], ids=["1.1.0 evicts it", "1.1.0 would carry it"])
def test_lossy_node_stays_out_until_its_repair(permille, upgraded):
    with Lab(5, namespaces=True, packages=commit(INTRUSIVE), totem=TIMERS) as lab:
        lab.start()
        lab.packages = PACKAGES
        for number in upgraded:  # Node 4 is the judge.
            assert lab[number].stop() == 0
            lab.start(number)
        with lab.degrade(SICK, permille):
            upgrade_while_it_stays_out(lab, [number for number in (1, 3, SICK, 2, 4) if number not in upgraded])
        lab.wait_ring([*HEALTHY, SICK])
