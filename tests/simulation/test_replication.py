"""Random histories of the replicated dictionary, and their checker. A campaign runs more."""

import math
from contextlib import suppress
from itertools import combinations, permutations
from random import Random

import pytest

from devtools.replication.budgets import Budgets
from devtools.replication.defects import DEFECTS
from devtools.replication.deployments import Deployments
from devtools.replication.healthy import Healthy
from devtools.replication.linearizability import Grant, Operation, is_linearizable, step, token_violations
from devtools.replication.simulation import DurableSimulation, Simulation
from devtools.replication.steps import begin, submit
from devtools.replication.updates import Updates
from devtools.replication.world import World
from libcpg.replication import Core
from libcpg.replication.state.commands import write_command
from tests.support.series import series

SEEDS_OF_DEFECTS = {
    "RestartedReplicaCounts": 4,
    "HalfIsAMajority": 3,
    "LeaderConfirmsAlone": 1,
    "RetriesAreApplied": 56,
    "GapsAreIgnored": 49,
    "ReadsAreLocal": 1,
}
"""Where each search starts. These only save time."""


def put(start, end, value):
    return Operation("set", "k", start, end, value)


def get(start, end, value):
    return Operation("get", "k", start, end, result=value)


def cas(start, end, expected, value, succeeded):
    return Operation("cas", "k", start, end, value, expected, succeeded)


BAD_HISTORIES = {
    "lost write": [put(0, 1, "a"), get(2, 3, None)],
    "stale read": [put(0, 1, "a"), put(2, 3, "b"), get(4, 5, "a")],
    "read from the future": [get(0, 1, "a"), put(2, math.inf, "a")],
    "value never written": [get(0, 1, "a")],
    "reads go back": [put(0, 9, "a"), get(1, 2, "a"), get(3, 4, None)],
    "two winners": [cas(0, 2, None, "a", True), cas(1, 3, None, "b", True)],
    "needless failure": [put(0, 1, "a"), cas(2, 3, "a", "b", False)],
    "applied twice": [put(0, math.inf, "a"), get(1, 2, "a"), put(3, 4, "b"), get(5, 6, "a")],
}


@pytest.mark.parametrize("name", BAD_HISTORIES)
def test_checker_rejects(name):
    assert not is_linearizable(BAD_HISTORIES[name])


def has_legal_order(history):
    unknown = [each for each in history if each.end == math.inf]
    known = [each for each in history if each.end < math.inf]
    for applied in (subset for size in range(len(unknown) + 1) for subset in combinations(unknown, size)):
        for order in permutations([*known, *applied]):
            state, legal = None, all(first.start <= second.end for first, second in combinations(order, 2))
            for operation in order:
                state, result = step(state, operation)
                legal = legal and (operation.end == math.inf or result == operation.result)
            if legal:
                return True
    return False


@pytest.mark.extensive
def test_checker_agrees_with_exhaustive_search():
    random, verdicts = Random(1), []
    for _ in range(300):
        history = []
        for _ in range(5):
            start, values = random.uniform(0, 5), random.choices((None, "a", "b"), k=2)
            times = start, random.choice((start + 0.5, start + 2, math.inf))
            history.append(random.choice((put(*times, values[0]), get(*times, values[0]), cas(*times, *values, start % 1 < 0.6))))
        verdicts.append(has_legal_order(history))
        assert is_linearizable(history) == verdicts[-1], history
    assert 50 < sum(verdicts) < 250


def test_checker_rejects_shared_and_decreasing_tokens():
    assert not token_violations([Grant(2, 0, 2), Grant(1, 1, 3), Grant(3, 4, 5)])
    assert "share" in token_violations([Grant(1, 0, 2), Grant(1, 1, 3)])[0]
    assert "lower" in token_violations([Grant(3, 0, 1), Grant(2, 0, 9), Grant(1, 2, 3)])[0]


@pytest.mark.parametrize("seed", series(range(1, 15), 0, in_ci=7))
def test_history_is_linearizable_and_the_group_recovers(seed):
    simulation = Simulation(seed)
    assert simulation.run() == []
    assert simulation.counts["confirmed"] > 10


@pytest.mark.parametrize("seed", series([65, *range(2, 16)], 0, in_ci=8))
def test_no_confirmed_write_is_lost_in_power_failures(seed):
    simulation = DurableSimulation(seed)
    assert simulation.run() == []
    assert simulation.counts["confirmed"] > 10


@pytest.mark.parametrize("seed", series(range(1, 15), 0, in_ci=5))
def test_updates_are_linearizable(seed):
    simulation = Updates(seed)
    assert simulation.run() == []
    assert simulation.counts["confirmed"] > 10


@pytest.mark.extensive
@pytest.mark.pure
@pytest.mark.parametrize("defect", ["UpdateIsHalfApplied"])
def test_half_applied_update_makes_the_history_non_linearizable(defect):
    assert "not linearizable" in str(Updates(1, DEFECTS[defect]).run())


@pytest.mark.parametrize("seed", series(range(1, 30), 0, in_ci=3))
def test_serving_replicas_agree_through_rollbacks_and_changed_code(seed):
    simulation = Deployments(seed)
    assert simulation.run() == []
    assert simulation.counts["confirmed"] >= 5


@pytest.mark.parametrize("seed", series([572, *range(8, 48)], 0, in_ci=9))
def test_healthy_replicas_keep_serving(seed):
    simulation = Healthy(seed)
    assert simulation.run() == []
    assert simulation.counts["confirmed"] >= 5


@pytest.mark.extensive
@pytest.mark.parametrize("defect", ["ResultsAlwaysCount"])
def test_simulation_fails_if_a_healthy_replica_stops(defect):
    for scenario, first in ((Healthy, 2), (Deployments, 59)):
        assert any("has stopped" in str(scenario(seed, DEFECTS[defect]).run()) for seed in range(first, 500))


@pytest.mark.extensive
@pytest.mark.pure
@pytest.mark.parametrize(
    ("defect", "problem"),
    [
        pytest.param("EntriesAreNotCompared", "different commands", id="EntriesAreNotCompared"),
        pytest.param("PeersAreNotCompared", "different results", id="PeersAreNotCompared"),
        pytest.param("ReplayIsTrusted", "rewritten", id="ReplayIsTrusted"),
    ],
)
def test_missing_check_lets_a_differing_replica_serve(defect, problem):
    assert any(problem in str(Deployments(seed, DEFECTS[defect]).run()) for seed in range(1, 500))


@pytest.mark.extensive
@pytest.mark.pure
@pytest.mark.parametrize("defect", ["SyncIsOmitted"])
def test_defect_with_disks_makes_the_history_non_linearizable(defect):
    def problems(seed):
        with suppress(IndexError, OSError):  # The defect also ignores failed writes, which leaves holes in a log or a snapshot.
            return DurableSimulation(seed, DEFECTS[defect]).run()

    assert any("not linearizable" in str(problems(seed)) for seed in range(14, 500))


@pytest.mark.extensive
@pytest.mark.pure
@pytest.mark.parametrize("defect", SEEDS_OF_DEFECTS)
def test_defect_makes_the_history_non_linearizable(defect):
    seeds = range(SEEDS_OF_DEFECTS[defect], SEEDS_OF_DEFECTS[defect] + 500)
    assert any("not linearizable" in str(Simulation(seed, DEFECTS[defect]).run()) for seed in seeds)


@pytest.mark.parametrize("core_class", [Core, DEFECTS["LongestLogWins"]])
@pytest.mark.pure
def test_longer_log_of_an_earlier_epoch_must_lose(core_class):
    """Few random schedules come to this."""
    world = World(5, core_class=core_class)
    assert world.run(5, world.ready)
    world.blocked = lambda sender, receiver, data: (sender < 3) != (receiver < 3)
    world.partition({1, 2})
    for node in (1, 2):
        begin(world, node, write_command("minority", b""))
    world.run(1)
    assert submit(world, 3, write_command("confirmed", b"")) == b""
    world.blocked = lambda sender, receiver, data: False
    world.partition()
    world.run(2)
    assert ("confirmed" in world[1].state.data) == (core_class is Core)


@pytest.mark.extensive
def test_two_returning_replicas_cause_no_livelock_with_a_fixed_latency():
    world = World(5)
    world.fixed_latency = True
    assert world.run(5, world.ready)
    world.partition({1, 2}, detection=0)
    world.run(1)
    epoch = world[3].core._promised
    world.partition(detection=0)
    world.run(0.2)
    assert world.ready()
    assert world[3].core._promised - epoch <= 4


@pytest.mark.parametrize("seed", series(range(1, 7)))
def test_recovery_under_load_stays_within_its_budgets(seed):
    assert Budgets(seed).run() == []
