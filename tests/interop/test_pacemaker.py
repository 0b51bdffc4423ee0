"""The distribution's unmodified Pacemaker runs a resource on corosyncd rings and on a ring with one upstream node.

Pacemaker uses most of the daemon's services: cmap for the node list, cpg for messaging, quorum for membership, and cfg for
shutdown notification. Every test leaves three nodes online and the resource started.
"""

import re

import pytest

from coroipc.errors import Status
from corosynclab import faults, wait_until
from tests.interop.clients import NODES
from tests.interop.labs import new_lab, ring_id
from tests.interop.pacemaker_cluster import (
    DAEMONS,
    LOCATE,
    MONITOR,
    TOTEM,
    crash,
    located,
    online,
    pacemaker_on,
    stop,
    wait_members,
)
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

RINGS: dict[str, tuple[int, ...]] = {"node 3 is upstream": (3,), "corosyncd": ()}
"""The numbers of the upstream nodes in each ring."""
NAMES = {f"node{number}" for number in NODES}
MEMBERS = [f"{number} node{number} member" for number in NODES]


def controller(output: str) -> str:
    """The designated controller's name in the output of ``crm_mon -1``; empty while there is none."""
    named = re.search(r"\* Current DC: (node\d+)", output)
    return named[1] if named else ""


@pytest.fixture(scope="module", params=series(RINGS))
def cluster(request):
    with new_lab(len(NODES), upstream=RINGS[request.param], totem=TOTEM) as lab, pacemaker_on(lab) as cluster:
        yield cluster


def test_every_node_names_the_same_controller_in_a_partition_with_quorum(cluster):
    cluster.settle()
    answers = [host.output(MONITOR) for host in cluster.hosts]
    assert [online(answer) for answer in answers] == [NAMES] * len(answers)
    assert {controller(answer) for answer in answers} <= NAMES
    assert len({controller(answer) for answer in answers}) == 1


def test_every_node_knows_the_members_and_itself(cluster):
    for number, host in zip(NODES, cluster.hosts, strict=True):
        assert sorted(host.run("crm_node", "-l").stdout.splitlines()) == MEMBERS
        assert set(host.run("crm_node", "-p").stdout.split()) == NAMES
        assert [host.run("crm_node", option).stdout.strip() for option in ("-i", "-n", "-q")] == [str(number), host.name, "1"]


def test_every_node_finds_the_resource_on_the_same_node(cluster):
    place = cluster.holder().name
    assert {located(host.output(LOCATE)) for host in cluster.hosts} == {place}


def test_the_daemon_does_not_stop_while_pacemaker_forbids_it(cluster):
    for host in cluster.hosts:
        assert host.run("corosync-cfgtool", "-H", check=False).stderr == f"Could not shutdown (error = {Status.BUSY.value})\n"
    cluster.settle()


def test_a_resource_leaves_a_node_whose_pacemaker_stops(cluster):
    leaver = cluster.holder()
    stop(leaver, "pacemaker")
    cluster.wait_recovered(leaver)
    for host in cluster.others(leaver):
        assert set(host.output("crm_node -p").split()) == NAMES  # Its daemon is a member as before.
    leaver.start("pacemaker")
    cluster.settle()


@pytest.mark.parametrize("name", series(["node2", "node3"]))
def test_a_resource_survives_its_node(cluster, name):
    target = cluster[name]
    cluster.send(target)
    crash(target)
    cluster.wait_recovered(target)
    cluster.wait_lost(target)
    target.boot()
    target.start("corosync")
    wait_members(target, NODES)
    target.start("pacemaker")
    cluster.settle()


def test_every_node_stays_or_comes_back_online_when_an_engine_of_ours_is_killed(cluster):
    """Pacemaker's daemons end when they lose cpg, and their master starts them again; votequorum they do not use themselves."""
    first, struck, _ = cluster.hosts
    cluster.send(struck)
    daemon, (controld,) = struck.main_pid(), struck.processes(f"{DAEMONS}controld")
    faults.kill(struck.engine_pid("cpg"))
    wait_until(lambda: controld not in struck.processes(DAEMONS), "the end of the controller", struck.node.log)
    check_everything_runs(cluster)
    ring = ring_id(first.node)
    faults.kill(struck.engine_pid("votequorum"))
    for host in cluster.hosts:
        wait_until(lambda host=host: ring_id(host.node) not in ("", ring), "another ring", host.node.log)
    check_everything_runs(cluster)
    assert struck.main_pid() == daemon


def check_everything_runs(cluster):
    """Every node is online and a member in every node's eyes, with quorum, and all find the resource on the same one."""
    place = cluster.holder().name
    for host in cluster.hosts:
        host.poll("crm_node -l", lambda output: sorted(output.splitlines()) == MEMBERS, "every node a member")
        host.poll("crm_node -q", lambda output: output.strip() == "1", "quorum")
        host.poll(LOCATE, lambda output: located(output) == place, f"the resource on {place}")


def test_a_node_that_is_cut_off_gives_its_resource_up_and_comes_back(cluster):
    loner = cluster.holder()
    with loner.node.faults.unplug():
        loner.poll(MONITOR, lambda output: "partition WITHOUT quorum" in output, "the loss of quorum")
        loner.poll(MONITOR, lambda output: "* No active resources" in output, "the resource stopped without quorum")
        cluster.wait_recovered(loner)
    cluster.holder()


@pytest.mark.extensive
def test_control_the_history_shows_a_resource_that_runs_twice_without_fencing():
    with new_lab(len(NODES), totem=TOTEM) as lab, pacemaker_on(lab) as cluster:
        holder = cluster.holder()
        assert cluster.running() == {holder.name}
        holder.crash()
        cluster.wait_recovered(holder)
        holder.power_off()
        with pytest.raises(AssertionError, match="service ran twice"):
            cluster.running()
