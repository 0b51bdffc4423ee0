"""After ordinary damage to a host of a real stack, a ``doctor --ssh`` without warnings is followed by a working service."""

import time
from random import Random

import pytest

from tests.release import spare_host
from tests.release.services import fenced_site


@pytest.mark.campaign(seeds=1, minutes=2)
def test_a_failover_works_unless_doctor_warns(seed, minutes, tmp_path, logs, record_property):
    """The plugs end when the time is over, or when every damage has had its turn."""
    random, errors = Random(seed), []
    with fenced_site(tmp_path, logs) as site:
        site.start_services()
        active, end = "node1", time.monotonic() + 60 * minutes
        for damage in spare_host.damages(random):
            plug = spare_host.pull(site, active, damage, random)
            record_property("plug", str(plug))
            if error := plug.error():
                errors.append(f"{error}: {plug}")
            if damage is None and time.monotonic() > end:
                break
            spare_host.rejoin(site, active, plug)
            active = site.peer(active)
    assert not errors
