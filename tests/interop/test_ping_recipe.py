"""The manual's recipe for Pacemaker's ping agent works as it is printed. Needs pcs and crmsh."""

import pytest

from bench.pacemaker import client, recipe
from bench.pacemaker.cluster import started
from bench.pacemaker.scenarios import FAULTS
from bench.pacemaker.service import serve
from devtools.stack.failover import CLUSTERS

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(600)]


@pytest.mark.parametrize(("tool", "fault"), [("pcs", "loss-5"), ("crmsh", "mtu-large")])
def test_service_leaves_a_bad_port_without_a_fence(tool, fault, tmp_path):
    with started(CLUSTERS["three"], False, tmp_path) as cluster:
        cluster.lab.disable_offload()
        serve(cluster, FAULTS[fault].reply_bytes, tmp_path / "requests")
        recipe.apply(cluster, tool)
        FAULTS[fault].inject(cluster, cluster.victim)
        cluster.wait(lambda: cluster.running() - {cluster.victim.name}, "the service to move")
        cluster.wait(lambda: client.read_log(tmp_path / "requests")[-1].answered, "the service's replies")
        assert [event.kind for event in cluster.history()] == ["start", "stop", "start"]
