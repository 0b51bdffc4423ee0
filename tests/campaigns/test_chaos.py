"""Rings of real daemons under random faults keep the properties that clients can observe, and neither crash nor leak."""

import pytest

from devtools.campaigns.chaos.soak import Soak
from devtools.campaigns.chaos.trial import Plan, Trial

RINGS = {"knet": (3, 2, "knet"), "udpu": (5, 0, "udpu"), "small": (2, 1, "udpu")}
"""The numbers of corosyncd and Corosync nodes, and the transport. CI runs the small ring."""
SHOWN_LIMIT = 8

pytestmark = pytest.mark.pure  # The build under test starts with aged counters.


def check(outcome):
    print(*outcome.report(), sep="\n")
    assert not outcome.violations, "\n".join(outcome.violations[:SHOWN_LIMIT])
    assert outcome.replies, "no quorum reply was checked"


@pytest.mark.campaign(seeds=1, minutes=20)
def test_soak(seed, minutes, compiled, logs):
    """Memory levels off, and knet's sequence numbers wrap. A run that is too short to show that fails."""
    check(Soak(Plan(seed, minutes, 4, 1, "knet", compiled), logs, print).run())


@pytest.mark.campaign(seeds=1, minutes=1)
@pytest.mark.parametrize("ring", RINGS)
def test_random_faults(seed, ring, minutes, logs):
    check(Trial(Plan(seed, minutes, *RINGS[ring]), logs, print).run())
