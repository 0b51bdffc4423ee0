"""The installed unit under systemd: what a boot starts, and what happens when the daemon fails."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from corosyncctl.commands.install import items
from corosynclab import Lab, wait_until
from devtools.hosts.systemd import SystemdHost

pytestmark = [pytest.mark.interop, pytest.mark.timeout(60)]

DISTRIBUTION = Path("/lib/systemd/system")
SYSTEMD = Path("/lib/systemd/systemd")
NOBODY = "65534"
"""systemd computes a boot for an ordinary user only."""
SBD = {"sbd.service": "[Unit]\nPartOf=corosync.service\n[Service]\nExecStart=/bin/sleep infinity\n"}
"""The real one disarms its watchdog when systemd stops or restarts it."""
VICTIMS = ("executive", "fork server", "all")
FAILOVER_SECONDS = 0.5


@pytest.fixture
def host() -> Iterator[Path]:
    """The root of a host on which corosync and Pacemaker are installed, and corosyncd's unit over them in /etc."""
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        root.chmod(0o755)
        packaged, local = root / "usr/lib/systemd/system", root / "etc/systemd/system"
        packaged.mkdir(parents=True)
        local.mkdir(parents=True)
        for name in ("corosync.service", "pacemaker.service"):
            shutil.copy(DISTRIBUTION / name, packaged)
        unit = next(item for item in items(root, openrc=False) if item.path.name == "corosync.service")
        assert isinstance(unit.content, str)
        (local / "corosync.service").write_text(unit.content)
        yield root


def test_pacemaker_starts_with_corosyncd_once_its_unit_is_installed(host: Path) -> None:
    local = host / "etc/systemd/system"
    subprocess.run(["systemctl", f"--root={host}", "enable", "corosync.service"], capture_output=True, check=True)
    (local / "boot.target").write_text("[Unit]\nWants=pacemaker.service\n")
    done = subprocess.run(
        ["setpriv", "--reuid", NOBODY, "--regid", NOBODY, "--clear-groups", SYSTEMD, "--test", "--system", "--unit=boot.target"],
        env=os.environ
        | {
            "SYSTEMD_LOG_LEVEL": "debug",
            "SYSTEMD_LOG_TARGET": "console",
            "SYSTEMD_UNIT_PATH": f"{local}:{host}/usr/lib/systemd/system:{DISTRIBUTION}",
        },
        capture_output=True,
        text=True,
        check=False,
    )
    output = done.stdout + done.stderr
    jobs = re.findall(r"Installed new job (\S+)/start", output)
    assert {job for job in jobs if job.startswith(("corosync", "pacemaker"))} == {"corosync.service", "pacemaker.service"}
    # The unit in /etc counts, not the one of the distribution's package.
    assert re.search(r"corosyncd -f", output)


@pytest.fixture(scope="module")
def managed():
    """Two nodes, of which systemd runs the second. No timer expires during a test."""
    pings = [{"linknumber": 0, "knet_ping_interval": 200, "knet_ping_timeout": 5000}]
    totem = {"token": 120_000, "token_retransmit": 200, "interface": pings}
    with Lab(2, namespaces=True, totem=totem) as lab, SystemdHost(lab[2], units=SBD) as manager:
        lab[1].start()
        yield lab, manager


def start(lab, manager):
    manager.systemctl("start", "corosync", "sbd")
    lab[1].wait_members([1, 2])


def wait_failed(lab, manager):
    wait_until(lambda: manager.show("SubState") in ("failed", "auto-restart"), "the end of the unit", lab.logs)
    assert manager.show("SubState") == "failed"


def crash(lab, victim):
    """Kill processes of node 2, and return the seconds until node 1 has a membership without it."""
    processes = lab[2].processes()
    pids = sorted(
        (pid for pid in processes if victim in (processes[pid], "all")), key=lambda pid: processes[pid] != "fork server"
    )
    with lab[1].quorum() as quorum:
        began = time.monotonic()
        for pid in pids:
            with suppress(ProcessLookupError):  # Engines die with the fork server.
                os.kill(pid, signal.SIGKILL)
        lab[1].next_membership(quorum, [1])
        return time.monotonic() - began


@pytest.mark.parametrize("victim", VICTIMS)
def test_crash_fails_over_without_a_timeout_and_restarts_neither_the_daemon_nor_sbd(managed, victim):
    lab, manager = managed
    start(lab, manager)
    sbd = manager.show("MainPID", "sbd")
    crash(lab, victim)
    wait_failed(lab, manager)
    assert manager.show("MainPID", "sbd") == sbd


@pytest.mark.extensive
@pytest.mark.alone
@pytest.mark.parametrize("victim", VICTIMS)
def test_failover_time(managed, victim):
    lab, manager = managed
    start(lab, manager)
    seconds = crash(lab, victim)
    print(f"failover: {seconds:.3f} s")
    wait_failed(lab, manager)
    assert seconds < FAILOVER_SECONDS


def test_stop_is_clean_although_every_process_gets_sigterm(managed):
    lab, manager = managed
    start(lab, manager)
    manager.systemctl("stop", "corosync")
    assert (manager.show("Result"), lab[2].processes()) == ("success", {})
    lab[1].wait_members([1])
