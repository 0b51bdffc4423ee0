"""docs/howto/migrating.md: an encrypted Corosync cluster with Pacemaker moves to corosyncd node by node, and back."""

import pytest

from tests.interop.clients import NODES
from tests.interop.labs import new_lab
from tests.interop.pacemaker_cluster import LOCATE, TOTEM, located, pacemaker_on, stop, wait_members
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


def replace_daemon(cluster, moved, *, upstream):
    """The steps of docs/howto/migrating.md on one node. The others keep quorum and the resource, and the file stays as it is."""
    other = cluster.others(moved)[0]
    file = moved.node.file.read_text()
    other.run("crm_attribute", "--node", moved.name, "--name", "standby", "--update", "on")
    other.poll(LOCATE, lambda output: located(output) not in ("", moved.name), "the resource on another node")
    stop(moved, "pacemaker", "corosync")
    for host in cluster.others(moved):
        wait_members(host, set(NODES) - {moved.node.number})
    moved.select_daemon(upstream=upstream)
    moved.start("corosync")
    for host in cluster.hosts:
        wait_members(host, NODES)
    assert bool(moved.processes("corosyncd: ")) != upstream
    assert moved.node.file.read_text() == file
    moved.start("pacemaker")
    other.run("crm_attribute", "--node", moved.name, "--name", "standby", "--delete")


@pytest.mark.parametrize("count", series([1, len(NODES)]), ids=["one node", "all nodes"])
def test_a_cluster_moves_to_corosyncd_node_by_node_and_back(count):
    with new_lab(len(NODES), upstream=NODES, totem=TOTEM) as lab, pacemaker_on(lab) as cluster:
        for upstream in (False, True):
            for host in cluster.hosts[:count]:
                replace_daemon(cluster, host, upstream=upstream)
                cluster.send(host)
