"""What node 1 does with the frames of nodes whose lists differ from its own (docs/internals/membership.md)."""

from __future__ import annotations

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.log.event import LogEvent
from corosyncd.totem.events import Multicast, Unicast
from corosyncd.totem.protections.quarantine.majority import Majority
from corosyncd.totem.ring import Ring
from corosyncd.totem.srp import gather
from corosyncd.totem.srp.state import RingState, State
from corosyncd.totem.srp.timers import STOPPED
from corosyncd.totem.wire import Reason, memb_join, memb_leave
from tests.support.totem_cluster import addresses
from tests.support.totem_frames import decode, encode

CONFIG = derive({"token": 3000, "token_coefficient": 0}, 5)
FIVE = addresses({1: 1, 2: 2, 3: 3, 4: 4, 5: 5})
NOW = 100.0
UNLISTED = "node 7, which is not in the local node list"


def node_in(members=(1,), phase=State.OPERATIONAL, nodes=FIVE):
    state = RingState(1, CONFIG, stored_sequence=7)
    state.protections._lists.replace_list(nodes)
    state.membership.install(members)
    state.memb_state = phase
    return state


def accepts(state, sender, proc, failed=(), *, source=None, now=NOW):
    """Whether a join passes. It comes from its sender's address unless ``source`` names another node, or 0 for unknown."""
    state.protections._node_list.source = sender if source is None else source
    join = memb_join(sender=sender, ring_seq=4, proc=proc, failed=failed)
    checked = gather._join(state, encode(join), False, now)
    assert checked in (join, None)
    return checked is not None


def accepts_frame(state, originator, *, source):
    state.protections._node_list.source = source
    return state.protections._lists.check_originator(state.view(), originator)


def isolated():
    """Node 1, outnumbered by nodes 2 and 3 and the node 7 that they propose."""
    state = node_in()
    for sender in (2, 3):
        accepts(state, sender, (2, 3, 7))
    assert is_silent(state)
    return state


def is_silent(state):
    state.effects.multicast([b"probe"])
    return not any(isinstance(output, Multicast) for output in state.effects.drain())


def logged(state):
    return [(output.name, output.fields) for output in state.effects.drain() if isinstance(output, LogEvent)]


def sent(state):
    return [(output.node_id, decode(output.frame)) for output in state.effects.drain() if isinstance(output, Unicast)]


def test_without_a_list_every_frame_passes():
    state = node_in(nodes={})
    assert accepts(state, 7, (7, 8))
    assert accepts_frame(state, 7, source=2)


def test_a_join_of_listed_nodes_passes():
    state = node_in()
    assert accepts(state, 2, (1, 2, 3))
    assert state.effects.drain() == []


def test_a_join_may_name_an_unlisted_node_as_failed():
    assert accepts(node_in(), 2, (1, 2, 7), (7,))


def test_an_isolated_node_still_receives_its_own_join():
    assert accepts(isolated(), 1, (1,), source=0)


@pytest.mark.parametrize("claimed", [1, 3, 7])
def test_a_join_from_the_address_of_another_node_is_dropped_and_logged(claimed):
    state = node_in()
    assert not accepts(state, claimed, (claimed,), source=2)
    assert logged(state) == [("node_id_mismatch", {"node": 2, "address": "10.0.0.2", "claimed": claimed, "local_node": 1})]
    assert state.statistics.dropped == {Reason.NODE_LIST: 1}


def test_a_join_of_an_unlisted_node_from_an_unknown_address_is_dropped_and_logged():
    state = node_in((1, 2))
    assert not accepts(state, 7, (7,), source=0)
    assert logged(state) == [("node_unlisted", {"node": 7, "local_node": 1})]


def test_a_join_that_proposes_unknown_nodes_is_dropped_and_the_log_names_each():
    state = node_in((1, 4, 5))
    accepts(state, 9, (9,), source=3)
    state.effects.drain()
    assert not accepts(state, 2, (2, 7, 9))
    difference = f"{UNLISTED}; node 9 at 10.0.0.3, which is the address of node 3 in the local node list"
    assert logged(state) == [("peer_node_list_differs", {"node": 2, "difference": difference})]


@pytest.mark.parametrize("proc", [(1, 3), (1, 7, 3)])
def test_a_leave_passes_without_its_unlisted_nodes(proc):
    state = node_in()
    leave = memb_leave(sender=2, ring_seq=4, proc=proc, failed=(2,))
    assert gather._join(state, encode(leave), False, NOW) == memb_leave(sender=2, ring_seq=4, proc=(1, 3), failed=(2,))


def test_a_leave_with_a_false_id_is_dropped_and_isolates_nobody():
    state = node_in()
    state.protections._node_list.source = 3
    assert gather._join(state, encode(memb_leave(sender=2, ring_seq=4, proc=(1, 7), failed=(2,))), False, NOW) is None
    assert not is_silent(state)


def test_an_outnumbered_node_logs_the_difference_and_falls_silent():
    state = node_in()
    assert not accepts(state, 2, (2, 7))
    assert logged(state) == [("local_node_list_differs", {"node": 1, "peer": 2, "difference": UNLISTED})]
    assert is_silent(state)


@pytest.mark.parametrize("phase", [State.OPERATIONAL, State.GATHER])
def test_a_node_with_as_many_on_its_side_carries_on(phase):
    state = node_in(phase=phase)
    accepts(state, 3, (1, 3))
    accepts(state, 2, (1, 2, 7))
    assert sent(state) == []
    assert not is_silent(state)


@pytest.mark.parametrize(
    ("members", "phase", "silent"),
    [
        ((1, 4), State.GATHER, True),
        ((1, 4), State.OPERATIONAL, False),
        ((1,), State.COMMIT, False),
        ((1,), State.RECOVERY, False),
    ],
)
def test_an_outnumbered_node_does_not_give_up_a_working_or_forming_ring(members, phase, silent):
    state = node_in(members, phase)
    for sender in (2, 3):
        accepts(state, sender, (2, 3, 7))
    assert is_silent(state) is silent


def test_mismatched_nodes_are_retried_after_ten_minutes():
    state = node_in((1, 3, 4))
    for now in (NOW, NOW + 50):
        accepts(state, 2, (2, 7), now=now)
    assert state.protections._lists.retry_at == NOW + 600
    assert not accepts_frame(state, 2, source=2)
    assert state.protections._lists.retry() is False
    assert accepts_frame(state, 2, source=2)


@pytest.mark.parametrize(("sender", "source", "receiver"), [(2, 2, 2), (2, 0, 2), (9, 3, 3)])
def test_an_outnumbered_node_tells_a_host_that_proposes_it_not_to_wait(sender, source, receiver):
    state = node_in()
    accepts(state, sender, (1, sender, 7), source=source)
    assert sent(state) == [(receiver, memb_join(sender=1, ring_seq=8, proc=(1, sender), failed=(sender,)))]


@pytest.mark.parametrize(("proc", "failed"), [((2, 7), ()), ((1, 2, 7), (1,))])
def test_an_outnumbered_node_does_not_answer_a_host_that_is_not_waiting_for_it(proc, failed):
    state = node_in()
    accepts(state, 2, proc, failed)
    assert sent(state) == []


@pytest.mark.parametrize(("proc", "failed"), [((1, 4), ()), ((1, 4), (4,)), ((1,), (4,))])
def test_an_outnumbered_node_abandons_its_gather_and_forms_a_ring_alone_at_once(proc, failed):
    state = node_in(phase=State.GATHER)
    membership = state.membership
    membership.proc, membership.failed, membership.consensus = dict.fromkeys(proc), dict.fromkeys(failed), {1, 4}
    accepts(state, 2, (2, 7))
    assert (list(membership.proc), list(membership.failed), membership.consensus) == ([1], [], {1})
    assert state.timers.join == NOW


@pytest.mark.parametrize("phase", [State.OPERATIONAL, State.GATHER])
def test_an_outnumbered_node_that_is_already_alone_sends_no_extra_join(phase):
    state = node_in(phase=phase)
    accepts(state, 2, (2, 7))
    assert state.timers.join == STOPPED


def test_further_joins_do_not_postpone_the_retry():
    state = isolated()
    accepts(state, 2, (2, 7), now=NOW + 1)
    assert state.protections._lists.retry_at == NOW + 5


def test_a_retry_ends_the_silence_and_a_failed_one_doubles_it():
    state = isolated()
    assert state.protections._lists.retry() is True
    assert state.protections._lists.retry_at == STOPPED
    assert not is_silent(state)
    accepts(state, 2, (2, 7), now=NOW + 6)
    assert state.protections._lists.retry_at == NOW + 16


def test_an_isolated_node_drops_agreeing_joins_until_it_is_no_longer_outnumbered():
    state = isolated()
    assert not accepts(state, 4, (1, 4))
    assert state.effects.drain() == []
    assert is_silent(state)
    assert accepts(state, 5, (1, 5))
    assert not is_silent(state)


@pytest.mark.parametrize("source", [5, 0])
def test_the_frames_of_another_ring_count_as_agreement(source):
    state = isolated()
    assert not accepts_frame(state, 4, source=4)
    assert accepts_frame(state, 5, source=source)
    assert not is_silent(state)


def test_a_retransmitted_frame_does_not_count_as_its_originators_agreement():
    state = isolated()
    accepts_frame(state, 4, source=4)
    assert not accepts_frame(state, 5, source=4)


@pytest.mark.parametrize(
    ("originator", "source", "passes"), [(4, 4, True), (4, 5, True), (7, 4, False), (2, 4, False), (4, 2, False)]
)
def test_a_frame_of_another_ring_is_dropped_if_its_originator_or_its_source_differs(originator, source, passes):
    state = node_in((1, 3))
    accepts(state, 2, (2, 7))
    assert accepts_frame(state, originator, source=source) is passes


def test_a_corrected_list_ends_the_isolation_at_once():
    state = isolated()
    assert state.protections._lists.replace_list(FIVE | {7: "10.0.0.7"}) is True
    assert state.protections._lists.retry_at == STOPPED
    assert not is_silent(state)
    assert accepts(state, 2, (2, 3, 7))


@pytest.mark.parametrize("phase", [State.OPERATIONAL, State.GATHER])
def test_a_removed_member_is_left_to_the_timeouts_without_a_warning(phase):
    ring = Ring(1, CONFIG, 7, 0.0)
    state = ring._state = node_in((1, 2, 3), phase)
    ring.set_nodes(addresses({1: 1, 2: 2}), NOW)
    assert accepts(state, 2, (1, 2, 3))
    assert (state.memb_state, list(state.membership.proc)) == (phase, [1, 2, 3])
    assert state.protections.failed(state.view(), None) == set()
    assert logged(state) == []


def test_a_member_stays_when_its_ring_proposes_an_unlisted_node():
    state = node_in((1, 2, 3), State.GATHER)
    for sender in (2, 3):
        assert accepts(state, sender, (1, 2, 3, 7))
        assert logged(state) == [("peer_node_list_differs", {"node": sender, "difference": UNLISTED})]
    assert not is_silent(state)


@pytest.mark.parametrize("quorate", [True, False])
def test_only_a_member_without_quorum_yields_to_a_new_id_at_a_listed_address(quorate):
    state = node_in((1, 2, 3), State.GATHER)
    state.protections._quarantine.set_majority(Majority({}, quorate=quorate))
    assert not accepts(state, 7, (7,), source=4)
    assert [accepts(state, sender, (1, 2, 3, 7)) for sender in (2, 3)] == [quorate, quorate]
    assert is_silent(state) is not quorate


def test_unlisted_senders_do_not_outnumber_a_member():
    """They are heard with ``block_unlisted_ips: no``."""
    state = node_in((1, 2), State.GATHER)
    for sender in (7, 8, 9):
        assert not accepts(state, sender, (1, 2, 7, 8, 9), source=0)
    assert not is_silent(state)


@pytest.mark.parametrize(("sender", "source", "passes"), [(2, 2, True), (2, 0, True), (2, 3, False), (7, 0, False)])
def test_a_commit_token_must_come_from_a_listed_node(sender, source, passes):
    state = node_in()
    state.protections._node_list.source = source
    assert state.protections._lists.check_commit_token(sender) is passes
