"""When whole nodes with the default timeouts report quorum, and when they withhold the answer."""

from dataclasses import replace

import pytest

from corosyncsim.cluster import Cluster
from corosyncsim.record.journal import Decided
from corosyncsim.services.options import Options
from tests.simulation.failover_scenarios import TOKEN, configurations, plan


def running(nodes=(1, 2, 3), **settings):
    cluster = Cluster(replace(plan(nodes=nodes, **settings), services=Options()))
    cluster.start()
    assert cluster.run_until(lambda: not cluster.still_apart(), 20.0)
    cluster.run(2.0)
    return cluster


def quorate(cluster, node_id):
    node = cluster.nodes[node_id]
    return node.upper.reports_quorum(node.now())


@pytest.mark.parametrize("settings", [{}, {"token": 10_000, "consensus": 500}, {"token_retransmit": 2500}])
def test_idle_ring_keeps_its_lease(settings):
    cluster = running(**settings)
    assert not cluster.run_until(lambda: not quorate(cluster, 2), 30.0)


@pytest.mark.parametrize("nodes", [(1, 2, 3), (1, 2, 3, 4, 5)])
def test_majority_answers_again_as_soon_as_it_exchanges_joins(nodes):
    cluster = running(nodes)
    cluster.nodes[3].host_down()
    cluster.run(cluster.parameters.token + 0.2)
    assert not cluster.run_until(lambda: not quorate(cluster, 1), 3 * TOKEN)


@pytest.mark.parametrize("fault", ["stopped", "isolated"])
def test_lease_ends_before_a_majority_that_does_not_wait_for_the_token_timeout(fault):
    cluster = running()
    cluster.nodes[3].pause() if fault == "stopped" else cluster.partition([3])
    cluster.nodes[1].force_gather()
    assert cluster.run_until(lambda: not quorate(cluster, 3), 3 * TOKEN)
    assert configurations(cluster, 1)[-1] == (1, 2, 3)
    assert cluster.run_until(lambda: configurations(cluster, 1)[-1] == (1, 2), TOKEN)


@pytest.mark.parametrize("nodes", [(1, 3), (1, 2, 3)])
def test_frames_that_waited_during_a_pause_do_not_renew_the_lease(nodes):
    cluster = running(nodes)
    cluster.nodes[3].pause()
    cluster.run(1.5 * TOKEN)
    cluster.partition([3])
    cluster.run(2 * TOKEN)
    cluster.nodes[3].resume()
    assert not cluster.run_until(lambda: quorate(cluster, 3), 3 * TOKEN)


def test_pause_that_the_ring_survives_announces_no_loss_of_quorum():
    cluster = running()
    events = cluster.recorder.history.services.nodes[cluster.nodes[3].process]
    before = len(events)
    cluster.nodes[3].pause()
    cluster.run(1.5 * TOKEN)
    assert not quorate(cluster, 3)
    cluster.nodes[3].resume()
    assert cluster.run_until(lambda: quorate(cluster, 3), 1.0)
    cluster.run(1.0)
    assert {event.quorate for event in events[before:] if isinstance(event, Decided)} == {True}
