"""What ``status`` says about the resources of the distribution's Pacemaker, on two nodes with a fence device."""

import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from xml.etree import ElementTree

import pytest

from corosyncctl.host.controller import QUORUM_DELAY_SECONDS
from corosynclab import wait_until
from tests.interop.labs import running_lab
from tests.interop.pacemaker_cluster import LOCATE, MONITOR, RESOURCE, SETTLE, TOTEM, located, pacemaker_on

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(600)]

AGENT = """#!/bin/sh
case $(cat) in
    *action=metadata*) echo '<resource-agent name="fence_lab"><parameters/><actions/></resource-agent>' ;;
    *action=off* | *action=reboot*)
        for _ in $(seq 500); do test -e {folder}/held || break; sleep 0.1; done
        sleep 1
        test ! -e {folder}/broken ;;
esac
"""
DEVICE = """<primitive id="power" class="stonith" type="fence_lab"><instance_attributes id="power-attributes">
<nvpair id="power-hosts" name="pcmk_host_list" value="node1 node2"/></instance_attributes></primitive>"""
ALARMS = ("RESOURCE DOWN", "FAILOVER BLOCKED")


@pytest.fixture
def quorum():
    return {"two_node": 1}


@pytest.fixture(params=[(), (1, 2)], ids=["corosyncd", "Corosync"])
def cluster(request, quorum):
    with running_lab(2, upstream=request.param, totem=TOTEM | {"token": 3000}, quorum=quorum) as lab:
        (lab.folder / "sbin").mkdir()
        (lab.folder / "sbin/fence_lab").write_text(AGENT.format(folder=lab.folder))
        (lab.folder / "sbin/fence_lab").chmod(0o755)
        for node in lab:
            node.run("mount", "-t", "overlay", "-o", f"lowerdir={lab.folder}/sbin:/usr/sbin", "overlay", "/usr/sbin")
        with pacemaker_on(lab) as cluster:
            first = cluster.nodes["node1"]
            first.run("cibadmin", "--create", "--scope", "resources", "--xml-text", DEVICE)
            first.run("crm_resource", "--resource", "power", "--ban", "--node", "node2")  # No action runs there at a rejoin.
            first.run("crm_attribute", "--name", "stonith-enabled", "--update", "true")
            cluster.send("node2")
            yield cluster


def status(pacemaker):
    done = pacemaker.node.run(sys.executable, "-m", "corosyncctl", "status", check=False)
    assert "Traceback" not in done.stderr, done.stderr
    return done.returncode, done.stdout


def wait_for(pacemaker, text):
    return wait_until(lambda: text in (said := status(pacemaker))[1] and said, text, lambda: status(pacemaker)[1])


def fences(pacemaker, result):
    monitor = ElementTree.fromstring(pacemaker.run("crm_mon", "--output-as=xml"))
    return len(monitor.findall(f".//fence_event[@target='node2'][@status='{result}']"))


def standby(pacemaker, name, value):
    pacemaker.run("crm_standby", "--node", name, "--update", value)
    pacemaker.run("crm_resource", "--wait", SETTLE)


@contextmanager
def without_alarm(pacemaker):
    """Run ``status`` again and again until the block has ended."""
    ended = threading.Event()

    def poll():
        said = [status(pacemaker)[1]]
        while not ended.is_set():
            said.append(status(pacemaker)[1])
        return [*said, status(pacemaker)[1]]

    with ThreadPoolExecutor(1) as pool:
        polls = pool.submit(poll)
        try:
            yield
        finally:
            ended.set()
    assert any(f"{RESOURCE} on node" in each for each in polls.result())
    assert [each for each in polls.result() if any(alarm in each for alarm in ALARMS)] == []


def test_planned_work_and_a_failover_raise_no_alarm(cluster):
    first, second = cluster.nodes.values()
    with without_alarm(first):
        for name in ("node1", "node2"):
            first.run("crm_resource", "--resource", RESOURCE, "--move")
            first.wait(LOCATE, lambda output, name=name: located(output) == name, "the move")
            first.run("crm_resource", "--resource", RESOURCE, "--clear")
        standby(first, "node2", "on")
        standby(first, "node2", "off")
        for node in (first, second):
            node.stop()
            node.node.stop()
            node.node.start()
            node.node.wait_members({1, 2})
            node.start()
            cluster.wait_online()
        cluster.send("node2")
        second.crash()
        wait_for(first, f"{RESOURCE} on node1")


@pytest.mark.parametrize("quorum", [{"two_node": 0}], ids=["majority"])
@pytest.mark.parametrize("departure", ["crash", "stop"])
def test_quorum_that_is_gained_without_a_new_ring_raises_no_alarm(cluster, departure):
    """The controller then stays idle for 5 s, as it does when a quorum device gives its vote late."""
    first, second = cluster.nodes.values()
    getattr(second, departure)()
    if departure == "stop":
        second.node.stop()
    first.wait(MONITOR, lambda output: "WITHOUT quorum" in output, "the loss of quorum")
    left = time.monotonic()
    wait_until(lambda: time.monotonic() - left > QUORUM_DELAY_SECONDS, "an old ring")
    first.wait("crmadmin --status node1", lambda output: "S_IDLE" in output, "an idle controller")
    with without_alarm(first):
        first.run("corosync-quorumtool", "-e", "1")
        first.wait(LOCATE, lambda output: located(output) == "node1", "the failover")


def test_the_loss_of_a_node_beside_a_standby_pages(cluster):
    first, second = cluster.nodes.values()
    standby(first, "node1", "on")
    second.crash()
    code, text = wait_for(first, "RESOURCE DOWN")
    assert (code, "node2 is offline and node1 is in standby" in text) == (2, True)
    first.run(*next(line for line in text.split("\n") if "crm_standby" in line).partition("run: ")[2].split())
    assert wait_for(first, f"{RESOURCE} on node1")[0] == 1


def test_only_the_failed_fences_of_this_incident_block_a_failover(cluster):
    first, second = cluster.nodes.values()
    lab = first.node.lab
    (lab.folder / "broken").touch()
    with second.node.faults.unplug():
        assert wait_for(first, "FAILOVER BLOCKED")[0] == 2
        assert fences(first, "failed") >= 2
    cluster.wait_online()
    wait_until(lambda: not fences(first, "pending") and status(first)[0] == 0, "the end of the incident")
    (lab.folder / "broken").rename(lab.folder / "held")
    second.crash()
    wait_until(lambda: fences(first, "pending"), "the fence")
    assert "BLOCKED" not in wait_for(first, "node2 not fenced yet")[1]
    assert fences(first, "pending")
    (lab.folder / "held").unlink()
    wait_for(first, f"{RESOURCE} on node1")
