"""The token waits while the nodes read their files for a reload. That must not lose the token, or overlap quorums for longer."""

from functools import partialmethod
from itertools import count

import pytest

from corosyncd.executive.reload_wait import LONGEST_WAIT
from corosyncd.totem.events import Deliver
from corosyncd.totem.ring import Ring
from corosyncsim.checkers.overlap import quorum_overlap
from corosyncsim.network import Conditions
from tests.simulation.failover_scenarios import TOKEN, configurations, formed, plan

pytestmark = [pytest.mark.extensive, pytest.mark.pure]

RELOAD_SIZE = 1111
"""A message of this size stands for a reload."""


@pytest.fixture
def reading(monkeypatch):
    """Return a function that forms a ring whose nodes hold the token for the given seconds, as the executive does."""

    def form(seconds, conditions=None):
        cluster = formed(plan(nodes=tuple(range(1, len(seconds) + 1)), conditions=conditions))

        def watched(ring, method):
            found = method(ring)
            if any(len(body) == RELOAD_SIZE for each in found if isinstance(each, Deliver) for *_, body in each.messages):
                ring.hold_token(cluster.kernel.now + min(seconds[ring.node_id - 1], ring.config.token * LONGEST_WAIT))
            return found

        for name in ("outputs", "deliveries"):
            monkeypatch.setattr(Ring, name, partialmethod(watched, getattr(Ring, name)))
        return cluster

    return form


@pytest.mark.parametrize(
    ("seconds", "cut_at", "victim"),
    [
        ((1.6, 0, 0), 0.02, 1),
        ((1.6, 1.3, 1.4), 1.5, 1),
        ((0.4, 0.3, 0.35), 0.38, 1),
        ((1.3, 1.3, 1.6), 1.4, 3),
        ((1.0, 1.8, 1.9, 2.0, 2.2), 2.1, 5),
    ],
)
def test_cutting_off_the_node_that_holds_the_token_does_not_overlap_quorums(reading, seconds, cut_at, victim):
    cluster = reading(seconds)
    cluster.programs.submit(1, RELOAD_SIZE)
    cluster.run(cut_at)
    cluster.partition([victim], [node for node in cluster.nodes if node != victim])
    cluster.run(4 * TOKEN)
    assert configurations(cluster, victim)[-1] == (victim,)
    assert quorum_overlap(cluster.recorder.history, len(seconds), cluster.kernel.now) < 0.01


@pytest.mark.parametrize("waited", [0.2, 0.8, 1.6])
def test_cutting_off_a_node_that_the_token_has_passed_overlaps_quorums_for_at_most_the_wait(reading, waited):
    """The token waits at node 2, passes node 3 and waits again at node 1, so only node 3 restarts its timeout."""
    cluster = reading((TOKEN, waited, 0))
    cluster.programs.submit(1, RELOAD_SIZE)
    cluster.run(waited + 0.02)
    cluster.partition([3], [1, 2])
    cluster.run(4 * TOKEN)
    assert configurations(cluster, 3)[-1] == (3,)
    assert quorum_overlap(cluster.recorder.history, 3, cluster.kernel.now) < waited + 0.01


@pytest.mark.parametrize("senders", [(1, 2), (1, 2, 3), (1, 3, 2), (5, 1, 3)])
def test_consecutive_reloads_with_the_longest_wait_keep_the_ring(reading, senders):
    cluster = reading([TOKEN] * max(senders))
    formed_so_far = configurations(cluster, 1)
    for sender in senders * 3:
        cluster.programs.submit(sender, RELOAD_SIZE)
        cluster.run(0.05 if sender == senders[0] else TOKEN * LONGEST_WAIT)
    cluster.run(3 * TOKEN)
    assert configurations(cluster, 1) == formed_so_far


@pytest.mark.parametrize("senders", [(1, 2), (1, 3), (2, 3), (2, 1)])
def test_a_node_that_misses_the_second_of_two_slow_reloads_stays_in_the_ring(reading, monkeypatch, senders):
    cluster = reading([TOKEN] * 3)
    formed_so_far = configurations(cluster, 1)
    (victim,) = set(cluster.nodes) - set(senders)
    reloads, receive = count(1), Ring.receive

    def lossy(ring, datagram, *rest, **named):
        if not (ring.node_id == victim and len(datagram) > RELOAD_SIZE and next(reloads) == 2):
            receive(ring, datagram, *rest, **named)

    monkeypatch.setattr(Ring, "receive", lossy)
    for sender in senders:
        cluster.programs.submit(sender, RELOAD_SIZE)
        cluster.run(0.05)
    cluster.run(3 * TOKEN)
    assert next(reloads) > 3, "the reload was not lost and retransmitted"
    assert configurations(cluster, 1) == formed_so_far


@pytest.mark.parametrize(
    ("conditions", "seconds", "burst"),
    [
        (Conditions(delay=0.8), (0.2, 0.2, 0.2), 0),
        (Conditions(delay=0.45), (1.6, 1.6, 1.6), 0),
        (Conditions(delay=0.002, rate=400_000), (0.2, 0.2, 0.2), 120),
    ],
    ids=["long", "long with slow reads", "slow"],
)
def test_a_reload_keeps_a_ring_whose_rotation_takes_much_of_the_timeout(reading, conditions, seconds, burst):
    cluster = reading(seconds, conditions)
    formed_so_far = configurations(cluster, 1)
    cluster.programs.submit(1, RELOAD_SIZE)
    for sender in (1, 2, 3) * burst:
        cluster.programs.submit(sender, 1300)
    cluster.run(10 * TOKEN)
    assert configurations(cluster, 1) == formed_so_far
