"""The chaos campaign's checks catch each loss, duplicate and swap that is planted beside a partition."""

from types import SimpleNamespace

import pytest

from corosyncd.totem.events import RingId
from corosyncsim.record.group_views import Address, DeliveredMessage, Program, incarnations
from devtools.campaigns.chaos import known_upstream_bugs
from devtools.campaigns.chaos.checks import of_programs
from tests.simulation.group_histories import QUIET, R1, HistoryBuilder

ALL = (1, 2, 3, 4, 5, 6)


def new_ring(builder, *side, left):
    builder.change(side, left=left, of_a_round=True)
    builder.ring(RingId(side[0], 12), *side)


def fork(node_of_3=3):
    """Each side delivers its own messages and a leave before its new ring."""
    builder = HistoryBuilder(6)
    builder[3].address = Address(node_of_3, 103)
    builder.all_join()
    for number in (0, 1, 2):
        builder.say(1, 10 + number, *ALL)
        builder.say(4, 40 + number, *ALL)
    for (first, second, leaver), others in ((ALL[:3], ALL[3:]), (ALL[3:], ALL[:3])):
        for sender, number in ((first, 3), (first, 4), (second, 0), (leaver, 0), (first, 5)):
            builder.say(sender, 10 * sender + number, first, second, leaver)
        builder[leaver].ended = True
        builder.change((first, second), left=[leaver])
        for number in (6, 7):
            builder.say(first, 10 * first + number, first, second)
        new_ring(builder, first, second, left=others)
        builder.say(first, 10 * first + 8, first, second)
    return builder


def hole(minority=(4, 5)):
    """The minority misses message 11, and then delivers only its own."""
    builder = HistoryBuilder(minority[-1])
    majority = (1, 2, 3)
    builder.all_join()
    for sender in (1, 2, 4):
        builder.say(sender, 10 * sender, *majority, *minority)
    for number in (1, 2):
        builder.say(1, 10 + number, *majority)
        for sender in minority:
            builder.say(sender, 10 * sender + number, *majority, *minority)
    new_ring(builder, *majority, left=minority)
    new_ring(builder, *minority, left=majority)
    return builder


def lone_hole():
    return hole(minority=(4,))


def join_behind_hole():
    """Nodes 3 and 4 miss message 11. Node 4 has no client yet that could show it."""
    builder = HistoryBuilder(3)
    builder.all_join()
    builder.say(1, 10, 1, 2, 3)
    builder.say(1, 11, 1, 2)
    builder._members[Address(4, 104)] = frozenset(each.address for each in builder.programs)
    builder.programs.append(Program(Address(4, 104)))
    builder.change((1, 2, 3, 4), joined=[4])
    builder.ring(R1, 4, nodes=(1, 2, 3))
    builder.say(3, 30, 1, 2, 3, 4)
    builder.say(3, 31, 1, 2, 3, 4)
    new_ring(builder, 1, 2, left=(3, 4))
    new_ring(builder, 3, 4, left=(1, 2))
    return builder


def members(builder):
    return [SimpleNamespace(program=each, node=SimpleNamespace(number=each.address.node_id)) for each in builder.programs]


def violations(builder):
    return list(of_programs(members(builder), QUIET))


def lose(told, index):
    del told[index]


def duplicate(told, index):
    told.insert(index, told[index])


def swap(told, index):
    told.insert(index + 1, told.pop(index))


def postpone(told, index):
    told.append(told.pop(index))


def truncate(told, index):
    told[index] = told[index]._replace(size=1)


def planted(builder, fault, number, *clients):
    for client in clients:
        told = builder[client].told
        fault(told, [getattr(event, "number", None) for event in told].index(number))
    return builder


LEGAL = {
    # A client that exits may miss its last message.
    (fork, lose): [(3, 15), (6, 45)],
    # The hole may have begun one message earlier.
    (lone_hole, lose): [(4, 20)],
    (join_behind_hole, lose): [(3, 10)],
    # The node's last message follows the others' leaves, which a client cannot tell from their exits.
    (lone_hole, swap): [(4, 42)],
}
"""The clients and messages at which a fault gives another correct transcript."""


@pytest.mark.parametrize("transcript", [fork, hole, lone_hole, join_behind_hole])
def test_correct_transcript_passes(transcript):
    assert violations(transcript()) == []


def test_nothing_is_due_on_a_ring_that_was_not_reported():
    builder = HistoryBuilder(2)
    builder.all_join()
    for client, other in ((1, 2), (2, 1)):
        builder.change([client], left=[other], of_a_round=True)
        builder.change([client], joined=[other], of_a_round=True)
    builder.ring(RingId(1, 16), 1, 2)
    builder.say(1, 10, 1, 2)
    assert violations(builder) == []


@pytest.mark.extensive
@pytest.mark.parametrize("fault", [lose, duplicate, swap, postpone, truncate])
@pytest.mark.parametrize("transcript", [fork, hole, lone_hole, join_behind_hole])
def test_fault_is_caught_at_every_delivery(transcript, fault):
    deliveries = [
        (client, event.number)
        for client, program in enumerate(transcript().programs, 1)
        for event in (program.told[:-1] if fault in (swap, postpone) else program.told)
        if isinstance(event, DeliveredMessage)
    ]
    missed = [(client, number) for client, number in deliveries if not violations(planted(transcript(), fault, number, client))]
    assert missed == LEGAL.get((transcript, fault), [])


@pytest.mark.parametrize(
    ("fault", "number", "clients"),
    [(lose, 13, (1, 2, 3)), (lose, 17, (1, 2)), (lose, 20, (1, 2)), (swap, 13, (1, 2, 3)), (duplicate, 16, (1, 2))],
)
def test_fault_that_a_whole_side_shares_is_caught(fault, number, clients):
    assert violations(planted(fork(), fault, number, *clients))


def test_clients_of_one_node_have_the_same_holes():
    def exits_early(node):
        return planted(planted(fork(node_of_3=node), lose, 15, 3), lose, 20, 3)

    assert violations(exits_early(node=3)) == []
    assert violations(exits_early(node=1))


@pytest.mark.parametrize("fault", [lose, duplicate, swap])
def test_no_bug_of_corosync_excuses_a_fault_within_a_senders_messages(fault):
    builder = planted(fork(), fault, 13, 2)
    assert None in [known_upstream_bugs.find(each, members(builder), ALL) for each in violations(builder)]


def excuses(deliveries, upstream=(2, 3), survivors=(1, 2, 3)):
    """Return the excuses for these (sender, receivers) pairs before a split of five nodes. None stands for a finding."""
    builder = HistoryBuilder(5)
    builder.all_join()
    everyone = ALL[:5]
    for number, (sender, receivers) in enumerate([*((sender, everyone) for sender in everyone), *deliveries]):
        builder.say(sender, 100 * sender + number, *receivers)
    others = [client for client in everyone if client not in survivors]
    new_ring(builder, *survivors, left=others)
    new_ring(builder, *others, left=survivors)
    return {known_upstream_bugs.find(each, members(builder), upstream) for each in violations(builder)}


MISSED_BY_1 = 4, (2, 3, 4, 5)


@pytest.mark.parametrize("then", [[], [MISSED_BY_1], [(2, (1, 2, 3, 4, 5))], [(1, (1, 2, 3))]])
def test_last_messages_that_only_corosync_could_recover_are_excused(then):
    found = excuses([MISSED_BY_1, *then])
    assert known_upstream_bugs.FREED_EARLY in found
    assert None not in found


@pytest.mark.parametrize(
    ("then", "settings"),
    [
        pytest.param([], {"upstream": ()}, id="no node runs Corosync"),
        pytest.param([], {"upstream": (2, 4)}, id="corosyncd had it too"),
        pytest.param([], {"upstream": (2, 3, 4), "survivors": (1, 2, 3, 4)}, id="its sender stayed"),
        pytest.param([(1, (1, 2, 3, 4, 5))], {}, id="the ring went on"),
        pytest.param([(4, (1, 2, 3, 4, 5))], {}, id="its successor is delivered"),
        pytest.param([(2, (2, 3))], {}, id="a survivor's message is lost too"),
        pytest.param([(2, (2, 3)), (1, (1, 2, 3))], {}, id="and is not the last"),
        pytest.param([(1, (2, 3))], {}, id="its own message is lost too"),
    ],
)
def test_any_other_loss_of_a_last_message_is_reported(then, settings):
    assert None in excuses([MISSED_BY_1, *then], **settings)


@pytest.mark.parametrize(("node", "shares_the_hole"), [(3, False), (4, True)])
def test_a_joiner_shares_anothers_hole_unless_its_own_node_shows_none(node, shares_the_hole):
    builder = HistoryBuilder(4)
    builder[4].address = Address(node, 104)
    for client in (1, 2, 3, 4):
        builder.ring(R1, client)
    for client in (1, 2, 3):
        builder.change((1, 2, 3)[:client], joined=[client])
    builder.say(1, 10, 1, 2, 3)
    builder.say(1, 11, 1, 3)
    builder.say(3, 30, 1, 2, 3)
    builder.change((1, 2, 3, 4), joined=[4])
    builder.ring(RingId(1, 12), 1, 2, 3, 4)
    assert [len(each) > 1 for each in incarnations(builder.programs)] == [False, True, False, shares_the_hole]
