"""docs/howto/migrating.md: an encrypted Corosync cluster with Pacemaker moves to corosyncd node by node, and back."""

from __future__ import annotations

import pytest

from tests.interop.clients import NODES
from tests.interop.labs import running_lab
from tests.interop.pacemaker_cluster import LOCATE, TOTEM, Cluster, located, pacemaker_on
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


def replace_daemon(cluster: Cluster, name: str, *, upstream: bool) -> None:
    """The steps of docs/howto/migrating.md on one node. The others keep quorum and the resource, and the file stays as it is."""
    moved, other = cluster.nodes[name], cluster.others(name)[0]
    file = moved.node.file.read_text()
    other.run("crm_attribute", "--node", name, "--name", "standby", "--update", "on")
    other.wait(LOCATE, lambda output: located(output) not in ("", name), "the resource on another node")
    moved.stop()
    assert moved.node.stop() == 0
    for node in cluster.others(name):
        node.node.wait_members(set(NODES) - {moved.node.number}, quorate=True)
    moved.node.upstream = upstream
    moved.node.start()
    for node in cluster.nodes.values():
        node.node.wait_members(NODES, quorate=True)
    assert moved.node.file.read_text() == file
    moved.start()
    other.run("crm_attribute", "--node", name, "--name", "standby", "--delete")
    cluster.wait_online()


@pytest.mark.parametrize("numbers", series([(1,), NODES]), ids=["one node", "all nodes"])
def test_a_cluster_moves_to_corosyncd_node_by_node_and_back(numbers: tuple[int, ...]) -> None:
    with running_lab(len(NODES), upstream=NODES, totem=TOTEM) as lab, pacemaker_on(lab) as cluster:
        for upstream in (False, True):
            for number in numbers:
                replace_daemon(cluster, f"node{number}", upstream=upstream)
                cluster.send(f"node{number}")
