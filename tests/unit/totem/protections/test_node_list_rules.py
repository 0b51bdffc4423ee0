"""The rules of ``NodeList``, one at a time. ``test_node_list.py`` has their effect on whole clusters."""

from __future__ import annotations

import pytest

from corosyncd.totem.protections.node_list import NodeList, contradictions
from tests.support.totem_cluster import addresses

FIVE = addresses({1: 1, 2: 2, 3: 3, 4: 4, 5: 5})


def listing(nodes=FIVE):
    """The list of node 1."""
    node_list = NodeList(1)
    node_list.replace(nodes)
    return node_list


def hears(node_list, sender, *, source, members=(1,)):
    node_list.source = source
    return node_list.confirms(sender, members)


def test_a_reload_cannot_change_the_address_of_a_node():
    assert contradictions({1: "a", 2: "b"}, {1: "a", 2: "c"}, (1,), link=3) == [
        "new config has different address for link 3 (addr changed from b to c). Internal value was NOT changed."
    ]


def test_a_reload_cannot_change_the_id_of_a_member():
    assert contradictions({1: "a", 2: "b"}, {1: "a", 7: "b"}, (1, 2)) == [
        "new config has different nodeid for b (nodeid changed from 2 to 7). Internal value was NOT changed."
    ]


@pytest.mark.parametrize(
    "wanted",
    [
        pytest.param({1: "a", 2: "b", 3: "c"}, id="change nothing"),
        pytest.param({1: "a", 2: "b", 3: "c", 4: "d"}, id="add a node"),
        pytest.param({1: "a", 3: "c"}, id="remove a member"),
        pytest.param({1: "a", 2: "b", 7: "c"}, id="renumber a node that is not a member"),
        pytest.param({1: "a", 2: "b", 7: "b"}, id="add a node at the address of a member"),
    ],
)
def test_a_reload_may(wanted):
    assert contradictions({1: "a", 2: "b", 3: "c"}, wanted, (1, 2)) == []


def test_an_empty_list_accepts_every_node():
    nodes = listing({})
    assert hears(nodes, 7, source=2)
    assert nodes.lacks([7]) == set()


@pytest.mark.parametrize(
    ("sender", "source", "confirmed"), [(2, 2, True), (2, 0, True), (2, 3, False), (2, 1, False), (7, 2, False), (7, 0, False)]
)
def test_a_sender_must_be_listed_at_its_source_address_if_that_is_known(sender, source, confirmed):
    assert hears(listing(), sender, source=source) is confirmed


def test_unlisted_nodes_are_lacking():
    assert listing().lacks([1, 2, 6, 7]) == {6, 7}


def test_a_node_is_lacking_while_only_the_host_of_another_node_uses_its_id():
    nodes = listing()
    hears(nodes, 2, source=3)
    assert nodes.lacks([1, 2, 3, 7]) == {2, 7}
    assert nodes.lacks([4]) == set()
    hears(nodes, 2, source=2)
    assert nodes.lacks([1, 2, 3]) == set()


def test_a_host_that_returns_to_its_own_id_releases_the_other():
    nodes = listing()
    hears(nodes, 2, source=3)
    hears(nodes, 3, source=3)
    assert nodes.lacks([2, 3]) == set()


def test_a_false_id_from_the_address_of_a_member_excludes_nobody():
    nodes = listing()
    assert not hears(nodes, 2, source=3, members=(1, 3))
    assert nodes.lacks([2, 3]) == set()


def test_the_local_node_is_not_lacking_when_another_host_uses_its_id():
    nodes = listing()
    hears(nodes, 1, source=3)
    assert nodes.lacks([1]) == set()


def test_of_nodes_with_one_address_those_not_heard_are_lacking_once_one_is_heard():
    nodes = listing(addresses({1: 1, 2: 2, 3: 2, 4: 2, 5: 5}))
    assert nodes.lacks([1, 2, 3, 4, 5]) == set()
    hears(nodes, 2, source=2)
    assert nodes.lacks([1, 2, 3, 4, 5]) == {3, 4}
    assert nodes.lacks([3]) == {3}
    hears(nodes, 3, source=3)
    assert nodes.lacks([1, 2, 3, 4, 5]) == {4}


def test_a_node_listed_at_the_local_address_is_lacking():
    assert listing(addresses({1: 1, 2: 1, 3: 3})).lacks([1, 2, 3]) == {2}


def test_a_new_list_forgets_which_hosts_used_which_ids():
    nodes = listing()
    hears(nodes, 2, source=2)
    hears(nodes, 4, source=5)
    nodes.replace(FIVE)
    assert nodes.lacks([2, 4]) == set()
    hears(nodes, 2, source=3)
    assert nodes.lacks([2, 4]) == {2}


VOTES = {
    "nobody differs": ({}, [], [], False),
    "a tie": ({2: set()}, [], [], False),
    "two differ": ({2: set(), 3: set()}, [], [], True),
    "a node that they ask for counts for them": ({2: {7}}, [], [], True),
    "all unheard nodes count as one": ({2: {7, 8, 9}}, [3], [], False),
    "a node that agrees counts": ({2: set(), 3: set()}, [4], [], False),
    "a member counts": ({2: set(), 3: set()}, [], [1, 4], False),
    "a member that agrees counts once": ({2: set(), 3: {7}}, [4], [1, 4], True),
    "a member that differs does not count": ({2: set(), 3: set()}, [], [1, 2], True),
    "an unlisted member does not count": ({2: set(), 3: set()}, [], [1, 7], True),
}
"""The nodes that differ with what they ask for, those that agree, the members, and whether node 1 is outnumbered."""


@pytest.mark.parametrize("case", VOTES)
def test_a_node_is_outnumbered_if_more_nodes_differ_than_agree(case):
    differing, agreeing, members, outnumbered = VOTES[case]
    nodes = listing()
    for node, lacking in differing.items():
        nodes.record_compatibility(node, lacking, agrees=False)
    for node in agreeing:
        nodes.record_compatibility(node, set(), agrees=True)
    assert nodes.outnumbered(members) is outnumbered


def test_a_host_counts_once_whichever_ids_it_uses():
    nodes = listing()
    for claimed in (7, 8):
        hears(nodes, claimed, source=2)
        nodes.record_compatibility(claimed, {claimed}, agrees=False)
    assert not nodes.outnumbered([1])


def test_only_the_latest_join_of_a_node_counts():
    nodes = listing()
    nodes.record_compatibility(2, set(), agrees=True)
    nodes.record_compatibility(2, {7}, agrees=False)
    assert (nodes.agreeing, nodes.differing) == (set(), {2: {7}})
    nodes.record_compatibility(2, set(), agrees=True)
    assert (nodes.agreeing, nodes.differing) == ({2}, {})


@pytest.mark.parametrize("reset", [NodeList.clear_compatibility, lambda nodes: nodes.replace(FIVE)], ids=["retry", "new list"])
def test_the_count_of_both_sides_restarts_with_a(reset):
    nodes = listing()
    nodes.record_compatibility(2, {7}, agrees=False)
    nodes.record_compatibility(3, set(), agrees=True)
    reset(nodes)
    assert not nodes.outnumbered([1])
    nodes.record_compatibility(2, {7}, agrees=False)
    assert nodes.outnumbered([1])


def test_retries_back_off_from_five_seconds_to_ten_minutes_until_the_list_changes():
    nodes = listing()
    assert [nodes.next_trial() for _ in range(9)] == [5, 10, 20, 40, 80, 160, 320, 600, 600]
    nodes.replace(FIVE)
    assert nodes.next_trial() == 5
