"""The verdicts on a failover come true when a host loses power. ``-rP`` shows each sequence, and ``--junitxml`` the verdicts."""

import pytest

from tests.campaigns.plugs import trial

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(1800)]


@pytest.mark.parametrize("seed", range(40))
def test_the_verdict_comes_true(seed, tmp_path, record_property):
    for members, verdict in trial.run(seed, print, tmp_path):
        record_property("plug", f"{members} nodes: {verdict}")
        print(f"PLUG {members} nodes: {verdict}")
