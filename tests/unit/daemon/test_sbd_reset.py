"""When the other nodes rely on sbd to reset a host whose daemon has failed."""

import uuid

import pytest

from coroipc.server.listener import listen
from corosyncd import sbd_processes
from corosyncd.daemon.system import sbd_reset
from tests.support.totem_cluster import formed

DISKLESS = ["sbd: inquisitor", "sbd: watcher: Pacemaker", "sbd: watcher: Cluster"]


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
    sbd_processes.PID_FILE.write_text("100\n")
    for pid, title in enumerate(titles, 100):
        (process := tmp_path / str(pid)).mkdir()
        (process / "comm").write_text("sbd\n")
        (process / "cmdline").write_text(title)
        (process / "status").write_text(f"Name:\tsbd\nPPid:\t{1 if pid == 100 else 100}\n")
    instance = uuid.uuid4().hex[:8]
    with listen(service, instance=instance):
        assert sbd_reset.is_relied_on(instance) is relied_on


@pytest.mark.parametrize("count", [2, 3])
@pytest.mark.parametrize(("absence", "evicted"), [(0.1, False), (4, False), (30, True)])
def test_a_restarted_node_learns_whether_it_was_evicted(count, absence, evicted):
    cluster = formed(count)
    cluster.kill(2)
    cluster.run(absence)
    assert not cluster.restart(2).ring.was_evicted
    cluster.run_until(lambda: cluster.formed(range(1, count + 1)))
    assert (cluster[1].ring.was_evicted, cluster[2].ring.was_evicted) == (False, evicted)


def test_nodes_that_fail_together_do_not_evict_each_other():
    cluster = formed(2)
    for node in (1, 2):
        cluster.kill(node)
    for node in (1, 2):
        cluster.run(30)
        cluster.restart(node)
    cluster.run_until(lambda: cluster.formed([1, 2]))
    assert (cluster[1].ring.was_evicted, cluster[2].ring.was_evicted) == (False, False)
