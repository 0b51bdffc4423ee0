"""Pacemaker with power fencing, under systemd: a resource never runs twice, and recovers no later than on Corosync.

Every scenario has a new encrypted cluster with the default timers, and strikes the node that runs the resource.
Run them on an idle machine. Select them by cluster and fault, as in ``-k "qdevice and cpg"``.
The logs are kept in pytest's temporary directory.
"""

import functools
from typing import NamedTuple

import pytest

from devtools.stack.failover import CLUSTERS, ENGINES, booted
from devtools.stack.history import now

pytestmark = pytest.mark.timeout(600)

TOLERANCE = {"hang": 1.5, "partition": 1.5}
"""Seconds. Both daemons wait for the same timers here, and the result varies with where the token was at the fault
(up to 0.7 s) and with whether Pacemaker's controller takes one of its one-second sleeps. Other faults have no tolerance."""
RECOVERY_LIMIT = 20.0
"""Seconds until a cluster that fences nobody must be stable. A stalled ring does not stop the resource, but exceeds this."""


class Outcome(NamedTuple):
    seconds: float
    """From the fault to the resource's last start; 0 if it kept running."""
    fenced: bool


@pytest.fixture(scope="module")
def measure(tmp_path_factory):
    @functools.cache
    def run(name, fault, *, upstream):
        logs = tmp_path_factory.mktemp(f"{name}-{fault}-{'upstream' if upstream else 'corosyncd'}")
        with booted(CLUSTERS[name], upstream, logs) as cluster:
            cluster.start()
            victim = cluster.victim
            struck = cluster.strike(fault)
            if fault in ("hang", "partition"):
                cluster.wait(lambda: cluster.running() - {victim.name}, "the resource on another node")
            else:  # A crashed node may recover before it is fenced.
                cluster.wait(cluster.is_stable, "a healthy cluster")
            assert set(cluster.history().hosts("off")) <= {victim.name}
            if cluster.has_device and fault == "kill" and not upstream:
                assert victim.node.logged("the links stay down for 2.25 s"), "the restarted daemon did not detect Pacemaker"
            last_start = cluster.history().find("start")[-1].time
            outcome = Outcome(max(0.0, last_start - struck), cluster.is_fenced(victim))
            if not outcome.fenced:
                assert now() - struck < RECOVERY_LIMIT, "the cluster was slow to become healthy"
                cluster.check_control()
            return outcome

    return run


@pytest.mark.parametrize("fault", ["kill", "hang", "partition", *ENGINES])
@pytest.mark.parametrize("cluster", CLUSTERS)
def test_resource_recovers_once_and_no_later_than_on_corosync(cluster, fault, measure, record_property):
    record_property("cluster", cluster)
    record_property("fault", fault)
    upstream = measure(cluster, "kill" if fault in ENGINES else fault, upstream=True)
    record_property("upstream", f"{upstream.seconds:.1f}")
    ours = measure(cluster, fault, upstream=False)
    record_property("corosyncd", f"{ours.seconds:.1f}")
    record_property("fenced", "yes" if ours.fenced else "no")
    assert not (fault in ENGINES and ours.fenced)
    assert ours.seconds <= upstream.seconds + TOLERANCE.get(fault, 0.0)
