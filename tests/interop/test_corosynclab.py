"""The lab's network faults, and its cleanup after Corosync nodes."""

import signal
import socket
from contextlib import ExitStack
from itertools import permutations
from select import select

import pytest

from corosynclab import DEADLINE, Lab, LabError, wait_until
from corosynclab.processes import remove_shared_files, shared_files_of
from devtools.hosts.systemd import SystemdHost

pytestmark = pytest.mark.interop

STARTING = ["sh", "-c", "touch /dev/shm/qb-corosync-$$-blackbox-data && exec sleep 600"]
"""Stands in for Corosync in the few milliseconds after it creates its blackbox and before it changes its working directory."""


@pytest.mark.parametrize("interrupted", [False, True], ids=["started", "start interrupted"])
def test_a_daemon_that_is_still_starting_leaves_no_blackbox(interrupted, monkeypatch, request):
    with Lab(1, namespaces=True, upstream=[1]) as lab:
        node = lab[1]
        monkeypatch.setattr(node, "command", lambda *_options: STARTING)
        node.start()
        daemon = node.process
        request.addfinalizer(lambda: remove_shared_files(daemon.pid))
        wait_until(lambda: shared_files_of([daemon.pid]), "the blackbox", node.log)
        if interrupted:  # A signal handler that raises inside Popen leaves the node unaware of its daemon.
            node.process, node.pids = None, set()
    assert daemon.wait(DEADLINE) == -signal.SIGKILL
    assert shared_files_of([daemon.pid]) == []


def test_a_node_and_the_services_of_its_systemd_lack_the_means_to_reboot_this_machine():
    """Pacemaker tries both when it panics. The test only looks, since a failure would otherwise reboot the machine."""
    probe = "setpriv --dump --dump; test ! -e /proc/sysrq-trigger || test /proc/sysrq-trigger -ef /dev/null"
    unit = f"[Service]\nType=oneshot\nExecStart=sh -ec 'exec >/run/privileges; {probe}'\n"
    with Lab(1, namespaces=True) as lab:
        outputs = [lab[1].run("sh", "-ec", probe).stdout]
        with SystemdHost(lab[1], units={"probe.service": unit}) as host:
            for _ in range(2):  # The second boot repeats some of the mounts.
                host.boot()
                host.systemctl("start", "probe")
                outputs.append(host.output("cat /run/privileges"))
                host.power_off()
    assert [("sys_admin" in output, "sys_boot" in output) for output in outputs] == [(True, False)] * 3


def test_network_faults_overlap_and_revert_independently():
    with Lab(3, namespaces=True) as lab, ExitStack() as stack:
        sockets = {}
        for node in lab:
            with node.network():
                sockets[node.number] = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            sockets[node.number].bind((node.address, 5405))

        def arrives(source, target, size):
            sockets[source].sendto(bytes(size), sockets[target].getsockname())
            return select([sockets[target]], [], [], 0.1)[0] and sockets[target].recv(size)

        def expect_lost(*pairs, size=10):
            for pair in set(permutations(sockets, 2)) - set(pairs):
                wait_until(lambda pair=pair: arrives(*pair, size), f"a packet over {pair}")
            assert not any(arrives(*pair, size) for pair in pairs)

        one_way = lab[1].faults.block(3)
        with lab.separate([1], [2]), lab[2].faults.drop(0):
            expect_lost((3, 1), (1, 2), (2, 1))
        expect_lost((3, 1))
        lab[1].faults.clear()
        one_way.revert()
        replaced = lab.cut(1)
        with lab.cut(3):
            replaced.revert()
            expect_lost((1, 3), (2, 3), (3, 1), (3, 2))
        with lab.degrade(3, 1000):
            expect_lost((1, 3), (2, 3), (3, 1), (3, 2))
        with lab[2].faults.drop_large(500):
            expect_lost()
            expect_lost((1, 2), (3, 2), size=600)


def test_no_host_boots_beside_an_sbd_that_its_pacemaker_could_kill(tmp_path, monkeypatch):
    monkeypatch.setattr("devtools.hosts.systemd.SBD_PID_FILE", tmp_path)
    with Lab(1, namespaces=True) as lab, pytest.raises(LabError, match="runs sbd"), SystemdHost(lab[1]):
        pass
