"""What is claimed of fast failover, and of nodes that are not scheduled, shown on whole rings with the default timeouts."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise

import pytest

from corosyncd.totem.ring import Ring
from corosyncsim.checkers.early_suspicion import Suspicion
from corosyncsim.cluster import Cluster
from corosyncsim.injection import faults
from corosyncsim.injection.faults import Fault, Load
from corosyncsim.network import Conditions
from corosyncsim.record.overlap import quorum_overlap
from corosyncsim.run import execute
from tests.simulation.failover_scenarios import BUSY, IDLE, NODES, TOKEN, configurations, formed, plan
from tests.support.series import series

REPEATS = 20
P95_SECONDS = 0.5


def core(cluster: Cluster, node_id: int) -> Ring:
    ring = cluster.nodes[node_id].core
    assert isinstance(ring, Ring)
    return ring


def judge(cluster: Cluster) -> None:
    """Nothing that is watched while the run goes on was broken."""
    assert cluster.recorder.suspicions.violations == []
    assert cluster.recorder.rules.violations == []


def overlap(cluster: Cluster) -> float:
    return quorum_overlap(cluster.recorder.history, len(cluster.nodes), cluster.kernel.now)


def failover(cluster: Cluster, target: int) -> float:
    """Kill a node's process; seconds until its survivors are one ring."""
    survivors = [node_id for node_id in cluster.nodes if node_id != target]
    before = {node_id: configurations(cluster, node_id) for node_id in survivors}
    killed = cluster.kernel.now
    cluster.nodes[target].crash()
    assert cluster.run_until(lambda: not cluster.still_apart(), 3 * TOKEN)
    took = cluster.kernel.now - killed
    cluster.run(0.3)
    for node_id in survivors:
        assert configurations(cluster, node_id) == [*before[node_id], tuple(survivors)], "what the death needs, and no more"
        assert core(cluster, node_id).statistics.operational_token_lost == 0
    judge(cluster)
    assert overlap(cluster) < 0.1
    return took


@pytest.mark.parametrize("load", series([IDLE, BUSY]), ids=["idle", "busy"])
@pytest.mark.parametrize("target", series(NODES))
def test_a_killed_process_costs_its_survivors_less_than_half_a_second(target: int, load: Load) -> None:
    times = sorted(failover(formed(plan(seed=seed, load=load)), target) for seed in range(1, REPEATS + 1))
    assert times[int(0.95 * REPEATS) - 1] < P95_SECONDS, times


@pytest.mark.extensive
def test_a_ring_too_large_for_everybody_to_probe_everybody_finds_a_death_through_the_one_before_it() -> None:
    cluster = formed(plan(nodes=tuple(range(1, 19)), load=IDLE))
    assert failover(cluster, 7) < P95_SECONDS
    assert {suspicion.reporter for suspicion in cluster.recorder.suspicions.suspicions} == {6}


def test_lost_refusals_delay_the_verdict_and_change_nothing_else() -> None:
    cluster = formed(plan(seed=3, conditions=Conditions(delay=0.0002, loss=0.05)))
    assert failover(cluster, 2) < TOKEN / 2


def test_a_host_that_goes_down_says_nothing_and_is_left_to_the_token_timeout() -> None:
    cluster = formed(plan())
    cluster.nodes[3].host_down()
    cluster.run(TOKEN - 1.0)
    assert cluster.recorder.suspicions.suspicions == []
    assert configurations(cluster, 1)[-1] == NODES
    assert cluster.run_until(lambda: not cluster.still_apart(), 2.5 * TOKEN)


def test_a_socket_that_a_live_node_rebuilds_costs_no_configuration() -> None:
    cluster = formed(plan(load=IDLE))
    for _ in range(10):
        cluster.nodes[2].close_socket()
        cluster.run(0.12)
        cluster.nodes[2].open_socket()
        cluster.run(0.7)
    assert cluster.network.counters.refused > 10
    assert [configurations(cluster, node_id)[-1] for node_id in NODES] == [NODES] * 3
    assert cluster.recorder.suspicions.suspicions == []


def reformations(suspicions: Iterable[Suspicion]) -> list[float]:
    """When rings were broken up early: suspicions of the same moment, by both ends of a pair, break up one ring."""
    times = sorted(suspicion.time for suspicion in suspicions)
    return [time for before, time in pairwise([float("-inf"), *times]) if time - before > 0.5]


@pytest.mark.parametrize("seed", series(range(1, 6)))
@pytest.mark.parametrize("nodes", [NODES, (1, 2, 3, 4, 5)], ids=["3", "5"])
def test_a_firewall_that_rejects_between_live_nodes_breaks_the_ring_early_once_in_twice_the_token_timeout(
    seed: int, nodes: tuple[int, ...]
) -> None:
    """It comes and goes, so that the ring can form again, and as often as the hosts' limit on their answers lets it tempt."""
    cluster = formed(plan(seed=seed, nodes=nodes))
    ways = ((2, 3, 3), (3, 2, 2))
    for turn in range(12):
        for way in ways:
            cluster.kernel.after(4.3 * turn, cluster.network.reject, *way)
            cluster.kernel.after(4.3 * turn + 0.6, cluster.network.admit, *way)
    cluster.run(12 * 4.3)
    early = reformations(cluster.recorder.suspicions.suspicions)
    assert len(early) >= 2
    assert all(later - earlier >= 2 * cluster.parameters.token - 0.5 for earlier, later in pairwise(early)), early
    judge(cluster)
    # Who was shut out notices by its token timer and then has to give the others up.
    assert overlap(cluster) < cluster.parameters.token + cluster.parameters.consensus + 1.0


def test_a_permanent_firewall_between_two_nodes_is_answered_early_once() -> None:
    cluster = formed(plan())
    cluster.network.reject(2, 3, 3)
    cluster.network.reject(3, 2, 2)
    cluster.run(60.0)
    assert len(reformations(cluster.recorder.suspicions.suspicions)) == 1
    judge(cluster)


def test_a_run_reports_early_suspicions_and_overlaps() -> None:
    report, _ = execute(plan(Fault(2.0, faults.REJECT, 3.0, (2, 3)), duration=6.0))
    assert report.violations == ()
    assert report.early_suspicions in (1, 2)
    assert report.quorum_overlap > 0


# Own slowness


@pytest.mark.extensive
@pytest.mark.parametrize("node_id", series(NODES))
@pytest.mark.parametrize("load", [IDLE, BUSY], ids=["idle", "busy"])
def test_a_pause_shorter_than_the_token_timeout_changes_no_configuration(node_id: int, load: Load) -> None:
    cluster = formed(plan(load=load))
    before = [configurations(cluster, other) for other in NODES]
    cluster.nodes[node_id].pause()
    cluster.run(0.8 * TOKEN)
    cluster.nodes[node_id].resume()
    cluster.run(2 * TOKEN)
    assert [configurations(cluster, other) for other in NODES] == before
    assert core(cluster, node_id).statistics.pauses == 1
    notes = [note.text for note in cluster.recorder.history.notes if "Process pause detected" in note.text]
    assert len(notes) == 1
    assert notes[0].startswith("warning: Process pause detected for 2920 ms")


@pytest.mark.parametrize("node_id", NODES)
def test_who_was_away_for_longer_than_the_token_timeout_suspects_nobody_and_comes_back(node_id: int) -> None:
    cluster = formed(plan(load=BUSY))
    others = [other for other in NODES if other != node_id]
    cluster.nodes[node_id].pause()
    assert cluster.run_until(lambda: all(configurations(cluster, other)[-1] == tuple(others) for other in others), 4 * TOKEN)
    cluster.run(1.0)
    lost = core(cluster, node_id).statistics.consensus_timeouts
    resumed = cluster.kernel.now
    cluster.nodes[node_id].resume()
    assert cluster.run_until(lambda: not cluster.still_apart(), 2.0)
    assert overlap(cluster) <= cluster.kernel.now - resumed, "who sleeps on a quorum does not act"
    assert core(cluster, node_id).statistics.consensus_timeouts == lost
    assert configurations(cluster, node_id)[-1] == NODES
    assert cluster.recorder.suspicions.suspicions == []


def test_a_node_that_is_away_while_another_dies_agrees_as_soon_as_it_is_back() -> None:
    """The dead one's refusals reach two; the one that slept finds their joins, and old refusals prove nothing to it."""
    cluster = formed(plan(nodes=(1, 2, 3, 4)))
    cluster.nodes[4].pause()
    cluster.nodes[2].crash()
    cluster.run(1.5)
    cluster.nodes[4].resume()
    assert cluster.run_until(lambda: not cluster.still_apart(), 1.0)
    assert {suspicion.reporter for suspicion in cluster.recorder.suspicions.suspicions} <= {1, 3}
    judge(cluster)
