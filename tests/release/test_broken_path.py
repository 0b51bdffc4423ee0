"""Pacemaker with power fencing, on the compiled build as ``corosyncctl setup`` configures it: a broken path costs one node."""

import subprocess

import pytest

from corosynclab.node import PACKAGES
from devtools.stack.failover import CLUSTERS, booted
from devtools.stack.history import now
from tests.release.default_cluster import runs_compiled, set_up

pytestmark = pytest.mark.timeout(1800)

WATCH_SECONDS = 45.0
"""Several rounds of the token and consensus timeouts, in which the membership could turn against the other end."""


@pytest.fixture(scope="module")
def packages():
    subprocess.run(["make", "build/compiled"], cwd=PACKAGES, check=True)
    return PACKAGES / "build/compiled"


def kept_quorum(node):
    """A node that is evicted briefly may escape the fence, but would have stopped its resources."""
    log = node.output.with_name("pacemaker.log").read_text()
    return "Quorum acquired" in log and "Quorum lost | membership" not in log


@pytest.mark.parametrize("fence_delay", [0, 30])
@pytest.mark.parametrize(("one", "other"), [(1, 2), (1, 3), (2, 3)])
def test_only_one_end_is_fenced_even_if_it_boots_again(one, other, fence_delay, packages, tmp_path):
    with booted(CLUSTERS["three"], False, tmp_path, packages) as cluster:
        set_up(cluster)
        cluster.start()
        assert all(runs_compiled(host) for host in cluster.hosts)
        delay = ("--set-parameter=pcmk_delay_base", f"--parameter-value={fence_delay}s")
        cluster.controller.node.run("crm_resource", "--resource=switch", *delay)
        cluster.wait(cluster.is_stable, "a healthy cluster")

        cluster.lab[one].faults.block(other)
        cluster.lab[other].faults.block(one)
        cluster.wait(lambda: len(cluster.nodes) < len(cluster.hosts), "a fence")
        cluster.wait(cluster.is_stable, "a healthy cluster")
        (fenced,) = (host for host in cluster.hosts if cluster.is_fenced(host))
        (survivor,) = {one, other} - {fenced.node.number}
        assert kept_quorum(cluster.lab[survivor])

        fenced.boot(services=False)
        fenced.start("pacemaker")
        cluster.wait(lambda: "Ring ID" in fenced.output("corosync-quorumtool -s"), "the fenced node's daemon")
        until = now() + WATCH_SECONDS + fence_delay
        cluster.wait(lambda: now() >= until, "the end of the observation")
        events = cluster.history()
        assert {event.host for event in events if event.kind != "start"} == {fenced.name}, events
        assert cluster.running() - {fenced.name}, events
        assert kept_quorum(cluster.lab[survivor])
        cluster.wait(cluster.is_stable, "a healthy cluster")
