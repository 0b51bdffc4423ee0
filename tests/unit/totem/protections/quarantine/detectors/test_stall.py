"""A ring that stops delivering while its token still rotates re-forms within two token timeouts, and logs why."""

from __future__ import annotations

from dataclasses import replace

import pytest

from corosyncd.totem.ring import State
from corosyncd.totem.wire import ENCAPSULATED, ORDINARY, FrameType, Reason, RetransmitRequest, decode_orf_token
from tests.support.totem_cluster import Cluster, formed, inject, last_token, voting
from tests.support.totem_frames import Mcast, Packed, classify, encode, encode_packed

pytestmark = pytest.mark.extensive

TOKEN = 0.5
SETTINGS = {"token": 500, "token_coefficient": 0}
ENGINES = b"\x01\x00\x01\x00a"


def told(cluster: Cluster, text: str) -> list[str]:
    """The notices of all nodes with this text."""
    return [notice.text for node in cluster.nodes.values() for notice in node.notices if text in notice.text]


def delivered_everywhere(cluster: Cluster, message: bytes) -> bool:
    return all(message in [body for _, body in node.messages] for node in cluster.nodes.values())


@pytest.mark.parametrize("busy", [False, True])
@pytest.mark.parametrize("step", [1, 100, 16000])
def test_a_token_with_a_false_seq_costs_no_more_than_two_token_timeouts(step: int, busy: bool) -> None:
    cluster = voting(formed(3, SETTINGS))
    if busy:
        cluster[2].send(*[bytes(1000)] * 3000)
        cluster.run(0.002)
    token = last_token(cluster, 1)
    inject(cluster, 1, token._replace(nodeid=2, seq=token.seq + step, token_seq=token.token_seq + 100))
    cluster.run(0.01)
    cluster[3].send(b"after")
    cluster.run_until(lambda: delivered_everywhere(cluster, b"after"), 2 * TOKEN)
    cluster.run_until(lambda: cluster.formed((1, 2, 3)), TOKEN)
    (text,) = told(cluster, "The ring is not delivering")
    assert "from the address of node" in text


def test_a_retransmit_list_full_of_invalid_entries_does_not_prevent_retransmission() -> None:
    cluster = formed(3, SETTINGS)
    token = last_token(cluster, 1)
    nonsense = tuple(RetransmitRequest(7, 7, seq) for seq in range(30))
    inject(cluster, 1, token._replace(token_seq=token.token_seq + 100, rtr=nonsense))
    cluster.passes = lambda sender, receiver, frame: receiver != 3 or b"lost once" not in frame
    cluster[1].send(b"lost once")
    cluster.run(0.001)
    cluster.passes = lambda sender, receiver, frame: True
    cluster.run_until(lambda: delivered_everywhere(cluster, b"lost once"), TOKEN / 2)


def test_deaf_blocking_member_leaves_after_token_timeout() -> None:
    cluster = voting(formed(3, SETTINGS))
    cluster.passes = lambda sender, receiver, frame: receiver != 3 or b"large" not in frame
    cluster[1].send(b"large")
    cluster[2].send(*[bytes(1380)] * 9000)
    cluster.run_until(lambda: len(cluster[1].messages) == 9001, 2 * TOKEN)
    assert told(cluster, "FAILED TO RECEIVE: node 3")
    assert not told(cluster, "The ring is stalled")


def test_a_pause_of_this_process_is_no_standstill_of_the_ring() -> None:
    cluster = voting(formed(3, SETTINGS))
    token = last_token(cluster, 1)
    inject(cluster, 1, token._replace(seq=token.seq + 1, token_seq=token.token_seq + 100))
    cluster.run(0.9 * TOKEN)
    for node in cluster.nodes.values():
        node.ring.resume_after_pause(TOKEN, cluster.now, lambda: None)
    cluster.run(0.9 * TOKEN)
    assert not told(cluster, "The ring is not delivering")
    cluster.run(0.5 * TOKEN)
    assert told(cluster, "The ring is not delivering")


@pytest.mark.parametrize("others", [[], [b"small"]])
def test_a_member_that_blocks_nobody_may_lack_frames_for_fail_recv_const_visits(others: list[bytes]) -> None:
    cluster = voting(formed(3, SETTINGS | {"fail_recv_const": 1_000_000}))
    cluster.passes = lambda sender, receiver, frame: receiver != 3 or b"large" not in frame
    ring = cluster[1].ring.ring_id
    cluster[1].send(b"large")
    for _ in range(20):
        cluster[2].send(*others)
        cluster.run(TOKEN / 4)
    assert cluster[1].ring.ring_id == ring


def test_a_member_that_keeps_all_others_from_sending_is_left_out() -> None:
    cluster = voting(formed(3, SETTINGS | {"fail_recv_const": 1_000_000}))
    patient = replace(cluster.parameters, token=1000.0)
    cluster[3].ring.set_parameters(patient)  # as an upstream node, it does not look at the time

    def passes(sender, receiver, frame):
        may_be_a_quarantine_notice = classify(frame)[0] is FrameType.TOKEN_HOLD_CANCEL
        return receiver != 3 or not (b"large" in frame or may_be_a_quarantine_notice)

    cluster.passes = passes
    cluster[1].send(b"large")
    cluster[2].send(*[bytes(1380)] * 9000)
    cluster.run_until(lambda: bool(told(cluster, "stalled with messages pending")), 3 * TOKEN)
    assert "node 3 does not receive" in told(cluster, "stalled with messages pending")[0]
    # Node 3 ignores the joins that exclude it, so the others wait until its timers would have expired.
    cluster.run(TOKEN + cluster.parameters.consensus - 0.1)
    assert not told(cluster, "Members left")
    cluster.run_until(lambda: len(cluster[1].messages) == 9001, TOKEN)
    assert told(cluster, "Members left: 3")


def test_a_recovery_that_a_false_flag_keeps_open_is_begun_anew() -> None:
    cluster = formed(3, SETTINGS)
    transmit, forged = cluster.transmit, []

    def flagged(sender: int, receiver: int, frame: bytes) -> None:
        if cluster[receiver].ring.state is State.RECOVERY and classify(frame)[0] is FrameType.ORF_TOKEN and not forged:
            forged.append(frame)
            frame = encode(decode_orf_token(frame)._replace(retrans_flg=1))
        transmit(sender, receiver, frame)

    cluster.transmit = flagged  # type: ignore[method-assign]
    cluster[1].ring.force_gather(cluster.now)
    cluster[1].act()
    cluster.run(TOKEN)
    assert forged
    assert not cluster.formed((1, 2, 3))
    cluster.run_until(lambda: cluster.formed((1, 2, 3)), TOKEN)


def test_frames_whose_originator_is_no_member_are_dropped() -> None:
    cluster = formed(3, SETTINGS)
    token = last_token(cluster, 1)
    begun = encode_packed(Packed(0, 0, 1, 0, (ENGINES + bytes(95),)))
    ring = cluster[1].ring.ring_id
    ghosts = [Mcast(ORDINARY, 2, 0, 1000 + k, token.seq + 1 + k, 1, *ring, 0, 0, begun) for k in range(400)]
    inject(cluster, 1, *ghosts)
    cluster[2].send(b"large" * 10_000)
    cluster.run_until(lambda: delivered_everywhere(cluster, b"large" * 10_000), TOKEN / 2)
    assert cluster[1].ring.ring_id == ring
    assert cluster[1].ring.statistics.dropped[Reason.ORIGINATOR] == 400


@pytest.mark.parametrize("state", [State.GATHER, State.RECOVERY])
def test_frames_whose_originator_is_no_member_are_dropped_while_a_ring_forms(state: State) -> None:
    cluster = formed(3, SETTINGS)
    old = cluster[1].ring.ring_id
    cluster[1].ring.force_gather(cluster.now)
    cluster[1].act()
    cluster.run_until(lambda: cluster[1].ring.state is state)
    ring = cluster[1].ring.ring_id
    assert (ring == old) is (state is State.GATHER)
    kind = ORDINARY if state is State.GATHER else ENCAPSULATED
    inject(cluster, 1, Mcast(kind, 2, 0, 1000, 9, 1, *ring, 0, 0, b""))
    assert cluster[1].ring.statistics.dropped[Reason.ORIGINATOR] == 1
    inject(cluster, 1, Mcast(kind, 2, 0, 2, 9, 1, *ring, 0, 0, b""))
    assert cluster[1].ring.statistics.dropped[Reason.ORIGINATOR] == 1
