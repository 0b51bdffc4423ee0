"""The distribution's quorum device on an encrypted ring: corosync-qdevice on both nodes, corosync-qnetd on a third host."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator

import pytest

from corosynclab import DEADLINE, Lab, Node
from corosynclab.overrides import SHORT_TOKEN
from libquorum import QuorumNotification
from tests.interop.labs import new_lab, upstream_is_3_2

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]

PROGRAMS = ("corosync-qdevice", "corosync-qnetd", "certutil")
TOTEM = {"transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha256", **SHORT_TOKEN}
CLUSTER = (1, 2)
STATUS = ("corosync-quorumtool", "-s")
DEVICES: dict[int, subprocess.Popen[str]] = {}
"""The corosync-qdevice of each node."""


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    """Nodes 1 and 2 are the cluster, each with corosync-qdevice, and host 3 has qnetd only."""
    if missing := [name for name in PROGRAMS if shutil.which(name) is None]:
        pytest.fail(f"needs {', '.join(missing)} (packages corosync-qdevice, corosync-qnetd, libnss3-tools)", pytrace=False)
    with new_lab(3, totem=TOTEM) as lab:
        del lab.nodelist[2]
        device = {"model": "net", "votes": 1, "net": {"host": lab[3].address, "algorithm": "ffsplit", "tls": "required"}}
        for number in CLUSTER:
            lab.configure(lab[number], quorum={"device": device})
        # The nodes know the host by its certificate. It does not ask for theirs: to make them takes seconds.
        lab[3].run("corosync-qnetd-certutil", "-i")
        for number in CLUSTER:
            lab[number].run("corosync-qdevice-net-certutil", "-i", "-c", lab[3].folder / "etc/qnetd/nssdb/qnetd-cacert.crt")
        start_program(lab[3], "corosync-qnetd", "-c", "off")
        lab.start(*CLUSTER)
        for number in CLUSTER:
            DEVICES[number] = start_program(lab[number], "corosync-qdevice")
        yield lab


def start_program(node: Node, *command: str) -> subprocess.Popen[str]:
    """In the foreground; what it says stands in the node's log."""
    with node.output.open("a") as output:
        return node.popen(*command, "-f", stdout=output)


def wait_votes(node: Node, total: int) -> None:
    """Until the node counts so many of three votes, of which two make quorum."""
    status = node.poll(STATUS, lambda text: text if re.search(rf"Total votes: +{total}\n", text) else "", f"{total} votes")
    assert re.search(r"Expected votes: +3\n", status)
    assert re.search(r"Quorum: +2 ", status)


@pytest.fixture(autouse=True)
def healthy(lab: Lab) -> Iterator[None]:
    """Every test begins and must end with both nodes and all three votes."""
    for number in CLUSTER:
        wait_votes(lab[number], 3)
    yield
    for number in CLUSTER:
        lab[number].wait_members(CLUSTER, quorate=True)
        wait_votes(lab[number], 3)


def test_a_node_keeps_quorum_by_the_device_s_vote_when_the_other_is_killed(lab: Lab) -> None:
    with lab[1].quorum() as quorum:
        lab[2].kill()
        told = []
        for event in quorum.events(DEADLINE):
            if isinstance(event, QuorumNotification):
                told.append(event)
                if event.members == (1,):
                    break
    assert told[-1].members == (1,)
    assert all(event.quorate for event in told)
    wait_votes(lab[1], 2)

    DEVICES[2].wait(DEADLINE)  # It ends with its daemon, a little later, and there can be only one on a node.
    lab.start(2)
    DEVICES[2] = start_program(lab[2], "corosync-qdevice")


def test_quorumtool_spares_a_device_that_cannot_take_extra_info(lab: Lab) -> None:
    done = lab[1].run(sys.executable, "-m", "corosyncctl.compat.quorumtool", "-X", "text", check=False)
    assert (done.returncode, "corosync-qdevice would exit" in done.stderr) == ((0, False) if upstream_is_3_2() else (1, True))


def test_of_two_halves_the_device_gives_its_vote_to_one(lab: Lab) -> None:
    """Both reach qnetd, and not each other; ffsplit prefers the half with the lowest node id."""
    with lab[1].quorum() as winner, lab[2].quorum() as loser, lab.separate([1], [2]):
        lab[1].next_membership(winner, {1}, quorate=True)
        lab[2].next_membership(loser, {2}, quorate=False)
        wait_votes(lab[1], 2)
        wait_votes(lab[2], 1)


def test_the_device_gives_its_vote_to_the_partner_of_a_hung_node(lab: Lab) -> None:
    """ffsplit would prefer node 1, unless its corosync-qdevice blocks in a poll and stops sending heartbeats."""
    with lab[2].quorum() as survivor, lab[1].faults.pause():
        lab[2].next_membership(survivor, {2}, quorate=True)
