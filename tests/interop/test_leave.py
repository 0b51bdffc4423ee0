"""``leave`` under systemd, beside units that depend on the daemon as those of corosync-qdevice, Pacemaker and sbd do."""

import sys
from contextlib import contextmanager

import pytest

from devtools.hosts.systemd import SystemdHost
from devtools.lab.operated import operated

pytestmark = [pytest.mark.interop, pytest.mark.timeout(120)]

CLIENT = """import os, socket, sys, libcfg
sys.tracebacklimit = 0  # The lab would take a traceback for the daemon's.
with libcfg.Cfg() as cfg:
    if "veto" in sys.argv:
        cfg.trackstart()
    socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", os.environ["NOTIFY_SOCKET"])
    for _ in cfg.events():
        cfg.replyto_shutdown(False)
"""
"""Fails when the daemon exits."""
DEPENDENT = (
    "[Unit]\nRequires=corosync.service\nAfter=corosync.service\n[Service]\nType=notify\nRestart=on-failure\nRestartSec=0\n"
)
IDLE = "[Service]\nExecStart=/bin/sleep infinity\n"
UNITS = ("corosync", "device", "pacemaker", "sbd")


@contextmanager
def managed(tmp_path, upstream=()):
    """Yield three nodes and the systemd of the first, which has started nothing yet."""
    (tmp_path / "client.py").write_text(CLIENT)
    client = f"{DEPENDENT}ExecStart={sys.executable} {tmp_path}/client.py"
    units = {
        "device.service": f"{client}\n",
        "pacemaker.service": f"{client} veto\n",
        "objector.service": f"{client} veto\n",
        "sbd.service": f"[Unit]\nPartOf=corosync.service\nRefuseManualStop=true\n{IDLE}",
        "wanting.service": f"[Unit]\nWants=corosync.service\n{IDLE}Restart=on-failure\n",
    }
    with operated(3, links=1, upstream=upstream) as cluster, SystemdHost(cluster[1], units=units) as manager:
        cluster.install("systemd-run", 'XDG_RUNTIME_DIR=/run exec /usr/bin/systemd-run --user "$@"')
        cluster.lab.start(2, 3)
        yield cluster, manager


def start(cluster, manager, *units):
    manager.systemctl("start", "corosync", *units)
    cluster[3].wait_members([1, 2, 3], quorate=True)


def assert_down(manager):
    """With no job and no unit waiting for its restart, nothing is left that could start the daemon."""
    assert {manager.show("ActiveState", unit) for unit in UNITS} <= {"inactive", "failed"}
    assert manager.systemctl("list-jobs", "--no-legend") == ""


def test_leave_respects_a_veto_and_then_stays_in_effect(tmp_path):
    with managed(tmp_path) as (cluster, manager):
        start(cluster, manager, "device", "pacemaker")
        assert "when it restarts device.service and pacemaker.service" in cluster.ctl(1, "doctor")[1]
        manager.systemctl("start", "objector")
        for obstacle, reason in (("pacemaker", "Pacemaker is still running"), ("objector", "a client on this node objects")):
            before = [manager.show("MainPID", unit) for unit in (*UNITS, "objector")]
            status, output = cluster.ctl(1, "leave")
            assert (status, reason in output) == (1, True), output
            assert [manager.show("MainPID", unit) for unit in (*UNITS, "objector")] == before
            assert manager.systemctl("list-jobs", "--no-legend") == ""
            manager.systemctl("stop", obstacle)

        manager.systemctl("start", "sbd", "wanting")
        started = manager.show("ExecMainStartTimestampMonotonic")
        # Delay the stop job until the dependent's restart has asked for the daemon, which is the worst order.
        systemctl = "/usr/bin/systemctl"
        restarted = f'[ "$({systemctl} show --value -p NRestarts device)" != 0 ]'
        exited = f"{systemctl} is-active corosync | grep -qxE 'inactive|activating'"
        cluster.install("await-restart", f"until {restarted} && {exited}; do sleep 0.05; done")
        cluster.install("systemctl", f'case "$*" in *"stop corosync.service") timeout 30 await-restart;; esac; {systemctl} "$@"')
        status, output = cluster.ctl(1, "leave")
        assert (status, "again if it restarts wanting.service." in output) == (0, True)
        assert_down(manager)
        assert manager.show("ExecMainStartTimestampMonotonic") == started
        assert manager.show("ActiveState", "wanting") == "active"


@pytest.mark.extensive
def test_forced_leave_stops_the_dependents_before_the_daemon(tmp_path):
    with managed(tmp_path) as (cluster, manager):
        start(cluster, manager, "device", "pacemaker", "sbd")
        assert cluster.ctl(1, "leave")[0] == 1
        assert cluster.ctl(1, "leave --force") == (0, "This node's daemon is shutting down.\n")
        assert_down(manager)
        assert {manager.show("Result", unit) for unit in UNITS} == {"success"}


@pytest.mark.extensive
@pytest.mark.parametrize("option", ["", "--force"])
def test_leave_of_another_daemon_does_not_stop_the_unit(tmp_path, option):
    with managed(tmp_path, upstream=[2]) as (cluster, manager):
        start(cluster, manager, "device")
        first = " ".join(cluster.lab.network.enter(1, ["/usr/bin/systemctl"], tmp_path))
        cluster.install("systemctl", f'exec {first} "$@"')
        assert cluster.ctl(2, f"leave {option}")[0] == 0
        cluster[2].wait_end()
        cluster[3].wait_members([1, 3])
        assert manager.show("ActiveState") == "active"
