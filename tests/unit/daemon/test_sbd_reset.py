"""When the other nodes rely on sbd to reset a host whose daemon has failed."""

import os
import uuid
from types import SimpleNamespace

import pytest

from coroipc.layouts import encode
from coroipc.server.listener import listen
from corosyncd import sbd_processes
from corosyncd.daemon.system import sbd_reset
from corosyncd.daemon.system.watchdog_marker import WatchdogMarker
from corosyncd.engines.votequorum.votes import NodeFlag
from corosyncd.engines.votequorum.wire import Function, NodeInfo
from tests.support.totem_cluster import formed

DISKLESS = ["sbd: inquisitor", "sbd: watcher: Pacemaker", "sbd: watcher: Cluster"]
UNUSED_PID = 4194305


@pytest.mark.parametrize(
    ("titles", "service", "relied_on"),
    [
        pytest.param(DISKLESS, "pacemakerd", True, id="diskless"),
        pytest.param([*DISKLESS, "sbd: watcher: /dev/sda - slot: 0"], "pacemakerd", False, id="a disk"),
        pytest.param([], "pacemakerd", False, id="a stale pid file"),
        pytest.param(DISKLESS, "another", False, id="a boot, before Pacemaker"),
    ],
)
def test_only_diskless_sbd_beside_pacemaker_is_relied_on(titles, service, relied_on, tmp_path, monkeypatch):
    monkeypatch.setattr(sbd_processes, "PID_FILE", tmp_path / "sbd.pid")
    monkeypatch.setattr(sbd_processes, "PROCESSES", tmp_path)
    sbd_processes.PID_FILE.write_text(f"{UNUSED_PID}\n")
    for pid, title in enumerate(titles, UNUSED_PID):
        (process := tmp_path / str(pid)).mkdir()
        (process / "comm").write_text("sbd\n")
        (process / "cmdline").write_text(title)
        (process / "status").write_text(f"Name:\tsbd\nPPid:\t{1 if pid == UNUSED_PID else UNUSED_PID}\n")
    instance = uuid.uuid4().hex[:8]
    with listen(service, instance=instance):
        assert sbd_reset.is_relied_on(instance) is relied_on


@pytest.mark.parametrize(
    ("pid", "name", "is_sbd"), [("own", None, True), ("own", "sshd", False), (0, None, False), (-1, None, False)]
)
def test_a_running_process_is_sbd_unless_proc_shows_another_name(pid, name, is_sbd, tmp_path, monkeypatch):
    pid = os.getpid() if pid == "own" else pid
    monkeypatch.setattr(sbd_processes, "PID_FILE", tmp_path / "sbd.pid")
    monkeypatch.setattr(sbd_processes, "PROCESSES", tmp_path)
    sbd_processes.PID_FILE.write_text(f"{pid}\n")
    if name:
        (tmp_path / str(pid)).mkdir()
        (tmp_path / f"{pid}/comm").write_text(f"{name}\n")
    assert sbd_processes.inquisitor() == (pid if is_sbd else None)


@pytest.mark.parametrize("count", [2, 3])
@pytest.mark.parametrize(("absence", "evicted"), [(0.1, False), (4, False), (30, True)])
def test_a_restarted_node_learns_whether_it_was_evicted(count, absence, evicted):
    cluster = formed(count)
    cluster.kill(2)
    cluster.run(absence)
    assert not cluster.restart(2).ring.evicted_by
    cluster.run_until(lambda: cluster.formed(range(1, count + 1)))
    assert not cluster[1].ring.evicted_by
    assert cluster[2].ring.evicted_by == (set(range(1, count + 1)) - {2} if evicted else set())


def test_nodes_that_fail_together_do_not_evict_each_other():
    cluster = formed(2)
    for node in (1, 2):
        cluster.kill(node)
    for node in (1, 2):
        cluster.run(30)
        cluster.restart(node)
    cluster.run_until(lambda: cluster.formed([1, 2]))
    assert not cluster[1].ring.evicted_by | cluster[2].ring.evicted_by


QUORATE, INQUORATE = NodeFlag.QUORATE, NodeFlag.DEVICE_REGISTERED


@pytest.mark.parametrize(
    ("reports", "seconds", "sbd_runs", "leaves"),
    [
        pytest.param([(1, 1, QUORATE)], 10, True, True, id="evicted by a quorate node"),
        pytest.param([(1, 0, 0), (1, 1, QUORATE)], 10, True, True, id="its device reports first"),
        pytest.param([(1, 1, INQUORATE), (1, 1, QUORATE)], 10, True, False, id="it has quorum only with this node"),
        pytest.param([(1, 1, INQUORATE), (3, 3, QUORATE)], 10, True, False, id="the quorate node did not evict it"),
        pytest.param([(1, 1, QUORATE)], 121, True, False, id="the reset is overdue"),
        pytest.param([(1, 1, QUORATE)], 10, False, False, id="sbd has stopped"),
    ],
)
def test_an_evicted_node_leaves_only_if_the_others_can_expect_its_reset(
    reports, seconds, sbd_runs, leaves, tmp_path, monkeypatch
):
    monkeypatch.setattr(sbd_reset, "is_relied_on", lambda _: sbd_runs)
    marker, times, due = WatchdogMarker(str(tmp_path)), iter([0, seconds]), []
    reset = sbd_reset.SbdReset(SimpleNamespace(evicted_by={1}), "", marker, lambda: next(times), lambda: due.append(True))
    reset.delivered(1, Function.NODE_INFO, bytes(16))
    for source, node, flags in reports:
        reset.delivered(source, Function.NODE_INFO, encode(NodeInfo(node, 1, 3, flags)))
    assert (bool(due), marker.path.exists()) == (leaves, leaves)
