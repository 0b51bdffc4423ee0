"""The check of Pacemaker's resources in the campaign that lets hosts join and leave clusters."""

from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from devtools.campaigns.changes.world import Cluster, World


@pytest.mark.parametrize(
    ("observations", "is_fault"),
    [
        pytest.param([{"new": set()}, {"new": {"own"}, "old": {"own"}}], False, id="a newcomer boots first"),
        pytest.param([{"new": set(), "old": {"own"}}], True, id="it does not get the CIB"),
        pytest.param([{"new": {"foreign"}}], True, id="it brings another CIB"),
        pytest.param([{"new": set(), "old": set()}], True, id="it erases the CIB"),
        pytest.param([{"new": {"own"}, "old": {"own"}}, {"new": set()}], True, id="it loses the CIB later"),
        pytest.param([{"old": set()}], True, id="a member loses the CIB"),
    ],
)
def test_only_a_newcomer_that_has_met_no_member_may_lack_the_service(observations, is_fault):
    world = World([Mock()], print)
    world.clusters.append(Cluster("cluster", "own", ["old", "new"], has_service=True))
    world.newcomers.add("new")
    for services in observations[:-1]:
        world.check_services(services)
    with pytest.raises(AssertionError, match="has the resources") if is_fault else nullcontext():
        world.check_services(observations[-1])
