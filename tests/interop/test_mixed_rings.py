"""corosyncd and upstream nodes in one ring agree on membership, quorum and order through crashes, leaves and rejoins."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path

import pytest

from corosynclab import Lab, Node, wait_until
from corosynclab.lab import ENCRYPTED_KNET
from corosynclab.overrides import NO_REAL_TIME
from devtools.lab.transcripts import joined_of, left_of
from tests.interop.labs import statistic
from tests.interop.traffic import (
    COUNT,
    NODE_DOWN,
    PROCESS_DOWN,
    check_agreement,
    deliver,
    exchange,
    group,
    send,
    since_joined,
    split,
    wait_delivered,
    wait_group,
)
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

TOKENS_LOST = "srp.operational_token_lost"
RINGS = {
    "knet, one upstream": ((2,), ENCRYPTED_KNET),
    "udpu, two upstream": ((1, 2), {"transport": "udpu"}),
    "knet, no extensions": ((2,), ENCRYPTED_KNET | {"extensions": "no"}),
    "udp, two upstream": ((1, 2), {"transport": "udp"}),
    "knet, two upstream": ((1, 2), ENCRYPTED_KNET),
    "udpu, one upstream": ((2,), {"transport": "udpu"}),
    "udp with broadcasts, one upstream": ((2,), {"transport": "udp", "interface": {"linknumber": 0, "broadcast": "yes"}}),
    "shipped defaults": ((2,), None),
}


@pytest.fixture(scope="module", params=series(RINGS, 2))
def ring(request: pytest.FixtureRequest) -> Iterator[Lab]:
    """A ring of three, quorate."""
    upstream, transport = RINGS[request.param]
    overrides = {"totem": transport, "system": NO_REAL_TIME} if transport else {}
    with Lab(3, namespaces=True, upstream=upstream, **overrides) as lab:
        lab.start()
        yield lab


def last(ring: Lab, *, upstream: bool) -> Node:
    """The last node of that kind."""
    return [node for node in ring if node.upstream == upstream][-1]


def check_one_membership(ring: Lab, numbers: Collection[int]) -> None:
    """Each of these nodes is quorate on the same ring of exactly these nodes."""
    ring.wait_ring(numbers)

    def statuses() -> set[tuple[str, ...]]:
        shown = set()
        for number in numbers:
            done = ring[number].run("corosync-quorumtool", "-s", check=False)
            wanted = ("Ring ID", "Quorate:", "Nodes:", "Expected votes", "Total votes", "Quorum:", "Flags")
            shown.add((str(done.returncode), *(line for line in done.stdout.splitlines() if line.startswith(wanted))))
        return shown

    status = wait_until(lambda: len(shown := statuses()) == 1 and shown, "the same status on all nodes")
    assert status is not False
    (lines,) = status
    assert lines[0] == "0", lines


@pytest.mark.parametrize("totem", [{}, {"extensions": "no"}], ids=["all", "no extensions"])
def test_shipped_defaults(totem: dict[str, str], program: Path) -> None:
    """The default timers and real-time scheduling. A campaign runs the other tests with them too."""
    with Lab(2, namespaces=True, upstream=(1,), totem=totem) as lab:
        lab.start()
        with lab[2].faults.crash():
            lab[1].wait_members({1}, quorate=False)
        check_one_membership(lab, lab.nodes)
        exchange(lab, program)


def test_all_nodes_form_one_quorate_ring(ring: Lab) -> None:
    check_one_membership(ring, ring.nodes)


def test_everybody_is_told_the_same_in_the_same_order_while_all_send(ring: Lab, program: Path) -> None:
    with group("order", ring, program) as members:
        deliver(members, 0)
        check_agreement(members, members, range(COUNT))
        # One that leaves is a LEAVE at the same place for the others.
        leaver, *others = members
        leaver.end()
        wait_group(others)
        assert {left_of(member.changes()[-1])[0] for member in others} == {f"{leaver.address}:5"}


@pytest.mark.parametrize("kind", ["upstream", "corosyncd"])
def test_a_node_is_killed_under_load_and_returns(ring: Lab, program: Path, kind: str) -> None:
    node = last(ring, upstream=kind == "upstream")
    rest = tuple(number for number in ring.nodes if number != node.number)
    with group(f"killed {kind}", ring, program) as members:
        dying, survivors = split(members, node)
        send(members, 0)
        survivors[0].wait_messages(len(members) * COUNT // 4)
        node.kill()
        for member in dying:
            assert member.wait_lost() == "lost 2"
        deliver(survivors, COUNT)
        changes = check_agreement(survivors, members, range(2 * COUNT))
        assert [left_of(change) for change in changes] == [sorted(f"{member.address}:{NODE_DOWN}" for member in dying)]
        check_one_membership(ring, rest)

        node.start()
        check_one_membership(ring, ring.nodes)
        with group(f"killed {kind}", [node], program, survivors) as everybody:
            deliver(everybody, 2 * COUNT)
            check_agreement(everybody, everybody, range(2 * COUNT, 3 * COUNT))


def test_a_node_of_ours_that_leaves_in_order_costs_nobody_a_token_timeout(ring: Lab, program: Path) -> None:
    node = last(ring, upstream=False)
    rest = tuple(number for number in ring.nodes if number != node.number)
    with group("leaving", ring, program) as members:
        leaving, others = split(members, node)
        before = [statistic(ring[number], TOKENS_LOST) for number in rest]
        announcement = f"Node {node.number} was shut down by sysadmin"
        announced = {number: ring[number].logged(announcement) for number in rest}
        send(members, 0)
        others[0].wait_messages(COUNT)
        assert node.stop() == 0
        for number in rest:
            ring[number].wait_logged(announcement, announced[number] + 1)
        for member in leaving:
            assert member.wait_lost() == "lost 2"
        wait_delivered(others, 0)
        wait_group(others)
        check_one_membership(ring, rest)
        assert [statistic(ring[number], TOKENS_LOST) for number in rest] == before
        left = [entry for change in check_agreement(others, members, range(COUNT)) for entry in left_of(change)]
        assert sorted(left) == sorted(f"{member.address}:{PROCESS_DOWN}" for member in leaving)
        node.start()
        check_one_membership(ring, ring.nodes)


def test_an_upstream_node_that_leaves_in_order_is_a_leave_to_ours_too(ring: Lab, program: Path) -> None:
    node = last(ring, upstream=True)
    rest = tuple(number for number in ring.nodes if number != node.number)
    with group("upstream leaving", ring, program) as members:
        leaving, others = split(members, node)
        before = [statistic(ring[number], TOKENS_LOST) for number in rest]
        assert node.stop() == 0
        wait_group(others)
        check_one_membership(ring, rest)
        assert [statistic(ring[number], TOKENS_LOST) for number in rest] == before
        told = []
        for member in others:
            changes = [line for line in since_joined(member, members) if line.startswith("members")]
            told.append(sorted(entry for change in changes for entry in left_of(change)))
            assert not any(joined_of(change) for change in changes)
        assert all(left == told[0] for left in told)
        # Upstream ends without waiting for the token that would take along what its cpg said last: whether the programs there
        # leave before their node or with it is chance.
        assert [entry.rpartition(":")[0] for entry in told[0]] == sorted(str(member.address) for member in leaving)
        assert {entry.rpartition(":")[2] for entry in told[0]} <= {str(PROCESS_DOWN), str(NODE_DOWN)}
        node.start()
        check_one_membership(ring, ring.nodes)
