"""A busy engine has the executive's priority. On one CPU, it must cost neither the token nor sbd's watchdog."""

import os
import sys

import pytest

from bench import own_cores
from bench.programs import compiled
from corosynclab import DEADLINE, Lab
from libcmap import Cmap, Map
from tests.interop.spinning_engine import SPIN

pytestmark = [pytest.mark.interop, pytest.mark.extensive]

SPINNING = {"name": "spinning", "import": "tests.interop.spinning_engine:Spinning", "id": 8, "crash_policy": "restart"}
SLOWEST_POLL = 2.0
"""sbd polls every second, and warns after 3 s of its default 5."""
POLLER = """
import os, signal, time
from libvotequorum import Votequorum

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
with Votequorum() as votequorum:
    os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(99))
    print("ready", flush=True)
    slowest, last = 0, time.monotonic()
    while not signal.sigtimedwait([signal.SIGTERM], 0.1):
        votequorum.getinfo()
        slowest, last = max(slowest, time.monotonic() - last - 0.1), time.monotonic()
print(slowest)
"""


def spin(node, pinned):
    with node.connect(Cmap) as cmap:
        cmap.set(SPIN, node.pid_of("spinning"))
    node.wait_logged("Killing engine spinning: made no progress")


def flood(size):
    def run(node, pinned):
        with compiled() as programs:
            senders = [node.popen(*pinned, programs.cpg_load, "throughput", group, str(size), "5") for group in "abcd"]
            assert [sender.wait(DEADLINE) for sender in senders] == [0] * 4

    return run


def lost_tokens(node):
    with node.connect(Cmap, Map.STATS) as statistics:
        return statistics.get("stats.srp.operational_token_lost")


@pytest.mark.parametrize("load", [spin, flood(64), flood(10**6)], ids=["spinning", "small messages", "large messages"])
def test_a_busy_engine_costs_neither_the_token_nor_a_poll(load):
    with Lab(len(own_cores.nodes()), namespaces=True, engines=[SPINNING]) as lab:
        lab.start()
        for node in lab:
            own_cores.pin(node, node.number)
        assert os.sched_getparam(lab[1].pid_of("spinning")).sched_priority == 99
        pinned = "taskset", "--cpu-list", str(own_cores.core(1))
        poller = lab[1].popen(*pinned, sys.executable, "-c", POLLER)
        assert poller.stdout.readline() == "ready\n"
        load(lab[1], pinned)
        poller.terminate()
        slowest = float(poller.communicate(timeout=DEADLINE)[0])
        print(f"the slowest poll took {slowest * 1000:.0f} ms")
        assert slowest < SLOWEST_POLL
        assert [lost_tokens(node) for node in lab] == [0, 0]
        assert lab[1].logged("Killing engine") == (load is spin)
