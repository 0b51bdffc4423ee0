"""libsam on corosyncd: hung programs are restarted, and those that lose quorum are stopped until it returns."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator

import pytest

from corosynclab import Lab
from corosynclab.overrides import SHORT_TOKEN
from libcmap import Cmap
from libsam import Policy
from tests.support.supervised import (
    INTERVAL_MS,
    QUORUM_RESTART,
    Supervised,
    check_that_a_hung_program_is_restarted,
    check_that_a_program_marked_failed_stays_in_the_map,
)


@pytest.fixture(scope="module")
def pair() -> Iterator[Lab]:
    with Lab(2, totem=SHORT_TOKEN) as formed:
        formed.start()
        yield formed


@pytest.fixture
def cmap(cluster: Lab) -> Iterator[Cmap]:
    with cluster[1].connect(Cmap) as library:
        yield library


def supervised(cluster: Lab, policy: Policy = QUORUM_RESTART, interval_ms: int = INTERVAL_MS) -> Supervised:
    arguments = (str(interval_ms), str(int(policy)))
    return Supervised(cluster[1].popen(sys.executable, "-m", "tests.support.supervised_program", *arguments))


@pytest.mark.extensive
def test_hung_process_is_warned_and_restarted(cluster: Lab, cmap: Cmap) -> None:
    check_that_a_hung_program_is_restarted(supervised(cluster), cmap)


def test_failed_process_is_not_restarted(cluster: Lab, cmap: Cmap) -> None:
    check_that_a_program_marked_failed_stays_in_the_map(supervised(cluster), cmap)


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_quorum_loss_kills_process_until_quorum_returns(pair: Lab, request: pytest.FixtureRequest) -> None:
    cmap = pair[1].connect(Cmap)
    request.addfinalizer(cmap.close)
    program = supervised(pair)
    program.expect("started")
    pair[2].kill()
    # Its heartbeats go on after the warning, and do not save it.
    program.expect("warned", f"instance 2 {program.supervisor} nothing")
    tracker = cmap.track(f"resources.process.{program.supervisor}.state")
    if program.state(cmap) != "waiting for quorum":
        event = cmap.next_event(30.0)
        assert event is not None
        assert event.new is not None
        assert event.new.value == "waiting for quorum"
    cmap.untrack(tracker)
    pair[2].start()
    program.expect("started")
    assert program.state(cmap) == "running"
    program.tell("stop")
    program.expect("stopped")
    program.tell("exit 0")
    assert program.end() == 0
    assert program.keys(cmap) == {}
    pair[2].wait_ready()


@pytest.mark.extensive
def test_start_and_stop_wait_for_supervisor(cluster: Lab, cmap: Cmap) -> None:
    """With a surplus answer, a later call would return before the supervisor has done anything."""
    program = supervised(cluster)
    program.expect("started")
    for _ in range(3):
        program.tell("stop")
        program.expect("stopped")
        assert program.state(cmap) == "stopped"
        program.tell("start")
        program.expect("started")
        assert program.state(cmap) == "running"
    program.tell("stop")
    program.expect("stopped")
    program.tell("exit 0")
    assert program.end() == 0


@pytest.mark.extensive
@pytest.mark.exhaustive
def test_quorum_policy_stops_process_with_daemon(pair: Lab) -> None:
    # Nobody hangs here: a heartbeat that comes late on a busy machine must not look so.
    with_quorum = supervised(pair, interval_ms=5 * INTERVAL_MS)
    without = supervised(pair, Policy.RESTART | Policy.CMAP, interval_ms=30 * INTERVAL_MS)
    with_quorum.expect("started")
    without.expect("started")
    pair[1].kill()
    with_quorum.expect("warned", f"instance 2 {with_quorum.supervisor} nothing")
    pair[1].start()
    with_quorum.expect("started")
    pair[1].wait_ready()
    with pair[1].connect(Cmap) as cmap:
        for program in (with_quorum, without):
            program.tell("stop")
            program.expect("stopped")
            assert program.state(cmap) == "stopped"
            assert len(program.keys(cmap)) == 4
            program.tell("exit 0")
            assert program.end() == 0
            assert program.keys(cmap) == {}


@pytest.mark.extensive
def test_a_stopped_supervisor_leaves_no_key_for_the_watchdog(cluster: Lab, cmap: Cmap) -> None:
    # An exiting Python sends no heartbeats and has no handlers, so with a short interval a slow exit would die of the warning.
    program = supervised(cluster, interval_ms=60 * INTERVAL_MS)
    program.expect("started")
    os.kill(program.supervisor, signal.SIGTERM)
    program.expect("warned")
    program.tell("exit 4")
    assert program.end() == 4
    assert program.keys(cmap) == {}
