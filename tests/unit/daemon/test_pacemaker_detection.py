"""Detection of Pacemaker in the kernel's table of Unix sockets, and the delays that it is given."""

import uuid
from math import inf

import pytest

from coroipc.server.listener import listen
from corosyncctl.cluster.timers import FAILURE_TIMERS
from corosyncd import sbd_processes
from corosyncd.daemon.system import pacemaker
from corosyncd.totem.config import derive

ROW = "0000000000000000: 00000002 00000000 00010000 0001 01 52114"


@pytest.mark.parametrize("in_filesystem", [False, True])
@pytest.mark.parametrize(("service", "found"), [("pacemakerd", True), ("lrmd", True), ("cpg", False), ("lrmd2", False)])
def test_socket_is_found_only_while_it_is_open(service, found, in_filesystem, tmp_path_factory):
    instance = uuid.uuid4().hex[:8]
    directory = str(tmp_path_factory.mktemp("s")) if in_filesystem else None  # Socket paths must be short.
    with listen(service, instance=instance, directory=directory):
        assert pacemaker.is_running(instance) is found
        assert not pacemaker.is_running(f"{instance}-other")
    assert not pacemaker.is_running(instance)


@pytest.mark.parametrize(
    ("path", "found"),
    [
        (b"@lrmd@@@@", True),
        (b"@lrmd", True),
        (b"/run/lrmd", True),
        (b"@lrmd@lab-1@@", False),
        (b"", False),
        (b"/a \xff\nb", False),
    ],
)
def test_default_instance_uses_the_plain_names(path, found, tmp_path):
    table = tmp_path / "unix"
    table.write_bytes(ROW.encode() + b" " + path + b"\n")
    assert pacemaker.is_running("", table) is found


def test_unreadable_table_counts_as_a_running_pacemaker(tmp_path):
    assert pacemaker.is_running("", tmp_path / "missing")


@pytest.mark.parametrize(
    ("timers", "seconds"),
    [
        pytest.param({}, 4.6, id="defaults"),
        pytest.param(FAILURE_TIMERS, 1.96, id="config new"),
        pytest.param({"token": 500}, 0.0, id="short token"),
    ],
)
def test_pacemaker_gets_the_time_that_is_left_before_eviction(timers, seconds):
    instance, totem = uuid.uuid4().hex[:8], derive(timers, 2)
    with listen("pacemakerd", instance=instance):
        assert pacemaker.link_delay(totem, instance) == pytest.approx(seconds)
    assert pacemaker.link_delay(totem, instance) == 0.0


DISKLESS = ["sbd: inquisitor", "sbd: watcher: Pacemaker", "sbd: watcher: Cluster"]
SLOW_FAILOVER = {"fast_failover": 0}


@pytest.mark.parametrize(
    ("timers", "absence", "titles", "service", "waits"),
    [
        pytest.param(SLOW_FAILOVER, 6, DISKLESS, "pacemakerd", True, id="too late to rejoin"),
        pytest.param(SLOW_FAILOVER, inf, DISKLESS, "pacemakerd", True, id="expelled"),
        pytest.param({}, 1, DISKLESS, "pacemakerd", True, id="evicted by its exit notice"),
        pytest.param(SLOW_FAILOVER, 2, DISKLESS, "pacemakerd", False, id="in time"),
        pytest.param(SLOW_FAILOVER | {"token": 30_000}, 30, DISKLESS, "pacemakerd", False, id="in time for a long token"),
        pytest.param(SLOW_FAILOVER, inf, [*DISKLESS, "sbd: watcher: /dev/sda - slot: 0"], "pacemakerd", False, id="a disk"),
        pytest.param(SLOW_FAILOVER, inf, [], "pacemakerd", False, id="a stale pid file"),
        pytest.param(SLOW_FAILOVER, inf, DISKLESS, "another", False, id="a boot, before Pacemaker"),
    ],
)
def test_a_failed_node_awaits_its_reset_only_if_the_others_rely_on_it(
    timers, absence, titles, service, waits, tmp_path, monkeypatch
):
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
        assert pacemaker.must_await_sbd(derive(timers, 2), instance, absence) is waits
