"""libsam on both daemons: hung programs are restarted, and quorum decides which may run."""

from __future__ import annotations

import sys

import pytest

from corosynclab import Lab, wait_until
from libcmap import Cmap
from tests.interop.clients import NODES
from tests.support.supervised import (
    INTERVAL_MS,
    QUORUM_RESTART,
    Supervised,
    check_that_a_hung_program_is_restarted,
    check_that_a_program_marked_failed_stays_in_the_map,
)

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]


def supervised(lab: Lab) -> Supervised:
    program = (sys.executable, "-m", "tests.support.supervised_program", str(INTERVAL_MS), str(int(QUORUM_RESTART)))
    return Supervised(lab[1].popen(*program))


def test_a_hung_program_is_warned_killed_and_restarted(lab: Lab, cmap: Cmap) -> None:
    check_that_a_hung_program_is_restarted(supervised(lab), cmap)


def test_a_program_marked_failed_is_not_restarted(lab: Lab, cmap: Cmap) -> None:
    check_that_a_program_marked_failed_stays_in_the_map(supervised(lab), cmap)


def test_quorum_loss_kills_process_until_quorum_returns(lab: Lab, cmap: Cmap) -> None:
    program = supervised(lab)
    program.expect("started")
    with lab.cut(1):
        program.expect("warned", f"instance 2 {program.supervisor} nothing")
        wait_until(lambda: program.state(cmap) == "waiting for quorum", "the map to say that the program waits")
    program.expect("started")
    assert program.state(cmap) == "running"
    program.tell("stop")
    program.expect("stopped")
    program.tell("exit 0")
    assert program.end() == 0
    assert program.keys(cmap) == {}
    lab.wait_ring(NODES)
