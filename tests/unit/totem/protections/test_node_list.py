"""Node lists that differ: the nodes that agree keep their ring, and the log names the odd one (docs/internals/membership.md)."""

from __future__ import annotations

import pytest

from corosyncd.totem.ring import State
from corosyncd.totem.wire import ORDINARY, FrameType, MergeDetect, Reason, encode_memb_join, encode_merge_detect, memb_join
from tests.support.totem_cluster import Cluster, Node
from tests.support.totem_frames import Mcast, encode

pytestmark = pytest.mark.extensive

TRUE = {1: 1, 2: 2, 3: 3, 4: 4}
"""Node id to host."""
SETTLED = 5.0
"""Seconds; several token and consensus timeouts."""
SETTINGS = {"token": 1000, "token_coefficient": 1}


def cluster_of(count: int) -> Cluster:
    """Hosts that all have the same, true node list, one formed ring."""
    cluster = Cluster(count, SETTINGS)
    listed = {node: host for node, host in TRUE.items() if host <= count}
    for host in listed:
        cluster.configure(host, dict(listed))
    cluster.form()
    return cluster


def warned(node: Node) -> str:
    return "\n".join(notice.text for notice in node.notices if notice.level in ("warning", "error"))


def carries(cluster: Cluster, *hosts: int) -> bool:
    """Whether a message of each of these hosts reaches all of them within two token timeouts."""
    bodies = [b"from %d at %f" % (host, cluster.now) for host in hosts]
    for host, body in zip(hosts, bodies, strict=True):
        cluster[host].send(body)
    cluster.run(2 * cluster.parameters.token)
    return all({body for _, body in cluster[host].messages} >= set(bodies) for host in hosts)


MISTAKES = {
    "its own id": (40, {1: 1, 2: 2, 3: 3, 40: 4}),
    "another's id": (4, {1: 1, 20: 2, 3: 3, 4: 4}),
    "the ids of two others swapped": (4, {1: 2, 2: 1, 3: 3, 4: 4}),
    "its own id and another's swapped": (1, {4: 1, 2: 2, 3: 3, 1: 4}),
    "a node is missing": (4, {1: 1, 3: 3, 4: 4}),
    "all other ids": (4, {10: 1, 20: 2, 30: 3, 4: 4}),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_node_that_starts_with_a_mistake_in_its_list_leaves_the_others_alone(mistake: str) -> None:
    cluster = cluster_of(4)
    cluster.kill(4)
    cluster.run_until(lambda: cluster.formed((1, 2, 3)))
    node_id, listed = MISTAKES[mistake]
    cluster.configure(4, listed, node_id)
    cluster.start([4])
    cluster.run(SETTLED)
    assert cluster.formed((1, 2, 3))
    rings = len(cluster[1].configurations)
    assert carries(cluster, 1, 2, 3)
    cluster.run(SETTLED / 2)
    assert len(cluster[1].configurations) - rings <= 2  # one trial
    assert "10.0.0.4" in warned(cluster[1]) or "Node 4 (this node) has a different node list from most nodes" in warned(
        cluster[4]
    )
    cluster.kill(4)
    cluster.configure(4, dict(TRUE))
    cluster.start([4])
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 4)), 2.0)


@pytest.mark.parametrize("mistake", ["another's id", "the ids of two others swapped", "a node is missing", "all other ids"])
def test_the_odd_node_comes_back_as_soon_as_its_list_is_corrected(mistake: str) -> None:
    cluster = Cluster(4, SETTINGS)
    for host in TRUE:
        cluster.configure(host, MISTAKES[mistake][1] if host == 4 else dict(TRUE))
    cluster.start()
    cluster.run(SETTLED)
    assert cluster.formed((1, 2, 3))
    cluster.reload(4, dict(TRUE))
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 4)), 1.0)


@pytest.mark.parametrize("apart", [0.0, 1.0])
def test_odd_nodes_that_agree_with_each_other_leave_the_others_alone(apart: float) -> None:
    """Each lacks one of three nodes that keep their ring, and hears the other agree: neither may come back for that."""
    true = {node: node for node in range(1, 6)}
    cluster = Cluster(5, SETTINGS)
    for host in (1, 2, 3):
        cluster.configure(host, dict(true))
    cluster.configure(4, {node: host for node, host in true.items() if node != 1})
    cluster.configure(5, {node: host for node, host in true.items() if node != 2})
    cluster.start([1, 2, 3, 4])
    cluster.run(apart)
    cluster.start([5])
    cluster.run(SETTLED)
    rings = len(cluster[1].configurations)
    cluster.run(2 * SETTLED)
    assert cluster.formed((1, 2, 3))
    assert len(cluster[1].configurations) - rings <= 2 * 2  # one trial of each
    assert carries(cluster, 1, 2, 3)


def test_a_list_that_loses_a_living_node_by_mistake_leaves_a_working_ring_alone() -> None:
    cluster = cluster_of(4)
    cluster.reload(1, {1: 1, 2: 2, 4: 4})
    cluster.run(SETTLED)
    assert cluster.formed((1, 2, 3, 4))
    assert carries(cluster, 1, 2, 3, 4)


def test_a_living_node_that_all_take_out_of_their_lists_is_left_out_by_all() -> None:
    cluster = cluster_of(4)
    for host in (1, 2, 4):
        cluster.reload(host, {1: 1, 2: 2, 4: 4})
        cluster.run(0.1)
    cluster.run_until(lambda: cluster.formed((1, 2, 4)), 2.0)
    assert carries(cluster, 1, 2, 4)


@pytest.mark.parametrize("apart", [0.0, 0.15, 0.4])
def test_a_pair_that_takes_the_third_node_out_of_its_lists_stays_together(apart: float) -> None:
    """Otherwise both lose quorum for a moment, because one has read its file ``apart`` seconds before the other."""
    cluster = cluster_of(3)
    before = len(cluster[1].configurations)
    for host in (1, 2):
        cluster.reload(host, {1: 1, 2: 2})
        cluster.run(apart)
    cluster.run(SETTLED)
    assert {configuration.members for configuration in cluster[1].configurations[before:]} == {(1, 2)}
    assert "from most nodes" not in warned(cluster[1])
    assert carries(cluster, 1, 2)


def test_a_new_node_that_some_know_earlier_joins_when_all_do() -> None:
    cluster = cluster_of(4)
    cluster.kill(4)
    cluster.run_until(lambda: cluster.formed((1, 2, 3)))
    for host in (1, 2, 3):
        cluster.reload(host, {1: 1, 2: 2, 3: 3})
    cluster.configure(4, dict(TRUE))
    cluster.start([4])
    for host in (1, 2, 3):
        cluster.reload(host, dict(TRUE))
        cluster.run(0.3)
    cluster.run_until(lambda: cluster.formed((1, 2, 3, 4)), 1.0)


def test_a_pair_goes_on_while_only_one_of_them_knows_a_new_node() -> None:
    cluster = Cluster(3, SETTINGS)
    for host in (1, 2):
        cluster.configure(host, {1: 1, 2: 2})
    cluster.start([1, 2])
    cluster.run_until(lambda: cluster.formed((1, 2)))
    cluster.configure(3, {1: 1, 2: 2, 3: 3})
    cluster.start([3])
    cluster.reload(2, {1: 1, 2: 2, 3: 3})
    cluster.run(0.3)
    rings = len(cluster[1].configurations)
    cluster.reload(1, {1: 1, 2: 2, 3: 3})
    cluster.run_until(lambda: cluster.formed((1, 2, 3)), 1.0)
    assert rings == len(cluster[1].configurations) - 2  # from the old ring to the new one at once


def test_names_from_nowhere_and_false_names_of_members_change_nothing() -> None:
    """What one forged packet can say: all of it costs its sender's frames nothing."""
    cluster = cluster_of(3)
    ring, ring_id = cluster[1].ring, cluster[1].ring.ring_id
    later = ring_id.sequence + 400
    forged = [
        (2, encode_merge_detect(MergeDetect(0, 77, 0, 77, 77, later))),
        (0, encode_merge_detect(MergeDetect(0, 77, 0, 77, 77, later))),
        (2, encode_merge_detect(MergeDetect(0, 3, 0, 3, 3, later))),
        (2, encode_memb_join(memb_join(sender=77, ring_seq=later, proc=(1, 2, 3, 77)))),
        (2, encode(Mcast(ORDINARY, 77, 0, 77, 1, 1, 77, later, 0, 0, b""))),
    ]
    for source, frame in forged:
        ring.receive(frame, 0, cluster.now, source)
    assert ring.statistics.dropped[Reason.NODE_LIST] == len(forged)
    assert carries(cluster, 1, 2, 3)
    assert ring.ring_id == ring_id


def test_a_host_with_the_name_of_another_says_nothing_on_its_ring() -> None:
    """Two rings may have the same id when two hosts have the same node id."""
    cluster = cluster_of(3)
    cluster.kill(3)
    cluster.run_until(lambda: cluster.formed((1, 2)))
    frames = [frame for _, receiver, frame in cluster[1].sent if receiver is None and frame[3] == FrameType.MCAST]
    ring = cluster[2].ring
    ring.receive(encode_memb_join(memb_join(sender=1, ring_seq=4, proc=(1,))), 0, cluster.now, 3)
    before = ring.statistics.mcast_rx
    ring.receive(frames[-1], 0, cluster.now, 3)
    assert ring.statistics.mcast_rx == before
    assert ring.state is State.OPERATIONAL
    assert "The host at 10.0.0.3 identifies as node 1" in "".join(getattr(output, "text", "") for output in ring.outputs())
