"""The predictions of quorum, compared with running engines, and the changes that the guard refuses."""

import itertools
import random
import time
from contextlib import nullcontext

import pytest

from corosyncctl.cluster.prediction import Partition, weights
from corosyncctl.cluster.snapshot import ObservedNode, Snapshot, Votes
from corosyncctl.guard.split_brain import Electorate, find_split
from corosyncctl.guard.vote_change import Participant, Plan, check
from corosyncctl.tool import Failed
from corosyncd.engines.votequorum import wire
from corosyncd.engines.votequorum.configuration import StaticKeys, read
from tests.support.quorum_cluster import QuorumCluster
from tests.unit.corosyncctl.voting import FFSPLIT, device_view, keys, view_of, with_device
from tests.unit.engines.device_requests import poll, register

OPTIONS = [
    {},
    {"two_node": 1},
    {"wait_for_all": 1},
    {"auto_tie_breaker": 1},
    {"auto_tie_breaker": 1, "auto_tie_breaker_node": "highest", "wait_for_all": 1},
    {"auto_tie_breaker": 1, "auto_tie_breaker_node": "2 1"},
    {"last_man_standing": 1},
    {"allow_downscale": 1},
    {"expected_votes": 5},
]
LMS = {"device_model": "net", "device_net.algorithm": "lms"}


def partition_of(cluster):
    return Partition.of(view_of(cluster), dict(cluster[1].host.keys("")))


def random_keys(rng, count, options):
    return keys(count, {node: rng.choice([1, 1, 1, 2, 3]) for node in range(1, count + 1)}, **options)


@pytest.mark.extensive
@pytest.mark.parametrize("options", OPTIONS, ids=str)
def test_a_loss_is_predicted_as_the_engines_decide_it(options):
    for count, votes in ((2, None), (4, None), (4, {2: 3}), (5, None)):
        for size in range(count - 1):
            cluster = QuorumCluster(range(1, count + 1), keys(count, votes, **options))
            staying = [1, *range(count - size + 1, count + 1)]
            predicted = partition_of(cluster).without(set(cluster.nodes) - set(staying))
            cluster.form(staying)
            assert (predicted.quorate, predicted.needed) == (*cluster.quorate(1), cluster.quorum()), (count, votes, staying)


@pytest.mark.extensive
@pytest.mark.parametrize("options", OPTIONS, ids=str)
def test_a_reload_that_interrupts_the_engines_is_predicted_to(options):
    rng = random.Random(1)
    for _ in range(12):
        old, new = (random_keys(rng, count, options) for count in (3, rng.choice([3, 4])))
        cluster = QuorumCluster([1, 2, 3], old)
        predicted = partition_of(cluster).reloaded(dict.fromkeys([1, 2, 3], new))
        cluster.decisions.clear()
        for node in rng.sample([1, 2, 3], 3):
            cluster.change(node, new)
        if not predicted.interrupted:
            assert all(quorate for each in cluster.decisions.values() for quorate, _, _ in each)
            assert all(cluster.quorate())
            assert predicted.needed >= cluster.quorum()


@pytest.mark.extensive
def test_the_search_finds_a_split_exactly_if_there_is_one():
    rng, found = random.Random(2), 0
    for _ in range(150):
        files = [random_keys(rng, rng.choice([3, 4]), rng.choice([*OPTIONS, FFSPLIT])) for _ in range(2)]
        first, second = (Electorate.of(each, read(StaticKeys(each), 1, 0).settings) for each in files)
        holdings = {node: rng.choice([[first], [second], [first, second]]) for node in range(1, 5)}
        choices = [
            [
                None,
                *(
                    (side, node, held)
                    for side, judge in enumerate((first, second))
                    for held in holdings[node]
                    if node in judge.votes and node in held.votes
                ),
            ]
            for node in holdings
        ]

        def wins(judge, side, placed, device):
            members = [each[1:] for each in placed if each and each[0] == side]
            claims = tuple((node, held.votes[node]) for node, held in members)
            return any(held == judge for _, held in members) and judge.is_quorate(claims, device=device == side)

        exists = any(
            wins(first, 0, placed, device) and wins(second, 1, placed, device)
            for placed in itertools.product(*choices)
            for device in (0, 1)
        )
        assert (find_split(first, second, holdings, device=True) is not None) is exists, (first, second, holdings)
        found += exists
    assert 20 < found < 130


def judge(old, new, *, down=(), skipped=(), leaver=None, **plan):
    """Return why a change of a running cluster is refused, or "". A quorum device votes for the members."""
    listed = weights(old)
    members = [node for node in listed if node not in (*down, *skipped)]
    settings = read(StaticKeys(old), members[0], 0).settings
    features = [
        name for name in ("two_node", "wait_for_all", "last_man_standing", "allow_downscale") if getattr(settings.rules, name)
    ]
    features += ["auto_tie_breaker"] * bool(settings.rules.tie_breaker)
    total = sum(listed[node] for node in members) + settings.device_votes
    expected = max(settings.expected_votes, sum(listed.values()) + settings.device_votes)
    needed = 1 if settings.rules.two_node else expected // 2 + 1
    votes = Votes(total, needed, expected, "Qdevice" if settings.device_votes else None, settings.device_votes, tuple(features))
    nodes = tuple(ObservedNode(node, f"n{node}", node in members, listed[node], ()) for node in listed)
    participants = [
        Participant(node, Snapshot("test", node, total >= needed, 1, 4, votes, nodes, 1, 0, 0), old, old, new)
        if node in members
        else Participant(node, None, {}, old if node in listed else None, new)
        for node in weights(new)
        if node not in skipped
    ]
    try:
        check(Plan(participants, {}, leaver, **plan))
    except Failed as error:
        return str(error)
    return ""


@pytest.mark.extensive
@pytest.mark.parametrize(
    "options",
    [{}, {"wait_for_all": 1}, {"auto_tie_breaker": 1}, {"last_man_standing": 1}, {"allow_downscale": 1}, LMS, FFSPLIT],
    ids=str,
)
@pytest.mark.parametrize("count", [2, 3, 4, 5])
def test_a_whole_cluster_may_grow_and_shrink_by_one_node(count, options):
    small, large = keys(count, **options), keys(count + 1, **options)
    assert judge(small, large) == ""
    assert judge(large, small, leaver=count + 1) == ""


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("old", "new", "circumstances", "reason"),
    [
        (keys(3), keys(4), {"down": [3]}, "would lose quorum: 2 votes present, 3 needed; bring back or remove node 3"),
        (keys(3), keys(2), {"down": [2], "leaver": 3}, "would lose quorum when node 3 stops"),
        (keys(3, {3: 3}), keys(2), {"leaver": 3}, "would lose quorum when node 3 stops"),
        (keys(2, {2: 2}), keys(1), {"leaver": 2}, "would lose quorum when node 2 stops"),
        (keys(3), keys(3, expected_votes=7), {}, "would lose quorum"),
        (keys(2, wait_for_all=1), keys(2, wait_for_all=1, expected_votes=3), {}, "never become quorate: it has 2 votes"),
        (keys(3, expected_votes=4), keys(3, wait_for_all=1, expected_votes=4), {}, "never become quorate"),
        (keys(2, two_node=1), keys(2, two_node=1, expected_votes=3), {}, "never become quorate"),
        (keys(3, wait_for_all=1), keys(3, expected_votes=4), {}, "never become quorate"),  # A reload leaves wait_for_all on.
        (keys(3), keys(3, expected_votes=4), {}, ""),
        (keys(2, wait_for_all=1), keys(2, wait_for_all=1, expected_votes=3, **FFSPLIT), {}, ""),
        (keys(3, wait_for_all=1, expected_votes=4), keys(3, wait_for_all=1, expected_votes=4), {}, ""),
        (keys(3, wait_for_all=1, expected_votes=4), keys(3, wait_for_all=1), {}, ""),
        (keys(3, {1: 5}), keys(3), {}, "for a moment during the reload"),
        (keys(3), keys(3, {1: 3}), {}, "could split"),
        (keys(4), keys(4, expected_votes=2), {}, "correct expected_votes"),
        (keys(5), keys(3), {"skipped": [4, 5]}, "node 4 and node 5 are powered off"),
        (keys(5), keys(3), {"skipped": [4, 5], "assumed_down": [4, 5]}, ""),
        (keys(5), keys(4), {"skipped": [4, 5]}, ""),
        (keys(3), keys(1), {"skipped": [2, 3]}, "no quorum of its own"),
        (keys(3), keys(2), {"down": [2, 3], "leaver": 3}, "has no quorum; see"),
        (keys(2), keys(1), {"down": [2], "leaver": 2}, ""),
        (keys(2), keys(1), {"skipped": [2]}, "has no quorum; see"),
        (keys(2, wait_for_all=1), keys(1, wait_for_all=1), {"leaver": 2}, ""),
        (keys(2, allow_downscale=1), keys(1, allow_downscale=1), {"leaver": 2}, "does not lower the expected votes"),
        (keys(2, last_man_standing=1), keys(1, last_man_standing=1), {"leaver": 2}, ""),
        (keys(2, auto_tie_breaker=1), keys(1, auto_tie_breaker=1), {"leaver": 2}, "for a moment"),
        (keys(3), keys(2, two_node=1), {"leaver": 3}, "add --two-node"),
        (keys(3), keys(2, two_node=1), {"leaver": 3, "two_node": True}, ""),
        (keys(2, two_node=1), keys(3), {}, ""),
        (keys(2, two_node=1), keys(2, two_node=1), {"skipped": [2]}, ""),
        (keys(2, two_node=1), keys(2, two_node=1), {"skipped": [1]}, "no quorum of its own"),
        (keys(2, **FFSPLIT), keys(2, **FFSPLIT), {"skipped": [1]}, ""),
        (keys(2, **FFSPLIT), keys(1, **FFSPLIT), {"skipped": [2]}, "does not vote while the nodelists differ"),
        (keys(2, **FFSPLIT), keys(1, **FFSPLIT), {"skipped": [2], "assumed_down": [2]}, ""),
        (keys(2, **FFSPLIT), keys(1, **FFSPLIT), {"leaver": 2}, ""),
        (keys(2, two_node=1), keys(2, **FFSPLIT), {}, ""),
        (keys(2, **FFSPLIT), keys(2), {}, ""),
        (keys(3), keys(3, **LMS), {}, ""),
        (keys(3, **LMS), keys(3), {}, "could split"),
        (keys(3, **LMS), keys(3), {"device_stopped": True}, ""),
        (keys(3, **LMS), keys(3), {"device_stopped": True, "down": [3]}, "when the quorum device stops"),
        (keys(4, auto_tie_breaker=1), keys(4, auto_tie_breaker=1, auto_tie_breaker_node="highest"), {}, "could split"),
        (keys(5, auto_tie_breaker=1), keys(4, auto_tie_breaker=1), {"skipped": [5]}, "could split"),
    ],
)
def test_a_change_is_judged_by_all_its_intermediate_states(old, new, circumstances, reason):
    refusal = judge(old, new, **circumstances)
    assert reason in refusal
    assert bool(refusal) is bool(reason)


@pytest.mark.extensive
@pytest.mark.parametrize("options", OPTIONS, ids=str)
@pytest.mark.parametrize(("count", "expected"), [(2, 2), (2, 3), (2, 4), (3, 4)])
def test_whether_a_cluster_can_gain_quorum_is_predicted_as_the_engines_decide_it(options, count, expected):
    file = keys(count, **options | {"expected_votes": expected})
    predicted = Electorate.of(file, read(StaticKeys(file), 1, 0).settings).can_gain_quorum()
    assert QuorumCluster(range(1, count + 1), file).quorate() == [predicted] * count


@pytest.mark.parametrize(("count", "device", "left", "right"), [(4, FFSPLIT, [2, 4], [1, 3, 5]), (3, LMS, [1, 2, 3], [4])])
def test_adding_while_skipping_risks_split_with_device(count, device, left, right):
    old, new = keys(count, **device), keys(count + 1, **device)
    assert "could split" in judge(old, new, skipped=[count])
    cluster = QuorumCluster(range(1, count + 2), new, form=False)
    cluster.keys[count] = old
    for _ in range(2):  # The others adopt the skipped node's votes the first time, and no longer correct them the second.
        cluster.start(count)
        cluster.form([count])
        register(cluster, node=count)
        poll(cluster, node=count)
        ring = cluster.install(left)
        cluster.steps(ring)
        poll(cluster, node=count)
        cluster.finish(ring)
    cluster.form(right)
    if device is LMS:  # The device's vote moves to the other side.
        poll(cluster, vote=False, node=count)
        register(cluster, node=right[0])
        poll(cluster, node=right[0])
    assert cluster.quorate(count, right[0]) == [True, True]


@pytest.mark.parametrize("option", ["expected_votes_tracking", "allow_downscale"])
@pytest.mark.parametrize("advice_followed", [False, True])
def test_tracked_expected_votes_must_be_raised_before_a_fourth_node_is_added(option, advice_followed):
    old, new = (keys(count, **{option: 1}) for count in (3, 4))
    cluster = QuorumCluster([1, 2, 3, 4], old, form=False)
    cluster.keys[4] = new
    cluster.start(4)
    cluster.form([4])
    cluster.form([1, 2, 3])
    if advice_followed:
        cluster.vote_count(1).send(wire.Reconfigure(1, 4, wire.Parameter.EXPECTED_VOTES))
        cluster.run()
    running = [Participant(node, view_of(cluster, node), dict(cluster[node].host.keys("")), old, new) for node in (1, 2, 3)]
    with nullcontext() if advice_followed else pytest.raises(Failed, match="run corosyncctl quorum expect 4 first"):
        check(Plan([*running, Participant(4, None, {}, None, new)], {}))
    for node in (1, 2, 3):
        cluster.change(node, new)
    cluster.form([2, 3])
    cluster.form([1, 4])
    assert cluster.quorate(2, 4) == [not advice_followed] * 2


def test_a_refusal_tells_a_partition_from_a_stopped_node():
    old, new = keys(3), keys(4)
    cluster = QuorumCluster([1, 2, 3], old)
    cluster.form([1])
    cluster.form([2, 3])
    participants = [Participant(node, view_of(cluster, node), old, old, new) for node in (1, 2, 3)]
    with pytest.raises(Failed, match="3 needed; restore the connection between node 1 and the quorate partition first"):
        check(Plan(participants, {}))


@pytest.mark.extensive
def test_a_large_cluster_is_judged_in_seconds():
    votes = {node: 1 + node % 3 for node in range(1, 48)}
    started = time.process_time()
    assert judge(keys(48, votes), keys(47, votes), leaver=48) == ""
    assert time.process_time() - started < 5


@pytest.mark.extensive
@pytest.mark.parametrize("asked", [1, 2, 4])
@pytest.mark.parametrize("voting", [(), (1,), (2,), (1, 2), (1, 3, 4), (1, 2, 3, 4)], ids=str)
def test_any_node_predicts_the_worst_off_survivor(asked, voting):
    cluster = with_device(4, voting)
    left = Partition.of(device_view(cluster, asked), keys(4, **FFSPLIT)).without([3, 4], cleanly=True)
    losers = {1, 2} - set(voting)
    assert (left.interrupted, left.total, left.needed) == (bool(losers), 2 if losers else 3, 3)
    assert left.votes.own_id in (losers or {1, 2})


@pytest.mark.parametrize(("voting", "refused"), [((1, 2, 3), False), ((1, 3), True), ((2, 3), True)])
def test_a_change_needs_quorum_in_every_member_s_view(voting, refused):
    cluster = with_device(3, voting, LMS)
    old, new = keys(3, **LMS), keys(2, **LMS)
    participants = [Participant(node, device_view(cluster, node), old, old, new) for node in (1, 2)]
    reason = f"when node 3 stops: 2 votes present, 3 needed; the quorum device does not vote on node {1 + (1 in voting)}"
    with pytest.raises(Failed, match=reason) if refused else nullcontext():
        check(Plan(participants, {}, leaver=3))


def test_a_member_that_needs_more_votes_than_the_others_is_protected():
    cluster = QuorumCluster([1, 2, 3], keys(3))
    views = {node: view_of(cluster, node) for node in (1, 2)}
    views[1] = views[1]._replace(votes=views[1].votes._replace(expected=4, needed=3))
    with pytest.raises(Failed, match="when node 3 stops: 2 votes present, 3 needed"):
        check(Plan([Participant(node, view, keys(3), keys(3), keys(2)) for node, view in views.items()], {}, leaver=3))
