"""What ``status`` says about the resources of the distribution's Pacemaker, on two nodes with a fence device."""

import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from corosyncctl.pacemaker.controller import QUORUM_DELAY_SECONDS
from corosynclab import wait_until
from devtools.hosts.systemd import write_files
from devtools.stack.cluster import monitor
from devtools.stack.installation import create, fence_device
from tests.interop.labs import new_lab
from tests.interop.pacemaker_cluster import LOCATE, MONITOR, RESOURCE, TOTEM, crash, located, pacemaker_on, stop, wait_members

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(600)]

SWITCH = """#!/bin/sh
for _ in $(seq 500); do test -e {folder}/held || break; sleep 0.1; done
sleep 1
test ! -e {folder}/broken && exec {folder}/$1/power-off
"""
ALARMS = ("RESOURCE DOWN", "FAILOVER BLOCKED")


@pytest.fixture
def quorum():
    return {"two_node": 1}


@pytest.fixture(params=[(), (1, 2)], ids=["corosyncd", "Corosync"])
def cluster(request, quorum):
    with new_lab(2, upstream=request.param, totem=TOTEM | {"token": 3000}, quorum=quorum) as lab, pacemaker_on(lab) as cluster:
        first, second = cluster.hosts
        write_files(lab.folder, {"switch": SWITCH.format(folder=lab.folder)})
        create(first, "resources", fence_device("power", "node1 node2", switch=f"{lab.folder}/switch"))
        first.run("crm_resource", "--resource", "power", "--ban", "--node", "node2")  # No action runs there at a rejoin.
        first.run("crm_attribute", "--name", "stonith-enabled", "--update", "true")
        cluster.send(second)
        yield cluster


def status(host):
    done = host.run(sys.executable, "-m", "corosyncctl", "status", check=False)
    assert "Traceback" not in done.stderr, done.stderr
    return done.returncode, done.stdout


def wait_for(host, text):
    return wait_until(lambda: text in (said := status(host))[1] and said, text, lambda: status(host)[1])


def fences(host, result):
    return len(monitor(host).findall(f".//fence_event[@target='node2'][@status='{result}']"))


def standby(host, name, value):
    host.run("crm_standby", "--node", name, "--update", value)
    host.run("crm_resource", "--wait")


@contextmanager
def without_alarm(host):
    """Run ``status`` again and again until the block has ended."""
    ended = threading.Event()

    def poll():
        said = [status(host)[1]]
        while not ended.is_set():
            said.append(status(host)[1])
        return [*said, status(host)[1]]

    with ThreadPoolExecutor(1) as pool:
        polls = pool.submit(poll)
        try:
            yield
        finally:
            ended.set()
    assert any(f"{RESOURCE} on node" in each for each in polls.result())
    assert [each for each in polls.result() if any(alarm in each for alarm in ALARMS)] == []


def test_planned_work_and_a_failover_raise_no_alarm(cluster):
    first, second = cluster.hosts
    with without_alarm(first):
        for name in ("node1", "node2"):
            first.run("crm_resource", "--resource", RESOURCE, "--move")
            first.poll(LOCATE, lambda output, name=name: located(output) == name, "the move")
            first.run("crm_resource", "--resource", RESOURCE, "--clear")
        standby(first, "node2", "on")
        standby(first, "node2", "off")
        for host in (first, second):
            stop(host, "pacemaker", "corosync")
            host.start("corosync")
            wait_members(host, {1, 2})
            host.start("pacemaker")
            cluster.settle()
        cluster.send(second)
        crash(second)
        wait_for(first, f"{RESOURCE} on node1")


@pytest.mark.parametrize("quorum", [{"two_node": 0}], ids=["majority"])
@pytest.mark.parametrize("departure", ["crash", "stop"])
def test_quorum_that_is_gained_without_a_new_ring_raises_no_alarm(cluster, departure):
    """The controller then stays idle for 5 s, as it does when a quorum device gives its vote late."""
    first, second = cluster.hosts
    if departure == "stop":
        stop(second, "pacemaker", "corosync")
    else:
        crash(second)
    first.poll(MONITOR, lambda output: "WITHOUT quorum" in output, "the loss of quorum")
    left = time.monotonic()
    wait_until(lambda: time.monotonic() - left > QUORUM_DELAY_SECONDS, "an old ring")
    first.poll("crmadmin --status node1", lambda output: "S_IDLE" in output, "an idle controller")
    with without_alarm(first):
        first.run("corosync-quorumtool", "-e", "1")
        first.poll(LOCATE, lambda output: located(output) == "node1", "the failover")


def test_the_loss_of_a_node_beside_a_standby_pages(cluster):
    first, second = cluster.hosts
    standby(first, "node1", "on")
    crash(second)
    code, text = wait_for(first, "RESOURCE DOWN")
    assert (code, "node2 is offline and node1 is in standby" in text) == (2, True)
    first.run(*next(line for line in text.split("\n") if "crm_standby" in line).partition("run: ")[2].split())
    assert wait_for(first, f"{RESOURCE} on node1")[0] == 1


def test_only_the_failed_fences_of_this_incident_block_a_failover(cluster):
    first, second = cluster.hosts
    lab = first.node.lab
    (lab.folder / "broken").touch()
    with second.node.faults.unplug():
        assert wait_for(first, "FAILOVER BLOCKED")[0] == 2
        assert fences(first, "failed") >= 2
    cluster.settle()
    wait_until(lambda: not fences(first, "pending") and status(first)[0] == 1, "the end of the incident")
    wait_for(first, "the last attempt to fence node2 has failed")
    (lab.folder / "broken").rename(lab.folder / "held")
    crash(second)
    wait_until(lambda: fences(first, "pending"), "the fence")
    assert "BLOCKED" not in wait_for(first, "node2 not fenced yet")[1]
    assert fences(first, "pending")
    (lab.folder / "held").unlink()
    wait_for(first, f"{RESOURCE} on node1")
