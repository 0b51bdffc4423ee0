"""Reloads on a simulated ring, most of which remove a running member."""

from dataclasses import replace

import pytest

from corosyncsim.plan.listing import true_listing
from corosyncsim.plan.options import Options
from tests.simulation.failover_scenarios import configurations, formed, plan
from tests.support.series import series

TOKEN, CONSENSUS = 1.0, 1.2


def removing(removed, delays, report):
    """Reload on the other nodes, each after its delay. Return the cluster, those nodes, and their rings since."""
    cluster = formed(plan(nodes=(1, 2, 3, 4), token=1000, token_coefficient=0))
    rest, began = tuple(node for node in cluster.nodes if node != removed), cluster.kernel.now
    done_at = {node: began + delay for node, delay in zip(rest, delays, strict=True)}
    before = {node: len(configurations(cluster, node)) for node in rest}
    for node in rest:
        cluster.nodes[node].reload_report = lambda peer: report(cluster.kernel.now >= done_at[peer])
        cluster.kernel.at(done_at[node], cluster.nodes[node].reload, true_listing(rest))
    return cluster, rest, lambda: {tuple(configurations(cluster, node)[before[node] :]) for node in rest}


@pytest.mark.parametrize("removed", series((1, 2, 4), 1))
@pytest.mark.parametrize("delays", [(0, 0, 0), (0, 0.5, 3.0)], ids=["together", "one is slow"])
def test_all_exclude_it_one_token_timeout_after_the_last_report(removed, delays):
    cluster, rest, rings = removing(removed, delays, lambda done: "applied" if done else "reading")
    cluster.run(max(delays) + TOKEN - 0.1)
    assert rings() == {()}
    cluster.run(0.4)
    assert rings() == {(rest,)}


@pytest.mark.extensive
def test_without_reports_the_timeouts_exclude_it_as_in_corosync():
    cluster, rest, rings = removing(2, (0, 0, 0), lambda _done: "")
    cluster.run(TOKEN + CONSENSUS)
    assert rings() == {()}
    cluster.run(TOKEN + 0.3)
    assert rings() == {(rest,)}


@pytest.mark.extensive
def test_a_report_that_never_comes_delays_the_removal_only_until_the_deadline():
    cluster, rest, rings = removing(2, (0, 0, 0), lambda _done: "reading")
    cluster.run(3 * (TOKEN + CONSENSUS) + 0.3)
    assert rings() == {(rest,)}


def test_a_reload_leaves_its_sender_before_the_file_is_read():
    """The read would delay the other nodes' reads, and the new file may close the links."""
    cluster = formed(replace(plan(), services=Options()))
    node, reads = cluster.nodes[1], []
    node.upper.executive.reloads.read = lambda _now: cluster.partition([1])
    cluster.nodes[2].upper.executive.reloads.read = reads.append
    node.upper.executive.request_reload(node.now())
    node.step()
    cluster.run(1.0)
    assert len(reads) == 1
