"""A durable write does only the work that somebody waits for. The rest follows once the log is quiet."""

from collections import Counter

import pytest

from devtools.replication.steps import Journal, formed, restart, states, submit
from libcpg.replication import State
from libcpg.replication.protocol.transfer import Sizes

WRITES = 50
QUIET = 0.02
"""Seconds that are enough for the log to count as quiet, and much less than a heartbeat's interval."""


class Changed(Journal):
    def apply(self, command):
        return super().apply(command) + b"!"


@pytest.fixture
def world(tmp_path):
    world = formed(directory=tmp_path, sizes=Sizes(), failure_timeout=3.0)
    world.latency, world.fixed_latency, world.sync_seconds = 0.0003, True, lambda node: 0.001
    world.run(1)
    return world


def leader_and_followers(world):
    return sorted(world.nodes, key=lambda node: not world[node].core.status.is_leader)


def test_a_write_takes_three_multicasts_and_one_transaction_on_each_disk(world):
    counts = Counter()
    world.on_multicast = lambda data: counts.update(["multicasts"])
    for process in world.processes.values():
        process.storage.write = lambda record, write=process.storage.write: (counts.update(["transactions"]), write(record))
    for _ in range(WRITES):
        assert isinstance(submit(world, leader_and_followers(world)[0], b"x"), bytes)
        world.run(0.0002)
    assert counts["multicasts"] < 3.2 * WRITES
    assert counts["transactions"] < 1.2 * WRITES * len(world.nodes)


def test_a_follower_applies_a_lone_write_although_the_other_one_hangs(world):
    leader, follower, hung = leader_and_followers(world)
    world.sync_seconds = lambda node: 60 if node == hung else 0.001
    assert submit(world, leader, b"x") == b"1"
    assert world.run(QUIET, lambda: world[follower].state.data == [b"x"])


def test_the_result_of_a_lone_write_is_recorded_for_the_replay(world):
    submit(world, leader_and_followers(world)[0], b"x")
    world.run(QUIET)
    world.machine = Changed
    restart(world)
    assert states(world) == [State.DIVERGED] * 3


def test_the_last_result_is_recorded_if_the_final_snapshot_fails(tmp_path):
    world = formed(1, directory=tmp_path, sizes=Sizes(), failure_timeout=3.0)
    submit(world, 1, b"x")
    world[1].state.snapshot = lambda: 1 / 0
    world[1].core.close()
    with pytest.raises(ZeroDivisionError):
        world[1].core.save()
    world[1].finish_write()
    world.machine = Changed
    restart(world, [1])
    assert states(world) == [State.DIVERGED]
