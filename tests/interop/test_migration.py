"""docs/howto/migrating.md: an encrypted Corosync cluster with Pacemaker moves to corosyncd node by node, and back."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from corosynclab import Lab
from tests.interop.clients import NODES
from tests.interop.pacemaker import Pacemaker, missing_packages
from tests.interop.test_pacemaker import LOCATE, PRIMITIVE, RESOURCE, Cluster, located

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

TOTEM = {"transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha256", "token": 1000}


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Three nodes of Corosync with Pacemaker, and a resource that is started on one of them."""
    missing = missing_packages()
    if missing:
        pytest.fail(f"these tests need {'; '.join(missing)}", pytrace=False)
    with Lab(len(NODES), namespaces=True, upstream=NODES, totem=TOTEM) as lab, contextlib.ExitStack() as stack:
        lab.start()
        members = [Pacemaker(node) for node in lab]
        cluster = Cluster({node.name: node for node in members}, ())
        for node in members:
            stack.callback(node.close)
            node.start()
        cluster.wait_online()
        members[0].run("cibadmin", "--create", "--scope", "resources", "--xml-text", PRIMITIVE)
        members[0].wait(LOCATE, located, "the resource started")
        yield cluster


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


def test_a_cluster_moves_to_corosyncd_node_by_node_and_back(cluster: Cluster) -> None:
    for upstream in (False, True):
        for name, node in cluster.nodes.items():
            replace_daemon(cluster, name, upstream=upstream)
            node.run("crm_resource", "--resource", RESOURCE, "--move", "--node", name)
            node.wait(LOCATE, lambda output, name=name: located(output) == name, "the resource moved here")  # type: ignore[misc]
            node.run("crm_resource", "--resource", RESOURCE, "--clear")
