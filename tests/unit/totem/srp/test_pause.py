"""A pause extends no deadline, and a long one makes the queued joins stale.

Source: docs/protocol/totem.md §3.4.
"""

from __future__ import annotations

import pytest

from corosyncd.totem.ring import State
from corosyncd.totem.wire import Reason, encode_memb_join, memb_join
from tests.support.totem_cluster import formed
from tests.unit.totem.scripted_ring import Member


def nothing_waits() -> None:
    """The sockets are empty."""


@pytest.mark.parametrize(("pause", "dropped", "state"), [(0.49, 0, State.GATHER), (0.51, 1, State.OPERATIONAL)])
def test_queued_joins_are_dropped_after_half_a_token_timeout(pause, dropped, state):
    member = Member()
    member.now += pause

    def join():
        member.ring.receive(encode_memb_join(memb_join(sender=9, ring_seq=99, proc=(9,))), 0, member.now)

    member.ring.resume_after_pause(pause, member.now, join)
    assert (member.ring.statistics.dropped.get(Reason.STALE_JOIN, 0), member.ring.state) == (dropped, state)
    join()
    assert member.ring.state is State.GATHER


def test_short_pauses_are_logged_at_most_once_a_minute_and_long_ones_always() -> None:
    cluster = formed(2)
    ring = cluster[1].ring
    for pause in (1.25, 1.4, 2.0):
        cluster.now += pause
        ring.resume_after_pause(pause, cluster.now, nothing_waits)
    cluster[1].act()
    first, second = [notice for notice in cluster[1].notices if notice.name == "process_paused"]
    assert first.text.startswith("Scheduling pause of 1250 ms. ")
    assert "the token timeout (3000 ms)" in first.text
    assert "raise totem.token" in first.text
    assert second.text.startswith("Process pause detected for 2000 ms, flushing membership messages. ")
    assert ring.statistics.pauses == 3


def test_a_pause_does_not_extend_the_consensus_timeout() -> None:
    member = Member()
    member.ring.force_gather(member.now)
    member.ring.resume_after_pause(5.0, member.now + 5.0, nothing_waits)
    assert member.ring.statistics.consensus_timeouts == 1


def test_a_pause_does_not_extend_the_token_timeout() -> None:
    member = Member()
    member.ring.resume_after_pause(5.0, member.now + 5.0, nothing_waits)
    assert member.ring.state is State.GATHER


def test_a_pause_does_not_shorten_the_token_timeout() -> None:
    member = Member()
    member.now += 0.3
    member.ring.resume_after_pause(0.3, member.now, nothing_waits)
    member.wait(0.699)
    assert member.ring.state is State.OPERATIONAL


def resume_with_a_queued_token(member, pause):
    member.now += pause
    member.ring.resume_after_pause(pause, member.now, lambda: member.visit(after=0))


@pytest.mark.parametrize(("pause", "settings"), [(5.0, {}), (1.0, {}), (0.6, {"heartbeat_failures_allowed": 2})])
def test_a_token_queued_during_a_pause_does_not_renew_an_expired_timeout(pause, settings):
    member = Member(**settings)
    resume_with_a_queued_token(member, pause)
    assert member.ring.statistics.operational_token_lost == 1


def test_a_token_queued_during_a_shorter_pause_restarts_the_whole_timeout():
    member = Member()
    resume_with_a_queued_token(member, 0.9)
    member.wait(0.999)
    assert member.ring.state is State.OPERATIONAL


def test_the_next_ring_after_a_pause_starts_with_the_whole_timeout():
    cluster = formed(3)
    ring = cluster[2].ring
    cluster.now += 5.0
    ring.resume_after_pause(5.0, cluster.now, nothing_waits)
    ring.force_gather(cluster.now)
    cluster[2].act()
    cluster.run_until(lambda: ring.state is State.COMMIT, 1.0)
    ring.handle_timer(cluster.now + cluster.parameters.token * 0.9)
    assert ring.state is State.COMMIT
