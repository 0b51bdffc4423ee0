"""Pulled cables never give two quorums in a cluster that ``setup`` and ``device add`` have made."""

import random
import sys
import time

import pytest

from corosyncctl.device.timing import HEARTBEAT_FACTOR
from corosynclab import wait_until
from tests.interop.commands import run
from tests.interop.operated import unconfigured_hosts

CUTS = 10
"""For each node."""
WATCH = """import libquorum, sys, time
with libquorum.Quorum() as quorum:
    quorum.trackstart(libquorum.Track.CHANGES)
    print("ready", flush=True)
    for event in quorum.events(timeout=60):
        if isinstance(event, libquorum.QuorumNotification) and len(event.members) == 1 and str(event.quorate) == sys.argv[1]:
            print(time.monotonic())
            break
"""


def watch(node, *, quorate):
    """Start a client that prints when the node is first alone with this quorum state."""
    client = node.popen(sys.executable, "-c", WATCH, str(quorate))
    assert client.stdout.readline() == "ready\n"
    return client


def has_all_votes(cluster):
    statuses = [cluster.json(number, "status") for number in (1, 2)]
    return all([node["device"] for node in status["nodes"]] == ["voting"] * 2 for status in statuses)


@pytest.mark.parametrize(("lost", "survivor"), [(1, 2), (2, 1)])
@pytest.mark.parametrize("timers", ["fast", "standard"])
def test_cut_off_node_loses_quorum_before_its_peer_continues(timers, lost, survivor):
    with unconfigured_hosts(links=1) as cluster:
        one, two, _, server = (f"node{node.number}={node.address}" for node in cluster.lab)
        run(cluster, f"setup --name example --timers {timers} {one} {two}")
        run(cluster, f"device add {server}")
        status = cluster[1].run("corosync-qdevice-tool", "-s", "-v").stdout
        heartbeat = HEARTBEAT_FACTOR * int(status.partition("HB interval:")[2].partition("ms")[0]) / 1000
        margins = []
        for step in random.Random(lost).sample(range(CUTS), CUTS):
            wait_until(lambda: has_all_votes(cluster), "the device's vote on both nodes")
            loser, winner = watch(cluster[lost], quorate=False), watch(cluster[survivor], quorate=True)
            time.sleep(heartbeat * step / CUTS)  # The heartbeat began with the connection, so this varies the phase of the cut.
            with cluster[lost].faults.unplug():
                cut = time.monotonic()
                gave_up, continued = (float(client.stdout.read()) - cut for client in (loser, winner))
            print(f"node{lost} gave up quorum after {gave_up:.2f} s, node{survivor} continued after {continued:.2f} s")
            margins.append(continued - gave_up)
        assert min(margins) > 0, margins
