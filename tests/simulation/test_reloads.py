"""Reloads on a simulated ring, most of which add or remove a running node."""

from dataclasses import replace
from itertools import pairwise

import pytest

from corosyncsim.checkers.quorum import beliefs_of
from corosyncsim.cluster import Cluster
from corosyncsim.plan.listing import true_listing
from corosyncsim.plan.options import Options
from tests.simulation.failover_scenarios import configurations, formed, plan
from tests.support.series import series

TOKEN, CONSENSUS = 1.0, 1.2


def with_quorum(size):
    ring = plan(nodes=tuple(range(1, size + 1)), token=1000, token_coefficient=0, seqno_unchanged_const=3)
    return replace(ring, services=Options())


def decisions_since(cluster, began):
    return [belief for belief in beliefs_of(cluster.recorder.history) if belief.begins > began]


@pytest.mark.extensive
@pytest.mark.parametrize("removed", series((1, 2, 4), 0, in_ci=3))
@pytest.mark.parametrize(
    ("delays", "overlap"),
    [
        pytest.param((0, 0, 0), 0, id="together"),
        pytest.param((0, 0.3, 0.7), 0, id="in turn"),
        pytest.param((0, 0, 2.0), CONSENSUS, id="one is postponed, which is a broken path"),
    ],
)
def test_a_removed_member_loses_quorum_with_the_others_new_ring(removed, delays, overlap):
    cluster = formed(with_quorum(4))
    rest, began = tuple(node for node in cluster.nodes if node != removed), cluster.kernel.now
    for node, delay in zip(rest, delays, strict=True):
        cluster.kernel.after(delay, cluster.nodes[node].reload, true_listing(rest))
    cluster.run(4 * (TOKEN + CONSENSUS))
    decisions = decisions_since(cluster, began)
    assert {(each.quorate, tuple(sorted(each.members))) for each in decisions} == {(True, rest), (False, (removed,))}
    dropped, lost = (min(each.begins for each in decisions if each.quorate is quorate) for quorate in (True, False))
    assert lost - dropped < overlap + TOKEN / 4  # The token hold time separates the nodes' timeouts.


@pytest.mark.extensive
def test_a_removed_member_gets_no_join_after_a_corosync_member_has_cut_it_off():
    cluster = formed(with_quorum(3))
    began = cluster.kernel.now
    for node in (1, 2):
        cluster.nodes[node].reload(true_listing((1, 2)))
    cluster.network.cut(2, 3)
    cluster.network.cut(3, 2)
    cluster.run(TOKEN + CONSENSUS + TOKEN / 4)
    assert {each.quorate for each in decisions_since(cluster, began)} == {True, False}


GROWTHS = [
    (4, (4,), (3,)),
    (4, (4,), (2,)),  # The token need not pass between these two, so the newcomer gets in.
    (3, (1,), (3,)),
    (4, (4,), (1,)),
    (4, (1,), (2, 4)),
    (5, (4, 5), (3,)),
    (5, (5,), (2, 3)),
]


@pytest.mark.extensive
@pytest.mark.parametrize("growth", series(GROWTHS, 0, in_ci=3), ids=str)
def test_a_member_that_lacks_the_new_file_stays_and_the_newcomers_join_after_its_reload(growth):
    size, newcomers, stale = growth
    cluster = Cluster(with_quorum(size))
    members = [node for node in cluster.nodes if node not in newcomers]
    for node in stale:
        cluster.nodes[node].listing = true_listing(members)
    for node in members:
        cluster.nodes[node].start()
    cluster.run(2.0)
    formed_rings = {node: len(configurations(cluster, node)) - 1 for node in members}
    for node in newcomers:
        cluster.nodes[node].start()
    for node in members:
        cluster.run(3 * (TOKEN + CONSENSUS))
        cluster.nodes[node].force_gather()
    cluster.run(TOKEN + CONSENSUS)
    for node in stale:
        cluster.nodes[node].reload(true_listing(tuple(cluster.nodes)))
    assert cluster.run_until(lambda: not cluster.still_apart(), 5.0)
    for node in members:
        rings = configurations(cluster, node)[formed_rings[node] :]
        assert all(set(members) <= set(before) <= set(after) for before, after in pairwise(rings))


def test_a_reload_leaves_its_sender_before_the_file_is_read():
    """The read would delay the other nodes' reads, and the new file may close the links."""
    cluster = formed(replace(plan(), services=Options()))
    node, reads = cluster.nodes[1], []
    node.upper.read_files = lambda _now: cluster.partition([1])
    cluster.nodes[2].upper.read_files = reads.append
    node.upper.executive.request_reload(node.now())
    node.step()
    cluster.run(1.0)
    assert len(reads) == 1
