"""mon, wd and pload on both daemons: the failures that they detect, and how a load test terminates."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import Iterator

import pytest

from corosynclab import Node, wait_until
from libsam import Policy
from tests.interop.labs import new_lab, running_lab
from tests.interop.tool_output import CMAP, dump
from tests.support.series import series
from tests.support.supervised import Supervised

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

INTERVAL_MS = 500
START = "i_totally_understand_pload_will_crash_my_cluster_and_kill_corosync_on_exit"
LOAD_TEST_ENDED = 99
HAS_FAILED = {"upstream": '{recovery} resource "{name}" failed!', "corosyncd": "resource {name} has failed; recovery: {recovery}"}


@pytest.fixture(params=["upstream", "corosyncd"])
def kind(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def dog(kind: str, node: Node) -> Iterator[int]:
    """What our daemon writes to its watchdog, a FIFO. Upstream speaks to a real device only."""
    if kind == "corosyncd":
        os.mkfifo(node.folder / "dog")
    reader = os.open(node.folder / "dog" if kind == "corosyncd" else os.devnull, os.O_RDONLY | os.O_NONBLOCK)
    yield reader
    os.close(reader)


@pytest.fixture
def node(kind: str) -> Iterator[Node]:
    """A node alone, not started, for which any use of memory is too much."""
    resources = {"system": {"memory_used": {"max": 0, "recovery": "none"}}}
    with new_lab(1, upstream=(1,) if kind == "upstream" else (), resources=resources) as lab:
        if kind == "corosyncd":
            dog = {"watchdog_device": str(lab[1].folder / "dog"), "watchdog_timeout": 2}
            lab.configure(lab[1], resources=resources | dog)
        yield lab[1]


def test_a_stopped_supervisor_and_a_failed_reading_are_noticed(kind: str, node: Node, dog: int) -> None:
    node.lab.start()
    if kind == "corosyncd":
        wait_until(lambda: _read(dog).startswith(b"\0"), "a sign of life", explain=node.log)
    command = ("-m", "tests.support.supervised_program", str(INTERVAL_MS), str(int(Policy.QUIT | Policy.CMAP)))
    program = Supervised(node.popen(sys.executable, *command))
    program.expect("started")
    os.kill(program.supervisor, signal.SIGSTOP)
    try:
        node.wait_logged(HAS_FAILED[kind].format(recovery="quit", name=program.supervisor))
        node.wait_logged(HAS_FAILED[kind].format(recovery="none", name="memory_used"))
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(program.supervisor, signal.SIGKILL)
    prefix = "resources.system.memory_used."
    keys = {name.removeprefix(prefix): entry for name, entry in dump(node, prefix).items()}
    assert {leaf: kind_of for leaf, (kind_of, _) in keys.items()} == {
        "current": "u32",
        "last_updated": "u64",
        "max": "str",
        "poll_period": "u64",
        "recovery": "str",
        "state": "str",
    }
    assert keys["state"][1] == "failed"
    assert 0 < int(keys["current"][1]) <= 100
    if kind == "corosyncd":
        node.wait_logged("Watchdog keepalives have stopped")
        _read(dog)
    assert node.stop() == 0
    if kind == "corosyncd":
        assert _read(dog) == b"V", "an orderly stop disarms it"


def _read(reader: int) -> bytes:
    with contextlib.suppress(BlockingIOError):
        return os.read(reader, 4096)
    return b""


@pytest.mark.parametrize("starter", series([1, 2]), ids=["upstream starts", "corosyncd starts"])
def test_a_load_test_ends_every_node_of_a_mixed_ring_with_its_status(starter: int) -> None:
    with running_lab(2, upstream=(1,)) as lab:
        for key, kind, value in (("count", "u32", "3000"), ("size", "u32", "500"), ("start", "str", START)):
            lab[starter].run(CMAP, "-s", f"pload.{key}", kind, value, check=False)
        assert [lab[number].wait_end() for number in (1, 2)] == [LOAD_TEST_ENDED] * 2
        assert "3000 messages of 500 bytes in " in lab[2].log()
