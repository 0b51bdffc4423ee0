"""The distribution's unmodified Pacemaker runs a resource on corosyncd rings and on a ring with one upstream node.

Pacemaker uses most of the daemon's services: cmap for the node list, cpg for messaging, quorum for membership, and cfg for
shutdown notification. Every test leaves three nodes online and the resource started.
"""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterator

import pytest

from coroipc.errors import Status
from corosynclab import wait_until
from tests.interop.clients import NODES
from tests.interop.labs import ring_id, running_lab
from tests.interop.pacemaker import Pacemaker
from tests.interop.pacemaker_cluster import (
    LOCATE,
    MONITOR,
    TOTEM,
    Cluster,
    located,
    online,
    pacemaker_on,
)
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

RINGS: dict[str, tuple[int, ...]] = {"node 3 is upstream": (3,), "corosyncd": ()}
"""The numbers of the upstream nodes in each ring."""


def controller(output: str) -> str:
    """The designated controller's name in the output of ``crm_mon -1``; empty while there is none."""
    named = re.search(r"\* Current DC: (node\d+)", output)
    return named[1] if named else ""


@pytest.fixture(scope="module", params=series(RINGS))
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with running_lab(len(NODES), upstream=RINGS[request.param], totem=TOTEM) as lab, pacemaker_on(lab) as cluster:
        yield cluster


def test_every_node_names_the_same_controller_in_a_partition_with_quorum(cluster: Cluster) -> None:
    cluster.wait_online()
    answers = [node.run(*MONITOR.split()) for node in cluster.nodes.values()]
    assert [online(answer) for answer in answers] == [set(cluster.nodes)] * len(answers)
    assert {controller(answer) for answer in answers} <= set(cluster.nodes)
    assert len({controller(answer) for answer in answers}) == 1


def test_every_node_knows_the_members_and_itself(cluster: Cluster) -> None:
    for number, node in zip(NODES, cluster.nodes.values(), strict=True):
        assert sorted(node.run("crm_node", "-l").splitlines()) == [f"{each} node{each} member" for each in NODES]
        assert set(node.run("crm_node", "-p").split()) == set(cluster.nodes)
        assert node.run("crm_node", "-i").strip() == str(number)
        assert node.run("crm_node", "-n").strip() == node.name
        assert node.run("crm_node", "-q").strip() == "1"


def test_every_node_finds_the_resource_on_the_same_node(cluster: Cluster) -> None:
    place = cluster.wait_settled()
    assert {located(node.run(*LOCATE.split())) for node in cluster.nodes.values()} == {place}


def test_the_daemon_does_not_stop_while_pacemaker_forbids_it(cluster: Cluster) -> None:
    for node in cluster.nodes.values():
        refusal = node.node.run("corosync-cfgtool", "-H", check=False).stderr
        assert refusal == f"Could not shutdown (error = {Status.BUSY.value})\n"
    cluster.wait_online()


def test_a_resource_leaves_a_node_whose_pacemaker_stops(cluster: Cluster) -> None:
    leaver = cluster.nodes[cluster.wait_settled()]
    leaver.stop()
    cluster.wait_recovered(leaver)
    for node in cluster.others(leaver.name):
        assert set(node.run("crm_node", "-p").split()) == set(cluster.nodes)  # Its daemon is a member as before.
    leaver.start()
    cluster.wait_online()


@pytest.mark.parametrize("name", series(["node2", "node3"]))
def test_a_resource_survives_its_node(cluster: Cluster, name: str) -> None:
    target = cluster.nodes[name]
    cluster.send(name)
    target.crash()
    cluster.wait_recovered(target)
    cluster.wait_lost(target)
    target.node.start()
    target.node.wait_members(NODES)
    target.start()
    cluster.wait_online()


def test_every_node_stays_or_comes_back_online_when_an_engine_of_ours_is_killed(cluster: Cluster) -> None:
    """Pacemaker's daemons end when they lose cpg, and their master starts them again; votequorum they do not use themselves."""
    struck = cluster.nodes["node2"]
    first, *_ = cluster.nodes.values()
    cluster.send(struck.name)
    controllers = controllers_of(struck)
    os.kill(struck.node.pid_of("cpg"), signal.SIGKILL)
    wait_until(lambda: not controllers & controllers_of(struck), "the end of the controller", explain=struck.node.log)
    joined = ("S_NOT_DC", "S_IDLE")
    struck.wait(f"crmadmin --status {struck.name}", lambda output: any(state in output for state in joined), "its return")
    check_everything_runs(cluster)
    ring = ring_id(first.node)
    os.kill(struck.node.pid_of("votequorum"), signal.SIGKILL)
    for node in cluster.nodes.values():
        wait_until(lambda node=node: ring_id(node.node) not in ("", ring), "another ring", explain=node.node.log)  # type: ignore[misc]
    check_everything_runs(cluster)


def controllers_of(node: Pacemaker) -> set[int]:
    """The process ids of a node's controller: one, or none while it is started again."""
    return {pid for pid, name in node.processes().items() if name == "pacemaker-contr"}


def check_everything_runs(cluster: Cluster) -> None:
    """Every node is online and a member in every node's eyes, with quorum, and all find the resource on the same one."""
    cluster.wait_online()
    place = cluster.wait_settled()
    members = [f"{number} node{number} member" for number in NODES]
    for node in cluster.nodes.values():
        node.wait("crm_node -l", lambda output: sorted(output.splitlines()) == members, "every node a member")
        node.wait("crm_node -q", lambda output: output.strip() == "1", "quorum")
        node.wait(LOCATE, lambda output: located(output) == place, f"the resource on {place}")


def test_a_node_that_is_cut_off_gives_its_resource_up_and_comes_back(cluster: Cluster) -> None:
    loner = cluster.nodes[cluster.wait_settled()]
    loner.node.faults.unplug()
    loner.wait(MONITOR, lambda output: "partition WITHOUT quorum" in output, "the loss of quorum")
    loner.wait(MONITOR, lambda output: "* No active resources" in output, "the resource stopped without quorum")
    cluster.wait_recovered(loner)
    loner.node.faults.plug()
    cluster.wait_online()
    cluster.wait_settled()
