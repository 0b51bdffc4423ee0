"""After everyday work and oversights, the verdict on a failover comes true when a host loses power."""

import pytest

from devtools.campaigns.plugs import trial


@pytest.mark.campaign(seeds=1)
def test_the_verdict_comes_true(seed, logs, record_property):
    for members, verdict in trial.run(seed, print, logs):
        record_property("plug", f"{members} nodes: {verdict}")
