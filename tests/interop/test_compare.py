"""Three fixed scenarios of the comparison with Corosync.

A busy host shifts most metrics by seconds, so only those that these scenarios change by a whole timeout are compared. The other
assertions are bounds that a slow host cannot violate.
"""

import select
import socket
import time
from contextlib import ExitStack
from functools import partial

import pytest

from corosynclab import DEADLINE, Lab, wait_until
from corosynclab.node import PACKAGES
from devtools.campaigns.compare.build import Build
from devtools.campaigns.compare.campaign import decide, play_rings
from devtools.campaigns.compare.metrics import Metric
from devtools.campaigns.compare.scenario import Cluster, Load, Network, Quorum, Ring, Scenario
from devtools.campaigns.compare.verdict import Tolerance
from devtools.campaigns.plan import Fault, Kind
from devtools.lab.shaping import DELAY_LINE, Cable, compile_program, shape

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

TOLERANCES = {Metric.TWO_QUORUMS: Tolerance(2.5, "s", 0), Metric.BLOCKED_CALL: Tolerance(4, "s", 0)}
CUT_AND_CRASH = Scenario(
    1,
    Cluster((3, 1, 1), upstream=(3,), quorum=Quorum.WEIGHTS),
    Network(),
    Load(),
    (Fault(0.5, Kind.SPLIT, (3,), 10), Fault(0.7, Kind.KILL_NODE, (2,), 9)),
)
EVEN_SPLIT = Scenario(
    2, Cluster((1, 1, 1, 1), upstream=(2, 4), quorum=Quorum.TIE_BREAKER), Network(), Load(), (Fault(0.5, Kind.SPLIT, (3, 4), 11),)
)
SLOW_LINK = Scenario(
    3,
    Cluster((1, 1), upstream=(2,), quorum=Quorum.FFSPLIT),
    Network(Cable(mbit=10, queue_packets=10_000, delay_ms=10, jitter_ms=2, loss_percent=0.1), distant=(2,)),
    Load(senders=(1,), size=100_000, rate=50, window=10, seconds=4),
    (Fault(4, Kind.PAUSE_NODE, (2,), 2),),
)


def figures(scenario, folder):
    """Run a scenario, which must pass, and return the figures of its three rings."""
    result = decide(scenario, partial(play_rings, Build.prepare(PACKAGES, folder)), folder, TOLERANCES)
    assert not result.findings, str(result)
    assert set(result.runs[0].figures) == {Ring.UPSTREAM, Ring.COROSYNCD, Ring.MIXED}
    return result.runs[0].figures


def test_a_crash_during_a_cut_opens_no_second_quorum(tmp_path):
    assert figures(CUT_AND_CRASH, tmp_path)[Ring.UPSTREAM][Metric.STALL] > CUT_AND_CRASH.cluster.token_seconds


@pytest.mark.extensive
def test_the_winner_of_a_tie_keeps_answering(tmp_path):
    assert figures(EVEN_SPLIT, tmp_path)[Ring.COROSYNCD][Metric.STALL] > EVEN_SPLIT.cluster.token_seconds


@pytest.mark.extensive
def test_a_slow_lossy_link_delivers_intact_messages_at_no_more_than_its_rate(tmp_path):
    capacity = SLOW_LINK.network.cable.mbit * 1e6 / 8 * SLOW_LINK.faults_begin / SLOW_LINK.load.size
    for ring, measured in figures(SLOW_LINK, tmp_path).items():
        assert measured[Metric.THROUGHPUT] <= capacity, ring


def test_a_cable_delays_and_loses_packets_and_can_still_be_cut(tmp_path):
    with Lab(2, namespaces=True) as lab, ExitStack() as stack:
        shape(lab.network, 2, Cable(delay_ms=20, jitter_ms=5, loss_percent=20), compile_program(DELAY_LINE, tmp_path))
        sockets = []
        for node in lab:
            with node.network():
                sockets.append(stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)))
            sockets[-1].bind((node.address, 7))
        near, far = sockets

        def arrives(data):
            near.sendto(data, far.getsockname())
            return select.select([far], [], [], 0.1)[0] and far.recv(64) == data

        wait_until(lambda: arrives(b"address resolved"), "a first packet")
        began = time.monotonic()
        for number in range(100):
            near.sendto(bytes([number]), far.getsockname())
        far.settimeout(DEADLINE)
        while len(first := far.recv(64)) > 1:
            pass
        assert time.monotonic() - began >= 0.015
        for _ in range(20):
            near.sendto(b"end", far.getsockname())
        numbers = [first, *iter(lambda: far.recv(64), b"end")]
        assert numbers == sorted(numbers)
        assert 50 < len(numbers) < 100
        lab.cut(2)
        assert not any(arrives(b"cut") for _ in range(25))
        lab.heal()
        wait_until(lambda: arrives(b"healed"), "a packet after the repair")
