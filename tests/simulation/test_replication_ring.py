"""Replicas with their default timeouts on the real ring, executive and cpg engine, in virtual time."""

import math

import pytest

from devtools.replication.simulation import RESUME_SECONDS
from libcpg.replication import Core, State
from libcpg.replication.state.commands import write_command
from libcpg.replication.upkeep.managed_state import ManagedState

STEP = 0.05


class Service:
    def __init__(self, cluster):
        self.cluster, self.replicas = cluster, {}
        self.writing, self.value = set(), b""
        self.confirmed = {}
        for node in cluster.nodes:
            self.start(node)
        assert self.run(5, self.ready)

    def start(self, node):
        def handle(event):
            core.handle(event, self.cluster.kernel.now)
            core.advance(self.cluster.kernel.now, member.mcast)

        member, state = self.cluster.program(node, handle), ManagedState()
        core = Core(state, member.place, list(self.cluster.nodes), create=True)
        member.join("group")
        self.replicas[node] = core, member, state

    def stop(self, node):
        self.replicas.pop(node)[1].die()

    def ready(self):
        return all(core.status.state is State.READY for core, _, _ in self.replicas.values())

    def epoch(self):
        return max(core._promised for core, _, _ in self.replicas.values())

    def acquire(self, node, name, grace):
        return self.replicas[node][2].requests.add(name, grace, lambda _: None)

    def serves_within(self, seconds):
        since = self.cluster.kernel.now
        return self.run(seconds, lambda: all(self.confirmed.get(node, -math.inf) >= since for node in self.replicas))

    def run(self, seconds, until=lambda: False):
        """Every replica keeps writing."""
        for _ in range(round(seconds / STEP)):
            self.cluster.run(STEP)
            for node, (core, member, _) in self.replicas.items():
                if core not in self.writing:
                    self._write(node, core)
                core.advance(self.cluster.kernel.now, member.mcast)
            if until():
                return True
        return False

    def _write(self, node, core):
        def done(outcome):
            assert isinstance(outcome, bytes)
            self.writing.remove(core)
            self.confirmed[node] = start

        start = self.cluster.kernel.now
        self.writing.add(core)
        core.submit(write_command(str(node), self.value), done)


@pytest.mark.extensive
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_two_replicas_return_together_and_the_lock_has_moved(simulated_cluster, seed):
    cluster = simulated_cluster(5, seed=seed)
    service = Service(cluster)
    holder = service.acquire(1, "job", 3)
    assert service.run(1, lambda: holder.token)
    waiter, epoch = service.acquire(4, "job", 3), service.epoch()
    cluster.partition({1, 2}, {3, 4, 5})
    assert service.run(5, lambda: waiter.token)
    assert (bool(holder.lost), waiter.token > holder.token) == (True, True)
    cluster.heal()
    assert service.run(5, lambda: not cluster.still_apart())
    assert service.serves_within(RESUME_SECONDS)
    assert service.epoch() - epoch <= 5


def test_restarted_replica_catches_up_under_load_on_a_slow_ring(simulated_cluster):
    service = Service(simulated_cluster(3, rate=10e6))
    service.value = bytes(10_000)
    service.stop(3)
    service.run(0.5)
    service.start(3)
    assert service.serves_within(RESUME_SECONDS)


@pytest.mark.extensive
@pytest.mark.parametrize("failed", [1, 3], ids=["leader", "follower"])
def test_holder_with_enough_grace_outlasts_the_failure_of_another_host(simulated_cluster, failed):
    cluster = simulated_cluster(3, token=3.0)
    service = Service(cluster)
    holder = service.acquire(2, "job", 10)
    assert service.run(1, lambda: holder.token)
    cluster.nodes[failed].crash()
    del service.replicas[failed]
    assert service.serves_within(3.0 + 3.6 + RESUME_SECONDS)
    service.run(0.5)
    assert not holder.ended
