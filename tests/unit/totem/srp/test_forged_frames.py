"""On an unencrypted ring, forged frames are detected within one token visit."""

from __future__ import annotations

import pytest

from corosyncd.totem.events import RingId
from corosyncd.totem.ring import State
from corosyncd.totem.wire import ENCAPSULATED, ORDINARY, Reason
from tests.support.totem_cluster import Cluster, formed, inject, last_token
from tests.support.totem_frames import Mcast, Packed, encode_packed
from tests.unit.totem.scripted_peers import ALL, Local

TOKEN = 0.5
SETTINGS = {"token": 500, "token_coefficient": 0}
ENGINES = b"\x01\x00\x01\x00a"


def forged(cluster: Cluster, sender: int, ahead: int = 1, text: bytes = b"forged") -> Mcast:
    """A message in a member's name, so many places behind the last one."""
    packed = encode_packed(Packed(0, 0, 0, 0, (ENGINES + text,)))
    return Mcast(ORDINARY, sender, 0, sender, last_token(cluster, 1).seq + ahead, 1, *cluster[1].ring.ring_id, 0, 0, packed)


def rings(cluster: Cluster) -> set[RingId]:
    return {node.ring.ring_id for node in cluster.nodes.values()}


def warned(cluster: Cluster) -> bool:
    return any("no member can have sent" in notice.text for node in cluster.nodes.values() for notice in node.notices)


@pytest.mark.parametrize("ahead", [1, 5])
def test_frame_beyond_token_seq_forces_new_ring(ahead: int) -> None:
    cluster = formed(3, SETTINGS)
    before = rings(cluster)
    for node in (1, 2, 3):
        inject(cluster, node, forged(cluster, 2, ahead))
    if ahead == 1:  # there is no gap before it
        assert cluster[1].messages == [(2, b"forged")]
        assert not cluster[1].ring.confirmed(cluster[1].ring.delivered, everywhere=False)
    cluster.run_until(lambda: rings(cluster) != before and cluster.formed((1, 2, 3)), TOKEN)
    assert warned(cluster)
    cluster[3].send(b"after")
    cluster.run(TOKEN / 10)
    order = [[message for message in node.messages if message != (2, b"forged")] for node in cluster.nodes.values()]
    assert order == [[(3, b"after")]] * 3


def test_the_holder_of_a_token_has_sent_what_it_counts() -> None:
    cluster = formed(3, SETTINGS)
    ring = rings(cluster)
    cluster[2].send(b"order")
    cluster.run_until(lambda: (2, b"order") in cluster[3].messages)
    place = cluster[3].ring.delivered
    cluster.run(0.001)
    assert cluster[3].ring.confirmed(place, everywhere=False)
    assert cluster[2].ring.confirmed(place, everywhere=True)
    assert not cluster[3].ring.confirmed(place + 1, everywhere=False)
    assert rings(cluster) == ring


def test_a_sender_learns_only_from_all_members_that_they_have_its_message() -> None:
    cluster = formed(3, SETTINGS)
    cluster.passes = lambda sender, receiver, frame: receiver != 3 or b"order" not in frame
    cluster[2].send(b"order")
    cluster.run(0.01)
    place = cluster[2].ring.delivered
    assert cluster[2].ring.confirmed(place, everywhere=False)
    assert not cluster[2].ring.confirmed(place, everywhere=True)
    cluster.passes = lambda sender, receiver, frame: True
    cluster.run_until(lambda: (2, b"order") in cluster[3].messages, TOKEN)
    cluster.run(TOKEN)
    assert cluster[2].ring.confirmed(place, everywhere=True)


def test_two_frames_with_one_number_show_that_one_is_forged_before_a_token_counts_it() -> None:
    cluster = formed(3, SETTINGS)
    before = rings(cluster)
    inject(cluster, 1, forged(cluster, 2))
    assert cluster[1].ring.state is State.OPERATIONAL
    inject(cluster, 1, forged(cluster, 2, text=b"honest"))
    assert cluster[1].ring.state is State.GATHER
    cluster.run_until(lambda: rings(cluster) != before and cluster.formed((1, 2, 3)), TOKEN)
    inject(cluster, 1, forged(cluster, 2))
    inject(cluster, 1, forged(cluster, 2))
    assert cluster[1].ring.state is State.OPERATIONAL, "the same frame twice is no more than that"


def test_a_token_whose_seq_has_fallen_is_dropped_and_the_ring_goes_on() -> None:
    cluster = formed(3, SETTINGS)
    cluster[2].send(b"first")
    cluster.run(TOKEN)
    ring, token = rings(cluster), last_token(cluster, 1)
    inject(cluster, 1, token._replace(seq=token.seq - 1, token_seq=token.token_seq + 100))
    cluster.run(TOKEN)
    assert rings(cluster) == ring


def test_a_frame_in_this_nodes_own_name_is_not_its_own() -> None:
    cluster = formed(3, SETTINGS)
    inject(cluster, 1, forged(cluster, 1))
    assert not cluster[1].messages
    assert warned(cluster)
    cluster[1].send(b"own")
    cluster.run(0.01)
    assert [node.messages for node in cluster.nodes.values()] == [[(1, b"own")]] * 3


@pytest.mark.parametrize(
    ("state", "encapsulated", "reason"),
    [
        (State.OPERATIONAL, ENCAPSULATED, Reason.NOT_RECOVERING),
        (State.GATHER, ENCAPSULATED, Reason.NOT_OPERATIONAL),
        (State.COMMIT, ORDINARY, Reason.NOT_OPERATIONAL),
    ],
)
def test_a_frame_that_does_not_fit_the_state_of_its_ring_is_dropped(state, encapsulated, reason):
    local = Local()
    ring_id = local.ring.ring_id
    if state is State.GATHER:
        local.gather()
    elif state is State.COMMIT:
        token = local.commit(ALL)
        ring_id = RingId(token.ring_representative, token.ring_sequence)
    local.ring.statistics.clear()
    local.receive(Mcast(encapsulated, 1, 0, 1, 1, 1, *ring_id, 0, 0, encode_packed(Packed(0, 0, 0, 0, (ENGINES,)))), 1)
    assert (local.ring.state, local.ring.statistics.dropped) == (state, {reason: 1})
