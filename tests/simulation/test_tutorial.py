"""The dictionaries of docs/start/tutorial.md, in simulated clusters."""

from __future__ import annotations

from random import Random

import pytest

from corosyncsim.cluster import Cluster
from corosyncsim.pytest_plugin import MakeCluster
from corosyncsim.services.member import Member
from docs.tutorial.replicated import NoMajority, ReplicatedDictionary
from docs.tutorial.simple import Dictionary
from libcpg import Event
from tests.support.series import series


def simple(cluster: Cluster, node_id: int) -> Dictionary:
    member = cluster.program(node_id, lambda event: dictionary.handle(event))
    dictionary = Dictionary(member.mcast)
    member.join("simple dictionary")
    return dictionary


def replicated(cluster: Cluster, node_id: int) -> tuple[ReplicatedDictionary, Member]:
    def handle(event: Event) -> None:
        dictionary.handle(event)

    member = cluster.program(node_id, handle)
    dictionary = ReplicatedDictionary(len(cluster.nodes), member.place, member.mcast)
    member.join("dictionary")
    return dictionary, member


def test_all_replicas_agree_on_the_order(simulated_cluster: MakeCluster) -> None:
    cluster = simulated_cluster(3)
    first, second, third = (simple(cluster, node_id) for node_id in cluster.nodes)
    cluster.run(1.0)
    first.set("colour", "red")
    second.set("colour", "blue")
    cluster.run(1.0)
    assert first.data == second.data == third.data != {}


@pytest.mark.extensive
def test_a_partition_leaves_two_simple_dictionaries(simulated_cluster: MakeCluster) -> None:
    cluster = simulated_cluster(3)
    first, second, third = (simple(cluster, node_id) for node_id in cluster.nodes)
    cluster.partition({1, 2}, {3})
    cluster.run(4.0)
    first.set("colour", "red")
    third.set("colour", "blue")
    cluster.run(1.0)
    cluster.heal()
    cluster.run(10.0)
    assert first.data == second.data == {"colour": "red"}
    assert third.data == {"colour": "blue"}


@pytest.mark.extensive
def test_a_minority_refuses_changes_and_catches_up(simulated_cluster: MakeCluster) -> None:
    cluster = simulated_cluster(3)
    replicas = first, second, third = [replicated(cluster, node_id)[0] for node_id in cluster.nodes]
    assert cluster.run_until(lambda: all(replica.writable for replica in replicas), 10.0)
    cluster.partition({1, 2}, {3})
    cluster.run(4.0)
    outcomes: list[bool] = []
    first.set("colour", "red", outcomes.append)
    with pytest.raises(NoMajority):
        third.set("colour", "blue", outcomes.append)
    cluster.run(1.0)
    assert outcomes == [True]
    cluster.heal()
    assert cluster.run_until(lambda: third.writable, 10.0)
    assert first.data == second.data == third.data == {"colour": "red"}


@pytest.mark.extensive
def test_the_own_delivery_proves_nothing(simulated_cluster: MakeCluster) -> None:
    """Node 3 hears the others and they do not hear it: it gets its own message, and nobody else does."""
    cluster = simulated_cluster(3)
    first, second, third = (simple(cluster, node_id) for node_id in cluster.nodes)
    cluster.run(1.0)
    cluster.network.cut(3, 1)
    cluster.network.cut(3, 2)
    third.set("colour", "blue")
    cluster.run(5.0)
    cluster.network.mend(3, 1)
    cluster.network.mend(3, 2)
    cluster.run(5.0)
    assert (first.data, second.data, third.data) == ({}, {}, {"colour": "blue"})


@pytest.mark.extensive
def test_a_restarted_replica_does_not_count_until_it_has_recovered(simulated_cluster: MakeCluster) -> None:
    cluster = simulated_cluster(3)
    (first, _), (_, program), (third, _) = (replicated(cluster, node_id) for node_id in cluster.nodes)
    cluster.run(2.0)
    cluster.partition({1, 2}, {3})
    cluster.run(5.0)
    outcomes: list[bool] = []
    first.set("colour", "red", outcomes.append)
    cluster.run(1.0)
    assert outcomes == [True]
    program.die()
    cluster.partition({1}, {2, 3})
    cluster.run(5.0)
    second, _ = replicated(cluster, 2)
    cluster.run(2.0)
    assert not second.writable
    cluster.heal()
    assert cluster.run_until(lambda: first.data == second.data == third.data == {"colour": "red"}, 10.0)


@pytest.mark.parametrize("seed", series(range(1, 6), 0, in_ci=2))
def test_no_confirmed_change_is_ever_lost(seed: int, simulated_cluster: MakeCluster) -> None:
    cluster = simulated_cluster(5, seed=seed, token=0.3, delay=0.002, loss=0.01)
    random = Random(seed)
    replicas = [replicated(cluster, node_id)[0] for node_id in cluster.nodes]
    assert cluster.run_until(lambda: all(replica.writable for replica in replicas), 10.0)
    confirmed: set[str] = set()

    def change(replica: ReplicatedDictionary, key: str) -> None:
        if replica.writable:
            replica.set(key, "", lambda safe: confirmed.add(key) if safe else None)

    for step in range(12):
        for number, replica in enumerate(replicas):
            change(replica, f"{step}.{number}")
        cluster.run(random.choice((0.001, 0.01)))
        side = random.sample(sorted(cluster.nodes), random.randint(1, 4))
        random.choice((cluster.heal, lambda side=side: cluster.partition(side)))()
        cluster.run(random.uniform(0.1, 3.0))
    cluster.heal()
    assert cluster.run_until(lambda: all(replica.writable for replica in replicas), 30.0)
    cluster.run(1.0)
    assert confirmed
    for replica in replicas:
        assert confirmed <= replica.data.keys()
        assert replica.data == replicas[0].data
