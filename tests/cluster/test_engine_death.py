"""An engine dies: its clients lose all their connections, others see one membership event, and it is restarted."""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial

import pytest

from coroipc.errors import LibraryError, TryAgain
from corosynclab import DEADLINE, Lab, Node, wait_until
from corosynclab.faults import kill, pause
from corosynclab.overrides import SHORT_TOKEN
from libcfg import Cfg
from libcmap import Cmap
from libcpg import ConfigurationChange, Cpg, Deliver
from libquorum import NodeListNotification, QuorumNotification
from tests.cluster.steps import check_load, crash_three_times, joined_cpg, start_load, wait_group
from tests.support.bystander import bystander
from tests.support.engine_calls import LIBRARIES, answered, wait_closed

pytestmark = pytest.mark.extensive
ALL = {1, 2, 3}
LOAD = 15_000
"""Messages that each of two clients sends while an engine dies."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Lab]:
    # On a busy host a shorter token is lost for want of a processor: a membership event that no engine has caused.
    with Lab(3, totem={"token": 10_000, "token_coefficient": 0}) as formed:
        formed.start()
        yield formed


def served(node: Node, engine: str) -> None:
    """Wait until a new connection to the engine is answered."""
    library, call = LIBRARIES[engine]

    def probe() -> bool:
        try:
            with library(instance=node.instance) as connection:
                call(connection)
        except (LibraryError, TryAgain):
            return False
        return True

    wait_until(probe, f"{engine} to serve on node {node.number}", node.lab.logs)


def count_until_lost(cpg: Cpg) -> int:
    """Messages that still come before the connection is lost."""
    count = 0
    try:
        for event in cpg.events(DEADLINE):
            count += isinstance(event, Deliver)
    except LibraryError:
        return count
    raise AssertionError("the connection lives on")


@pytest.mark.parametrize("engine", ["cmap", "cpg", "votequorum", "quorum"])
def test_engine_crash_affects_only_its_clients(cluster: Lab, engine: str) -> None:
    struck = cluster[2]
    with ExitStack() as stack:
        trackers = {node: stack.enter_context(node.quorum()) for node in cluster if node is not struck}
        before = {node: node.next_membership(tracker, ALL).ring_sequence for node, tracker in trackers.items()}
        connections = {name: stack.enter_context(struck.connect(library)) for name, (library, _) in LIBRARIES.items()}
        others_still_answer = stack.enter_context(bystander(struck, set(LIBRARIES) - {engine}))
        for node in cluster:
            node.forget_readiness()
        kill(struck.pid_of(engine))
        served(struck, engine)
        for node in cluster:
            node.wait_ready()
        for name, (_, call) in LIBRARIES.items():
            wait_closed(connections[name])
            with pytest.raises(LibraryError):
                call(connections[name])
        others_still_answer()
        for node, tracker in trackers.items():
            lists = [event for event in tracker.events(0.0) if isinstance(event, NodeListNotification)]
            assert [(set(event.members), event.joined, event.left) for event in lists] == [(ALL, (), ())]
            assert lists[0].ring_sequence > before[node]
            wait_until(partial(answered, tracker, LIBRARIES["quorum"][1]), "a reply", cluster.logs)
    for node in cluster:
        node.wait_members(ALL, quorate=True)


def test_unsynchronised_engine_restarts_without_new_ring(cluster: Lab) -> None:
    struck = cluster[2]
    with ExitStack() as stack:
        trackers = {node: stack.enter_context(node.quorum()) for node in cluster if node is not struck}
        for node, tracker in trackers.items():
            node.next_membership(tracker, ALL)
        cfg = stack.enter_context(struck.connect(Cfg))
        first = struck.pid_of("cfg")
        kill(first)
        served(struck, "cfg")
        with pytest.raises(LibraryError):
            cfg.local_nodeid()
        assert struck.pid_of("cfg") != first
        for tracker in trackers.values():
            assert tracker.getquorate()
            assert list(tracker.events(0.0)) == []


@pytest.mark.parametrize("engine", ["cpg", "quorum"])
def test_leave_is_deferred_under_a_cluster_manager(engine: str) -> None:
    with Lab(2, totem={"token": 10_000}) as lab, ExitStack() as stack:
        lab.start()
        peer = joined_cpg(stack, lab[1], b"managed")
        wait_group(joined_cpg(stack, lab[2], b"managed"), {1, 2})
        wait_group(peer, {1, 2})
        with bystander(lab[2], ["manager"]):
            with lab[2].connect(Cmap) as cmap:
                wait_until(lambda: "runtime.engines.cfg.cluster_manager" in dict(cmap.items("runtime.engines.")), "the manager")
            stack.enter_context(lab[2].connect(LIBRARIES[engine][0]))
            kill(lab[2].pid_of(engine))
            served(lab[2], engine)
        peer.mcast(b"after the restart", timeout=DEADLINE)
        assert isinstance(
            next(event for event in peer.events(DEADLINE) if isinstance(event, Deliver | ConfigurationChange)), Deliver
        )
        joined_cpg(stack, lab[2], b"managed")
        wait_group(peer, {1})
        wait_group(peer, {1, 2})


def test_engines_in_one_process_restart_together(cluster: Lab) -> None:
    struck = cluster[1]
    kill(struck.pid_of("pload, mon, wd"))
    for engine in ("pload", "mon", "wd"):
        struck.wait_logged(f"Engine {engine} is back (restart 1 since")


def test_engine_crash_loses_nothing_on_peers(cluster: Lab) -> None:
    struck = cluster[3]
    with ExitStack() as stack:
        target = joined_cpg(stack, struck, b"load")
        wait_group(target, {3})
        senders = start_load([cluster[1], cluster[2]], LOAD)
        seen = 0
        for event in target.events(DEADLINE):
            seen += isinstance(event, Deliver)
            if seen == LOAD // 2:
                break
        kill(struck.pid_of("cpg"))
        seen += count_until_lost(target)
        check_load(senders, LOAD)
        assert seen < 2 * LOAD, "the engine died after the load"
    served(struck, "cpg")


def send_numbers(cpg: Cpg, count: int, before: Callable[[int], object]) -> None:
    """Messages of which a ring holds 52: once nobody empties it, there is room for no more."""
    for number in range(count):
        before(number)
        cpg.mcast(number.to_bytes(4, "little") + bytes(20_000), timeout=DEADLINE)


def test_engine_crash_loses_only_latest_messages(cluster: Lab) -> None:
    struck = cluster[3]
    with ExitStack() as stack:
        receiver, sender = joined_cpg(stack, cluster[1], b"last"), joined_cpg(stack, struck, b"last")
        wait_group(receiver, {1, 3})
        engine = struck.pid_of("cpg")
        with pytest.raises(LibraryError):
            send_numbers(sender, 200, lambda number: number == 100 and kill(engine))
        numbers = [int.from_bytes(event.data[:4], "little") for event in wait_group(receiver, {1})]
        assert numbers == list(range(len(numbers)))
    served(struck, "cpg")


def test_brief_engine_stall_keeps_clients(cluster: Lab) -> None:
    with ExitStack() as stack:
        sender = joined_cpg(stack, cluster[2], b"stall")
        target = joined_cpg(stack, cluster[1], b"stall")
        wait_group(target, {1, 2})
        with pause(cluster[1].pid_of("cpg")):
            sender.mcast(b"delayed", timeout=DEADLINE)
            assert target.next_event(2.5) is None
        assert target.next_event(DEADLINE).data == b"delayed"


@pytest.mark.exhaustive
def test_hung_engine_is_replaced() -> None:
    with Lab(3, totem=SHORT_TOKEN) as cluster, ExitStack() as stack:
        cluster.start()
        struck = cluster[1]
        sender = joined_cpg(stack, cluster[2], b"still")
        target = joined_cpg(stack, struck, b"still")
        wait_group(sender, {1, 2})
        first = struck.pid_of("cpg")
        os.kill(first, signal.SIGSTOP)
        sender.mcast(b"work for everybody", timeout=DEADLINE)
        with pytest.raises(LibraryError):
            list(target.events(DEADLINE))
        struck.wait_logged("Killing engine cpg: made no progress")
        served(struck, "cpg")
        assert struck.pid_of("cpg") != first
        assert [event.data for event in wait_group(sender, {2})] == [b"work for everybody"]
        joined_cpg(stack, struck, b"still")
        wait_group(sender, {1, 2})


def test_ring_forms_despite_engine_crash_in_sync(cluster: Lab) -> None:
    struck, lost, witness = cluster[2], cluster[3], cluster[1]
    with ExitStack() as stack:
        tracker = stack.enter_context(witness.quorum())
        members = {number: joined_cpg(stack, cluster[number], b"sync") for number in (1, 2, 3)}
        for cpg in members.values():
            wait_group(cpg, ALL)
        engine = struck.pid_of("cpg")
        rings = struck.logged(f"Members left: {lost.number}")
        deaths = struck.logged("Engine cpg has died")
        # Stopped before the ring without the lost node is formed, it keeps that ring's synchronisation open until it is dead.
        os.kill(engine, signal.SIGSTOP)
        lost.kill()
        struck.wait_logged(f"Members left: {lost.number}", rings + 1)
        lost.start()
        kill(engine)  # On a slow machine, the executive may have killed it already.
        struck.wait_logged("Engine cpg has died", deaths + 1)
        before = struck.written().rpartition("Engine cpg has died")[0]
        assert before.rfind("A new membership") > before.rfind("Completed service synchronization")
        with pytest.raises(LibraryError):
            list(members[2].events(DEADLINE))
        witness.next_membership(tracker, ALL, quorate=True)
        wait_group(members[1], {1})
        lost.wait_ready()
        served(struck, "cpg")
        members[2] = joined_cpg(stack, struck, b"sync")
        members[3] = joined_cpg(stack, lost, b"sync")
        for cpg in members.values():
            wait_group(cpg, ALL)
        for number, cpg in members.items():
            cpg.mcast(b"from %d" % number, timeout=DEADLINE)
        orders = [[next(cpg.events(DEADLINE)) for _ in members] for cpg in members.values()]
        assert orders[0] == orders[1] == orders[2]
    rings_seen = {node.wait_members(ALL, quorate=True) for node in cluster}
    assert len(rings_seen) == 1
    assert isinstance(rings_seen.pop(), QuorumNotification)


def test_third_engine_crash_stops_the_node(local_cluster) -> None:
    node = local_cluster(1)[1]
    crash_three_times(node, "cpg")
    assert node.wait_end() == 15
    assert node.logged("engine cpg died 3 times within 60 s")
    assert (node.run_dir / "corosync.pid").exists()


@pytest.mark.extensive
def test_a_peer_tells_a_fatal_exit_from_a_clean_stop(local_cluster) -> None:
    """A third node could exclude the leaving one before the observer has read its leave message."""
    lab = local_cluster(2)

    def finding():
        lab[2].wait_members({2})
        status = lab[2].run(sys.executable, "-m", "corosyncctl", "status", "--json", check=False)
        return next(each for each in json.loads(status.stdout)["diagnosis"] if each["nodes"] == [1])

    crash_three_times(lab[1], "quorum")
    assert lab[1].wait_end() == 15
    found = finding()
    assert (found["id"], "its daemon left the ring" in found["summary"]) == ("daemon-down", True)
    assert not lab[2].logged("Node 1 was shut down")
    lab[1].start()
    for node in lab:
        node.wait_members({1, 2})
    assert lab[1].stop() == 0
    lab[2].wait_logged("Node 1 was shut down by sysadmin")
    assert finding()["id"] == "daemon-stopped"
