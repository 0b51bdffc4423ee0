"""Fast failover and paused nodes, on simulated rings with the default timeouts."""

from __future__ import annotations

from dataclasses import replace

import pytest

from corosyncd.totem.ring import Ring
from corosyncsim.checkers.overlap import quorum_overlap
from corosyncsim.cluster import Cluster
from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Load
from corosyncsim.plan.options import KnetOptions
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


@pytest.mark.parametrize("load", [IDLE, BUSY], ids=["idle", "busy"])
@pytest.mark.parametrize("target", series(NODES, 0, in_ci=1))
def test_a_killed_process_costs_its_survivors_less_than_half_a_second(target: int, load: Load) -> None:
    times = sorted(failover(formed(plan(seed=seed, load=load)), target) for seed in range(1, REPEATS + 1))
    assert times[int(0.95 * REPEATS) - 1] < P95_SECONDS, times


@pytest.mark.extensive
def test_exit_notice_reaches_a_large_ring() -> None:
    assert failover(formed(plan(nodes=tuple(range(1, 19)), load=IDLE)), 7) < P95_SECONDS


def test_exit_notice_needs_to_reach_only_one_member() -> None:
    cluster = formed(plan())
    cluster.network.cut(2, 1)
    assert failover(cluster, 2) < P95_SECONDS


@pytest.mark.extensive
def test_a_host_that_goes_down_says_nothing_and_is_left_to_the_token_timeout() -> None:
    cluster = formed(plan())
    cluster.nodes[3].host_down()
    cluster.run(TOKEN - 1.0)
    assert cluster.recorder.suspicions.suspicions == []
    assert configurations(cluster, 1)[-1] == NODES
    assert cluster.run_until(lambda: not cluster.still_apart(), 2.5 * TOKEN)


@pytest.mark.extensive
def test_a_socket_that_a_live_node_rebuilds_costs_no_configuration() -> None:
    cluster = formed(plan(load=IDLE))
    for _ in range(60):
        cluster.nodes[2].close_socket()
        cluster.run(0.12)
        cluster.nodes[2].open_socket()
        cluster.run(0.7)
    assert cluster.network.counters.refused > 10
    assert [configurations(cluster, node_id)[-1] for node_id in NODES] == [NODES] * 3
    assert cluster.recorder.suspicions.suspicions == []


@pytest.mark.parametrize("seed", series(range(1, 6)))
@pytest.mark.parametrize("nodes", [NODES, (1, 2, 3, 4, 5)], ids=["3", "5"])
def test_brief_rejects_change_no_configuration(seed: int, nodes: tuple[int, ...]) -> None:
    cluster = formed(plan(seed=seed, nodes=nodes))
    before = cluster.ring_ids()
    for turn in range(12):
        for way in ((2, 3, 3), (3, 2, 2)):
            cluster.kernel.after(4.3 * turn, cluster.network.reject, *way)
            cluster.kernel.after(4.3 * turn + 0.6, cluster.network.admit, *way)
    cluster.run(12 * 4.3)
    assert cluster.network.counters.refused > 3
    assert cluster.ring_ids() == before
    judge(cluster)


@pytest.mark.extensive
def test_node_behind_a_rejecting_firewall_loses_quorum_when_the_others_continue() -> None:
    cluster = formed(plan())
    for other in (1, 2):
        cluster.network.reject(other, 3, 3)
        cluster.network.reject(3, other, other)
    cluster.run(3 * TOKEN)
    assert [configurations(cluster, node_id)[-1] for node_id in NODES] == [(1, 2), (1, 2), (3,)]
    assert overlap(cluster) < 1.0
    judge(cluster)


@pytest.mark.extensive
def test_a_run_reports_early_suspicions_and_overlaps() -> None:
    report, _ = execute(plan(Fault(2.0, faults.CRASH, 3.0, (2,)), duration=6.0))
    assert report.violations == ()
    assert report.early_suspicions == 2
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
    assert notes[0].startswith("notice: Process pause detected for 2920 ms")


@pytest.mark.extensive
@pytest.mark.parametrize("node_id", NODES)
def test_long_paused_node_rejoins_without_suspecting(node_id: int) -> None:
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


@pytest.mark.parametrize(
    ("nodes", "delay", "settings"),
    [
        ((1, 2, 3), 0.04, {"token": 1800, "token_coefficient": 0}),
        ((1, 2, 3), 0.001, {"hold": 1000}),
        ((1,), 0.001, {"hold": 1000}),
    ],
    ids=["long link", "long hold", "single node"],
)
def test_a_shared_pause_re_forms_the_ring_once_with_all_members(nodes, delay, settings):
    cluster = formed(plan(nodes=nodes, load=IDLE, conditions=Conditions(delay=delay), **settings))
    token = core(cluster, 1).config.token
    cluster.run(6.0)
    before = configurations(cluster, 1)
    for node in cluster.nodes.values():
        node.pause()
    cluster.run(2 * token)
    for node in cluster.nodes.values():
        node.resume()
    cluster.run(2 * token)
    assert configurations(cluster, 1) == [*before, nodes]


@pytest.mark.extensive
@pytest.mark.parametrize("node_id", NODES)
def test_a_split_during_a_shared_pause_leaves_no_second_quorum(node_id):
    """One node resumes with a queued token, which must not keep it quorate for longer than the others."""
    cluster = formed(plan(load=BUSY, conditions=Conditions(delay=0.005)))
    cluster.run(0.5)
    for node in cluster.nodes.values():
        node.pause()
    cluster.run(TOKEN)
    cluster.partition([node_id], [other for other in NODES if other != node_id])
    cluster.run(TOKEN)
    for node in cluster.nodes.values():
        node.resume()
    cluster.run(3 * TOKEN)
    assert configurations(cluster, node_id)[-1] == (node_id,)
    assert overlap(cluster) < 1.0


@pytest.mark.extensive
def test_a_crash_does_not_hasten_the_eviction_of_a_paused_node():
    """The comparison with Corosync does not count an eviction here, because Corosync makes it."""
    cluster = formed(plan(nodes=(1, 2, 3, 4, 5), load=BUSY))
    config = core(cluster, 1).config
    cluster.nodes[4].pause()
    cluster.nodes[2].crash()
    cluster.run(0.95 * (config.token + config.consensus))
    assert configurations(cluster, 1)[-1] == (1, 2, 3, 4, 5)
    cluster.nodes[4].resume()
    assert cluster.run_until(lambda: configurations(cluster, 1)[-1] != (1, 2, 3, 4, 5), 1.0)
    assert configurations(cluster, 1)[-1] == (1, 3, 4, 5)


@pytest.mark.extensive
def test_a_node_that_is_away_while_another_dies_agrees_as_soon_as_it_is_back() -> None:
    """The exit notice waits in the sleeper's socket, and is still true when it wakes up."""
    cluster = formed(plan(nodes=(1, 2, 3, 4)))
    cluster.nodes[4].pause()
    cluster.nodes[2].crash()
    cluster.run(1.5)
    cluster.nodes[4].resume()
    assert cluster.run_until(lambda: not cluster.still_apart(), 1.0)
    assert {suspicion.reporter for suspicion in cluster.recorder.suspicions.suspicions} == {1, 3, 4}
    judge(cluster)


def seconds_until_excluded(knet: KnetOptions | None, down: float, *, crash: bool, **settings: int) -> tuple[float, float]:
    """Reboot node 1, cut off node 3, and perhaps crash node 2. Return when node 4 excludes node 3, and when that gives up."""
    cluster = formed(replace(plan(nodes=(1, 2, 3, 4), load=BUSY, **settings), knet=knet))
    cluster.run(12.0)  # A new link tolerates longer silences for 10 s.
    began = cluster.kernel.now
    cluster.nodes[1].host_down()
    cluster.partition([3])
    cluster.run(down)
    cluster.nodes[1].start()
    if crash:
        cluster.kernel.after(0.05, cluster.nodes[2].crash)
    times = {}

    def both_decided() -> bool:
        for node, other in ((4, 3), (3, 4)):
            if other not in core(cluster, node).members:
                times.setdefault(node, cluster.kernel.now - began)
        return len(times) == 2

    assert cluster.run_until(both_decided, 4 * TOKEN)
    return times[4], times[3]


@pytest.mark.extensive
@pytest.mark.parametrize("down", [0.5, 2.5], ids=["links stay up", "links reconnect"])
def test_a_restarted_member_does_not_cut_the_wait_after_a_crash_short(down: float) -> None:
    excluded, gave_up = seconds_until_excluded(KnetOptions(), down, crash=True)
    assert excluded > gave_up - 0.01


@pytest.mark.extensive
def test_a_restart_that_starts_the_gather_keeps_the_timing_of_corosync() -> None:
    excluded, _ = seconds_until_excluded(None, 0.5, crash=False)
    plain, gave_up = seconds_until_excluded(None, 0.5, crash=False, extensions=0)
    assert excluded <= plain + 0.01 < gave_up - 1.0
