"""Full nodes in virtual time: group members under partitions, engine deaths and random faults."""

from __future__ import annotations

import os
import subprocess
import sys
from itertools import count

import pytest

from corosyncsim.cluster import Cluster
from corosyncsim.network import Conditions
from corosyncsim.plan.faults import Load, Plan, draw
from corosyncsim.plan.options import Options
from corosyncsim.record.mechanisms import Mechanism
from corosyncsim.run import execute
from corosyncsim.services import population
from corosyncsim.services.member import Member
from corosyncsim.services.population import Population
from corosyncsim.services.service_faults import with_services
from corosyncsim.services.stack import Stack
from devtools.simulator.scenarios.scenario_runner import perform
from libcpg import TotemConfiguration
from tests.simulation.failover_scenarios import SHORT_TIMEOUTS
from tests.support.series import series

NODES = (3, 5)
SEEDS = 24
"""Seeds 4, 15 and 19 found nodes that parted unseen, 11 requests that were never admitted again, 22 what newcomers threw away."""
BLOCK = 1
REGRESSIONS = (1006,)
"""Sync data of an aborted round on the next ring."""
SECONDS = 15.0


def quiet_cluster() -> Cluster:
    plan = Plan(1, (1, 2, 3), SHORT_TIMEOUTS, Conditions(), Load(1.0, 1, 0.0, 0, 0.0), False, (), 0.0, Options())
    cluster = Cluster(plan)
    cluster.start()
    return cluster


def stack(cluster: Cluster, node_id: int) -> Stack:
    assert isinstance(cluster.programs, Population)
    return cluster.programs.services.stacks[node_id]


def group_of_three(cluster: Cluster) -> list[Member]:
    members = [cluster.program(node_id) for node_id in (1, 2, 3)]
    for member in members:
        member.join("replicas")
    assert cluster.run_until(lambda: all(len(member.members) == 3 for member in members), 5.0)
    return members


def test_members_hear_the_same_messages_in_the_same_order() -> None:
    cluster = quiet_cluster()
    members = group_of_three(cluster)
    for number in range(20):
        members[number % 3].mcast(b"%d" % number)
    assert cluster.run_until(lambda: all(len(member.deliveries) == 20 for member in members), 5.0)
    assert members[0].deliveries == members[1].deliveries == members[2].deliveries


@pytest.mark.extensive
def test_a_partition_splits_a_group_and_its_end_makes_it_whole() -> None:
    cluster = quiet_cluster()
    first, second, third = group_of_three(cluster)
    cluster.partition({1, 2}, {3})
    assert cluster.run_until(lambda: first.members == (first.place, second.place) and third.members == (third.place,), 5.0)
    cluster.heal()
    assert cluster.run_until(lambda: first.members == third.members == (first.place, second.place, third.place), 5.0)
    assert not third.lost


@pytest.mark.extensive
def test_a_killed_engine_costs_its_own_programs_their_connection_and_nobody_elses() -> None:
    cluster = quiet_cluster()
    first, second, third = group_of_three(cluster)
    stack(cluster, 3).kill("cpg", "killed")
    assert cluster.run_until(lambda: first.members == second.members == (first.place, second.place), 5.0)
    assert (first.lost, second.lost, third.lost) == (False, False, True)
    again = cluster.program(3)
    again.join("replicas")
    assert cluster.run_until(lambda: first.members == (first.place, second.place, again.place), 5.0)


@pytest.mark.extensive
def test_engine_crash_shows_one_ring_with_same_members() -> None:
    cluster = quiet_cluster()
    members = group_of_three(cluster)
    cluster.run(1.0)
    heard = [len(member.events) for member in members]
    stack(cluster, 2).kill("quorum", "killed")
    cluster.run(2.0)
    for member, before in zip(members, heard, strict=True):
        (ring,) = member.events[before:]
        assert isinstance(ring, TotemConfiguration)
        assert ring.members == (1, 2, 3)
        assert not member.lost


@pytest.mark.extensive
def test_a_node_that_crashes_comes_back_and_its_programs_with_it() -> None:
    cluster = quiet_cluster()
    first, _, _ = group_of_three(cluster)
    cluster.nodes[3].crash()
    assert cluster.run_until(lambda: len(first.members) == 2, 5.0)
    cluster.nodes[3].start()
    again = cluster.program(3)
    again.join("replicas")
    assert cluster.run_until(lambda: again.place in first.members, 5.0)


@pytest.mark.extensive
def test_a_node_that_is_stopped_says_goodbye_and_its_group_is_told() -> None:
    cluster = quiet_cluster()
    first, _, third = group_of_three(cluster)
    cluster.nodes[3].leave()
    assert cluster.run_until(lambda: len(first.members) == 2, 1.0)
    assert third.lost


@pytest.mark.extensive
def test_the_quiet_phase_waits_for_groups_of_any_name() -> None:
    played, runner = perform("cluster nodes=1,2 services=yes\nprogram 1 a\njoin a replicas\nsay a hello\ncheck\n")
    assert "hears hello" in played
    assert runner.report
    assert runner.report.violations == ()


@pytest.mark.extensive
def test_a_stream_on_a_fast_ring_is_paced() -> None:
    _, runner = perform("cluster nodes=1,2,3 services=yes delay=0.1ms\nform\nstream 2 for=150ms\nrun 200ms\ncheck\n")
    assert runner.report
    assert runner.report.violations == ()
    assert Mechanism.PACING in runner.report.mechanisms


def test_a_bare_ring_serves_no_programs() -> None:
    cluster = Cluster(draw(1, NODES, 1.0))
    with pytest.raises(ValueError, match="use a plan with services"):
        cluster.program(next(iter(cluster.nodes)))


@pytest.mark.extensive
def test_final_replies_that_never_converge_are_reported(monkeypatch):
    replies = count()
    monkeypatch.setattr(population, "_comparable", lambda _answer: next(replies))
    report, _ = execute(Plan(1, (1, 2), SHORT_TIMEOUTS, Conditions(), Load(1.0, 1, 0.0, 0, 0.0), False, (), 0.0, Options()))
    assert report.violations
    assert all("should give the same reply" in str(violation) for violation in report.violations)


@pytest.mark.parametrize("seed", series(REGRESSIONS, 0))
def test_a_seed_that_has_found_a_fault_stays_clean(seed: int) -> None:
    report, _ = execute(with_services(draw(seed, NODES, SECONDS)))
    assert report.violations == ()


@pytest.mark.parametrize("first", series(range(1, SEEDS + 1, BLOCK), 0, in_ci=3))
def test_no_seed_violates_a_property(first: int) -> None:
    violations = []
    for seed in range(first, first + BLOCK):
        report, _ = execute(with_services(draw(seed, NODES, SECONDS)))
        violations += [f"seed {seed}: {violation}" for violation in report.violations]
        assert report.deliveries
    assert violations == []


@pytest.mark.extensive
def test_a_seed_means_one_trace_under_every_hash_seed() -> None:
    def trace(hash_seed: str) -> bytes:
        command = [
            sys.executable,
            "-m",
            "devtools.simulator",
            "replay",
            "3",
            "--level",
            "cluster",
            "--minutes",
            "0.1",
            "--frames",
        ]
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        return subprocess.run(command, env=environment, capture_output=True, check=True, timeout=60).stdout

    first = trace("1")
    assert first == trace("2")
    assert first.count(b"\n") > 1000
