"""Nodes do not flood each other with joins, whether they merge or have conflicting failed sets."""

from __future__ import annotations

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.totem.effects import EffectQueue, Silence
from corosyncd.totem.events import Multicast, Output
from corosyncd.totem.ring import Ring
from corosyncd.totem.srp.membership import Membership, Verdict
from corosyncd.totem.wire import NO_WAIT_MARK, MembJoin, decode_memb_join, encode_memb_join, memb_join

EARLIER = memb_join(sender=1, ring_seq=8, proc=(1, 2))
LATER = EARLIER._replace(proc=(1, 2, 3))


def stranger_who_suspects(mine: int, suspected: int) -> tuple[Membership, MembJoin]:
    """A node with all of 1..4 in its sets that suspects one, and its join."""
    membership = Membership(mine, 1)
    membership.restart()
    for node in (1, 2, 3, 4):
        membership.add(node)
    membership.failed[suspected] = None
    return membership, memb_join(sender=mine, ring_seq=1, proc=tuple(membership.proc), failed=tuple(membership.failed))


def test_a_suspicion_that_does_not_count_starts_no_new_round() -> None:
    one, join_of_one = stranger_who_suspects(1, 3)
    two, join_of_two = stranger_who_suspects(2, 4)
    assert one.process_join(join_of_two) is Verdict.NOTHING
    assert two.process_join(join_of_one) is Verdict.NOTHING
    assert (list(one.failed), list(two.failed)) == ([3], [4])


def test_the_same_suspicion_of_me_starts_one_round_only() -> None:
    one, _ = stranger_who_suspects(1, 3)
    join = memb_join(sender=2, ring_seq=1, proc=(1, 2, 3, 4), failed=(1,))
    assert one.process_join(join) is Verdict.CHANGED
    assert one.process_join(join) is Verdict.NOTHING


def multicasts(outputs: list[Output]) -> list[bytes]:
    return [frame for output in outputs if isinstance(output, Multicast) for frame in output.frames]


def proposals_after_hearing(ring: Ring, *senders: int) -> list[tuple[int, ...]]:
    for sender in senders:
        ring.receive(encode_memb_join(memb_join(sender=sender, ring_seq=1, proc=(sender,))), 0, 0.0, sender)
    return [decode_memb_join(frame).proc for frame in multicasts(ring.outputs())]


def test_the_nodes_that_one_step_has_learned_of_are_proposed_in_one_join() -> None:
    ring = Ring(1, derive({}, 8), 0, 0.0)
    ring.start(0.0)
    assert proposals_after_hearing(ring) == [(1,)]
    assert proposals_after_hearing(ring, 2, 3, 4, 5) == [(1, 2, 3, 4, 5)]
    assert proposals_after_hearing(ring, 6) == [(1, 2, 3, 4, 5, 6)]
    assert ring.statistics.memb_join_tx == 3


def test_the_join_that_announces_a_start_is_sent_although_others_were_waiting() -> None:
    ring = Ring(1, derive({}, 8), 0, 0.0)
    ring.start(0.0)
    assert proposals_after_hearing(ring, 2, 3) == [(1,), (1, 2, 3)]


@pytest.mark.parametrize(
    "change", [{"failed": (2,)}, {"ring_seq": 12}, {"encapsulated": NO_WAIT_MARK}, {"proc": (1, 3)}], ids=str
)
def test_a_join_that_does_more_than_add_nodes_replaces_nothing(change) -> None:
    effects, joins = EffectQueue(1), [EARLIER, LATER._replace(**change)]
    assert [effects.multicast_join(join) for join in joins] == [True, True]
    assert [decode_memb_join(frame) for frame in multicasts(effects.drain())] == joins


@pytest.mark.parametrize(
    ("between", "frames"),
    [
        (lambda effects: effects.store(12), []),
        (lambda effects: effects.unicast(2, b"token"), []),
        (lambda effects: effects.multicast([b"data"]), [b"data"]),
    ],
    ids=["store", "token", "frame"],
)
def test_a_join_overtakes_no_other_output(between, frames) -> None:
    effects = EffectQueue(1)
    effects.multicast_join(EARLIER)
    between(effects)
    effects.multicast_join(LATER)
    first, *others, last = multicasts(effects.drain())
    assert (first, others, last) == (encode_memb_join(EARLIER), frames, encode_memb_join(LATER))


def test_a_silenced_join_does_not_leave_in_place_of_an_earlier_one() -> None:
    effects = EffectQueue(1)
    effects.multicast_join(EARLIER)
    effects.silence(Silence.QUARANTINE, True)
    effects.multicast_join(LATER)
    assert multicasts(effects.drain()) == [encode_memb_join(EARLIER)]
