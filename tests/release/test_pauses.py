"""A Pacemaker cluster with power fencing, exactly as ``corosyncctl setup`` configures it, beside a node that keeps pausing.

Run it on an idle machine. ``-k compiled`` selects the compiled build, which is made if it is out of date.
"""

import subprocess
import time

import pytest

from corosynclab import faults
from corosynclab.node import PACKAGES
from devtools.stack.failover import CLUSTERS, booted
from tests.release.default_cluster import runs_compiled, set_up

pytestmark = pytest.mark.timeout(1800)

PAUSES = 5
PAUSE_SECONDS = 5.5
"""With Corosync's defaults, three nodes lose the token after 3.65 s, and drop a silent node after 8 s."""


@pytest.fixture(params=["pure", "compiled"])
def packages(request):
    if request.param == "pure":
        return PACKAGES
    subprocess.run(["make", "build/compiled"], cwd=PACKAGES, check=True)
    return PACKAGES / "build/compiled"


def ring_id(host):
    (line,) = (line for line in host.output("corosync-quorumtool -s").splitlines() if line.startswith("Ring ID"))
    return line


def pause(host):
    """Stop the executive, and leave Pacemaker running to act on it."""
    with faults.pause(host.main_pid()):
        time.sleep(PAUSE_SECONDS)
        assert host.powered


def test_pauses_fence_nobody_and_a_crash_moves_the_resource(packages, tmp_path):
    with booted(CLUSTERS["three"], False, tmp_path, packages) as cluster:
        set_up(cluster)
        cluster.start()
        victim, undisturbed = cluster.victim, cluster.history()
        assert {runs_compiled(host) for host in cluster.hosts} == {packages != PACKAGES}
        for number in range(1, PAUSES + 1):
            ring = ring_id(cluster.controller)
            pause(victim)
            cluster.wait(cluster.is_stable, "a healthy cluster")
            assert cluster.history() == undisturbed, f"pause {number} fenced a node or moved the resource"
            assert ring_id(cluster.controller) != ring, f"pause {number} did not outlast the token timeout"

        victim.crash()
        cluster.wait(lambda: cluster.running() - {victim.name}, "the resource on another node")
        assert [host for host in cluster.hosts if cluster.is_fenced(host)] == [victim]
