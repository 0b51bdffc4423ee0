"""An engine dies in a ring with two upstream nodes. Its own clients get an error, and no other client loses anything.

Upstream's clients may see one membership event with the same members and a new ring id, and the dead engine's clients leaving
their groups. Source: docs/internals/architecture.md "Failure recovery".
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from coroipc.errors import LibraryError, TryAgain
from corosynclab import DEADLINE, Lab, LabError, Node, wait_until
from devtools.lab.transcripts import Member, left_of
from libquorum import NodeListNotification, Quorum, QuorumNotification, Track
from tests.interop.clients import Clients
from tests.interop.labs import new_lab, ring_id
from tests.interop.traffic import (
    COUNT,
    PROCESS_DOWN,
    check_agreement,
    deliver,
    group,
    send,
    split,
    wait_group,
)
from tests.support.bystander import bystander
from tests.support.engine_calls import LIBRARIES, RETURN_SECONDS, answered, wait_closed
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

UPSTREAM, COROSYNCD = (1, 2), 3
ALL = (*UPSTREAM, COROSYNCD)


@pytest.fixture(scope="module")
def ring() -> Iterator[Lab]:
    """Two upstream nodes and, once ``corosyncd`` has started it, a corosyncd node."""
    with new_lab(len(ALL), upstream=UPSTREAM) as lab:
        lab.start(*UPSTREAM)
        yield lab


@pytest.fixture
def corosyncd(ring: Lab) -> Iterator[Node]:
    """Our node, fresh: an engine that dies for the third time within a minute would end it."""
    for number in UPSTREAM:
        if ring[number].process is None:
            ring[number].start()
    node = ring[COROSYNCD]
    ring.start(COROSYNCD)
    yield node
    if node.process is not None:
        assert node.stop() == 0
    ring.wait_ring(UPSTREAM)


@pytest.fixture
def clients(corosyncd: Node) -> Iterator[Clients]:
    with contextlib.ExitStack() as stack:
        yield Clients(corosyncd.lab, stack)


@pytest.fixture
def members(corosyncd: Node, program: Path) -> Iterator[list[Member]]:
    """A C and a Python program on every node, in one group; each has seen all of them."""
    with group("deaths", corosyncd.lab, program) as started:
        yield started


def wait_served(node: Node, name: str) -> float:
    """Until a new connection to the engine is answered; the seconds that it took."""
    library, call = LIBRARIES[name]
    began = time.monotonic()
    while time.monotonic() - began < DEADLINE:
        try:
            with node.network():
                connection = library()
            with connection:
                call(connection)
        except (LibraryError, TryAgain):
            node.check_alive()
            continue
        return time.monotonic() - began
    raise LabError(f"engine {name} does not come back\n{node.log()}")


def call_through(connection: Any, call: Callable[[Any], object]) -> None:
    """An answer comes on a connection that must have lived on."""
    wait_until(lambda: answered(connection, call), "an answer")


class Observers:
    """A quorum connection on every node, which has seen the present ring."""

    def __init__(self, clients: Clients, numbers: tuple[int, ...]) -> None:
        """``numbers``: on which nodes."""
        self._connections: dict[int, Quorum] = {number: clients.open(Quorum, node=number) for number in numbers}
        self._seen: dict[int, list[object]] = {number: [] for number in numbers}
        self._before: dict[int, int] = {}
        for number, quorum in self._connections.items():
            quorum.trackstart(Track.CURRENT | Track.CHANGES)
            self._before[number] = self.next_ring(number, ALL)

    def next_ring(self, number: int, expected: tuple[int, ...]) -> int:
        """Until a node's programs are told of a ring of these members; its sequence. Quorum may not be lost on the way."""
        for event in self._connections[number].events(DEADLINE):
            self._seen[number].append(event)
            if isinstance(event, QuorumNotification):
                assert event.quorate
                if set(event.members) == set(expected):
                    return event.ring_sequence
        raise AssertionError(f"node {number} was not told of {expected}")

    def expect_one_change(self) -> None:
        """Each was told once, of the same members on a new ring, and of nothing else."""
        for number, quorum in self._connections.items():
            while (sequence := self.next_ring(number, ALL)) == self._before[number]:
                pass
            call_through(quorum, LIBRARIES["quorum"][1])
            told = [*self._seen[number], *quorum.events(0.0)]
            events = [event for event in told if getattr(event, "ring_sequence", sequence) != self._before[number]]
            lists = [event for event in events if isinstance(event, NodeListNotification)]
            assert [(set(event.members), event.joined, event.left) for event in lists] == [(set(ALL), (), ())], number
            quorate = [event for event in events if isinstance(event, QuorumNotification)]
            assert [event.ring_sequence for event in quorate] == [sequence], number


def listed_processes(node: Node) -> set[str]:
    """Every member of every group that the distribution's tool shows on a node, as NODE:PID."""
    lines = node.run("corosync-cpgtool", "-d:").stdout.splitlines()[1:]
    return {":".join((words[2], words[1])) for words in (line.split(":") for line in lines)}


def expect_no_ghosts(lab: Lab, alive: list[Member]) -> None:
    """Every node lists these members and no others."""
    for number in ALL:
        node = lab[number]
        wait_until(
            lambda node=node: listed_processes(node) == {member.address for member in alive},  # type: ignore[misc]
            f"node {number}: the groups' true members",
            lambda node=node: f"{listed_processes(node)}\n{node.log()}",  # type: ignore[misc]
        )


@pytest.mark.parametrize("name", ["cpg", "votequorum", "cmap"])
def test_a_death_costs_the_engines_own_programs_and_shows_as_one_membership_event(
    corosyncd: Node, clients: Clients, members: list[Member], name: str
) -> None:
    observers = Observers(clients, UPSTREAM)
    connections = {each: clients.open(library, node=COROSYNCD) for each, (library, _) in LIBRARIES.items()}
    with bystander(corosyncd, set(LIBRARIES) - {name}) as others_still_answer:
        os.kill(corosyncd.pid_of(name), signal.SIGKILL)
        seconds = wait_served(corosyncd, name)
        observers.expect_one_change()
        others_still_answer()
    for each, (_, call) in LIBRARIES.items():
        wait_closed(connections[each])
        with pytest.raises(LibraryError):
            call(connections[each])
    lost = [member for member in members if name == "cpg" and member.node is corosyncd]
    kept = [member for member in members if member not in lost]
    for member in lost:
        assert member.wait_lost() == "lost 2"
    if name == "cpg":
        for member in kept:
            member.wait_group(each.address for each in kept)
            changes = member.changes()
            left = [entry for change in changes for entry in left_of(change)]
            assert sorted(left) == sorted(f"{each.address}:{PROCESS_DOWN}" for each in lost)
    deliver(kept, 0)
    expect_no_ghosts(corosyncd.lab, kept)
    assert seconds < RETURN_SECONDS


def test_nothing_is_lost_on_upstream_nodes_when_the_cpg_engine_dies_under_load(
    corosyncd: Node, clients: Clients, members: list[Member], program: Path
) -> None:
    observers = Observers(clients, ALL)
    dying, kept = split(members, corosyncd)
    send(members, 0)
    kept[0].wait_messages(COUNT)
    os.kill(corosyncd.pid_of("cpg"), signal.SIGKILL)
    for member in dying:
        assert member.wait_lost() == "lost 2"
    observers.expect_one_change()
    deliver(kept, COUNT)
    check_agreement(kept, members, range(2 * COUNT))
    wait_served(corosyncd, "cpg")
    with group("deaths", [corosyncd], program, kept) as everybody:
        deliver(everybody, 2 * COUNT)
        check_agreement(everybody, everybody, range(2 * COUNT, 3 * COUNT))
        expect_no_ghosts(corosyncd.lab, everybody)


@pytest.mark.parametrize("name", series(["votequorum", "cpg", "cmap"]))
def test_mixed_ring_forms_despite_engine_crash_in_sync(
    corosyncd: Node, clients: Clients, members: list[Member], name: str
) -> None:
    peer, witness = corosyncd.lab[1], corosyncd.lab[2]
    quorum = Observers(clients, (2,))
    stopped = corosyncd.pid_of(name)
    # A stopped engine keeps the synchronisation open, on the upstream nodes as well, until it is killed.
    os.kill(stopped, signal.SIGSTOP)
    peer.kill()
    wait_until(lambda: re.search(r"Members left: 1|left\[1\]: 1", corosyncd.log()), "the ring without the peer", corosyncd.log)
    os.kill(stopped, signal.SIGKILL)
    quorum.next_ring(2, (2, COROSYNCD))
    wait_served(corosyncd, name)
    rest = [member for member in members if member.node is witness or (member.node is corosyncd and name != "cpg")]
    wait_group(rest)
    # The second death comes as soon as the returning peer has formed a ring with us: in its round, or next to it.
    target = corosyncd.pid_of(name)
    rings = corosyncd.log(10_000).count("A new membership")
    peer.start()
    while corosyncd.log(10_000).count("A new membership") == rings:
        corosyncd.check_alive()
    os.kill(target, signal.SIGKILL)
    quorum.next_ring(2, ALL)
    wait_served(corosyncd, name)
    corosyncd.lab.wait_ring(ALL)
    deliver(rest, 0)
    expect_no_ghosts(corosyncd.lab, rest)


def test_votes_survive_the_death_of_their_engine(corosyncd: Node) -> None:
    def shown(number: int) -> str:
        text = corosyncd.lab[number].run("corosync-quorumtool", "-s", "-p", check=False).stdout
        return re.sub(r"(Date|Ring ID): .*", "", text)

    corosyncd.run("corosync-quorumtool", "-n", str(COROSYNCD), "-v", "2")
    corosyncd.run("corosync-quorumtool", "-e", "5")
    before = wait_until(lambda: "Expected votes:   5" in shown(1) and [shown(number) for number in ALL], "the votes")
    ring = ring_id(corosyncd)
    os.kill(corosyncd.pid_of("votequorum"), signal.SIGKILL)
    wait_served(corosyncd, "votequorum")
    wait_until(lambda: ring_id(corosyncd) not in ("", ring), "a new ring")
    wait_until(lambda: [shown(number) for number in ALL] == before, "the same votes as before", lambda: shown(COROSYNCD))
    for number in ALL:
        corosyncd.lab[number].run("corosync-quorumtool", "-n", str(COROSYNCD), "-v", "1")
        corosyncd.lab[number].run("corosync-quorumtool", "-e", "3")


def test_killed_executive_leaves_nothing(corosyncd: Node, members: list[Member], clients: Clients) -> None:
    pids = corosyncd.processes()
    assert "executive" in pids.values()
    assert "cpg" in pids.values()
    corosyncd.kill()
    wait_until(lambda: not corosyncd.processes(), "the end of its processes", lambda: str(corosyncd.processes()))
    kept = [member for member in members if member.node is not corosyncd]
    wait_group(kept)
    corosyncd.lab.wait_ring(UPSTREAM)
    corosyncd.start()
    corosyncd.lab.wait_ring(ALL)
    left = [name for name in os.listdir("/dev/shm") if any(re.search(rf"(^|-){pid}(-|$)", name) for pid in pids)]
    assert left == []
    expect_no_ghosts(corosyncd.lab, kept)
